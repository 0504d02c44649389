"""Serves the console under a path prefix, such as /ha behind a reverse proxy.

Routes, templates and redirects all use paths without the prefix. This module removes it from each request, and adds
it to each redirect and to the URL attributes of each rendered page.
"""

import re
from urllib.parse import quote, unquote_to_bytes, urlsplit

from starlette.types import ASGIApp, Message, Receive, Scope, Send

# Templates escape the quotation marks in users' text, so this matches only attributes that a template wrote.
_URL_ATTRIBUTE = re.compile(r'\s(?:href|src|action|formaction|data-load|data-compose|data-[a-z-]*url)="(?=/)')


def add_prefix_to_page(page: str, prefix: str) -> str:
    """Return the HTML with `prefix` before each root-relative URL."""
    return _URL_ATTRIBUTE.sub(lambda attribute: attribute[0] + prefix, page) if prefix else page


def remove_prefix(path: str, prefix: str) -> str:
    """Return `path` without `prefix`. Other paths are unchanged, so clients can also bypass the proxy."""
    return (path.removeprefix(prefix) or "/") if f"{path}/".startswith(f"{prefix}/") else path


def serve_under_prefix(app: ASGIApp, prefix: str) -> ASGIApp:
    """Wrap an application so that it sees paths without `prefix`, and its redirects get the prefix.

    The paths stay percent-encoded, so that a name that contains "/" is routed as one segment.
    """

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_prefix(message: Message) -> None:
            if message["type"] == "http.response.start":
                message["headers"] = [
                    (name, _add_prefix_to_location(value, prefix) if name == b"location" else value)
                    for name, value in message["headers"]
                ]
            await send(message)

        path = "/".join(quote(unquote_to_bytes(part), safe=":") for part in scope["raw_path"].split(b"/"))
        await app({**scope, "path": remove_prefix(path, prefix)}, receive, send_with_prefix)

    return serve


def _add_prefix_to_location(location: bytes, prefix: str) -> bytes:
    """Return a root-relative redirect target. Starlette's own redirects name a host that may be behind the proxy."""
    target = urlsplit(location.decode("latin-1"))
    path = f"{prefix}/{target.path.lstrip('/')}"
    return target._replace(scheme="", netloc="", path=path).geturl().encode("latin-1")
