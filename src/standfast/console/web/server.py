"""The ASGI application: access-controlled endpoints, static files and security headers."""

import asyncio
from collections.abc import Iterable
from pathlib import Path

from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.routing import Mount
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from standfast.console.console import Console
from standfast.console.web.access_control import AccessControl
from standfast.console.web.endpoint import Endpoint
from standfast.console.web.request_context import check_body_size, load_templates
from standfast.console.web.url_prefix import serve_under_prefix

REQUEST_S = 60.0  # until a request has arrived as a whole

_HEADERS = (  # scripts and styles come from files of the console alone
    (
        b"content-security-policy",
        b"default-src 'self'; img-src 'self' data:; frame-ancestors 'none'; form-action 'self'; base-uri 'none'",
    ),
    (b"x-content-type-options", b"nosniff"),
    (b"referrer-policy", b"same-origin"),  # with none, browsers send forms without their origin
)


def build_application(console: Console, endpoints: Iterable[Endpoint], pages: Path) -> ASGIApp:
    """Build the ASGI application. `pages` is the directory that contains `templates` and `static`."""
    gate = AccessControl(console, load_templates(pages / "templates"))
    routes = [gate.build_route(endpoint) for endpoint in endpoints]
    application = Starlette(
        routes=[*routes, Mount("/static", StaticFiles(directory=pages / "static"))],
        exception_handlers={HTTPException: gate.handle_http_error, Exception: gate.handle_internal_error},
    )
    return _add_limits_and_headers(serve_under_prefix(application, console.url.path))


def _add_limits_and_headers(app: ASGIApp) -> ASGIApp:
    """Wrap the application with time and size limits for receiving requests and with security headers."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        deadline, is_whole, size = asyncio.get_running_loop().time() + REQUEST_S, False, 0

        async def take() -> Message:
            nonlocal is_whole, size
            try:
                async with asyncio.timeout_at(None if is_whole else deadline):
                    message = await receive()
            except TimeoutError:
                return {"type": "http.disconnect"}
            size += len(message.get("body", b""))
            check_body_size(size)  # a chunked body has no Content-Length
            is_whole = not message.get("more_body", False)
            return message

        async def answer(message: Message) -> None:
            if message["type"] == "http.response.start":
                message["headers"] = [*message["headers"], *_HEADERS]
            await send(message)

        await app(scope, take, answer)

    return serve
