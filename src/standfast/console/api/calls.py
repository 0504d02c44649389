"""Builds REST API endpoints from functions, with JSON request and response bodies."""

from collections.abc import Awaitable, Callable
from typing import Any, Literal, get_type_hints

from msgspec import Struct, json
from starlette.responses import Response

from standfast.console.http_errors import RequestError
from standfast.console.permissions import AccessRequirement
from standfast.console.store.records import pin_released_name
from standfast.console.web.endpoint import Endpoint, EndpointDocumentation, QueryParameter
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right


@pin_released_name("Nothing")
class EmptyBody(Struct, frozen=True, forbid_unknown_fields=True):
    """An empty request or response body."""


class EndpointRegistry(list[Endpoint]):
    """The endpoints of one module, in the order of their registration."""

    def route[Handler: Callable[..., Awaitable[object]]](
        self,
        method: Literal["GET", "POST"],
        path: str,
        need: AccessRequirement | Right,
        *query: QueryParameter,
    ) -> Callable[[Handler], Handler]:
        """Return a decorator that registers a handler, whose docstring becomes the OpenAPI summary.

        The types of its second parameter and its result define the request and response bodies. A POST handler
        without that parameter takes an `EmptyBody`, and one that returns None responds with one. Every record
        in a request body must set `forbid_unknown_fields`.
        """

        def register(handler: Handler) -> Handler:
            hints = get_type_hints(handler)
            result = hints.pop("return")
            _, *body_types = hints.values()
            takes: Any = next(iter(body_types), EmptyBody) if method == "POST" else None
            gives = EmptyBody if result is type(None) else result

            async def answer(visit: RequestContext) -> Response:
                if takes and visit.request.query_params:  # ignoring ?dry_run=true would run the operation
                    raise RequestError(
                        "invalid request body: a POST takes no query parameters; send all fields as JSON",
                        code="body",
                    )
                body = await visit.read_json(takes) if takes else None
                value = await (handler(visit, body) if body_types else handler(visit))
                return _build_json_response(EmptyBody() if value is None else value)

            summary = " ".join((handler.__doc__ or "").split())
            self.append(
                Endpoint(
                    method,
                    f"/api{path}",
                    need,
                    answer,
                    EndpointDocumentation(summary, takes, gives, query=query),
                )
            )
            return handler

        return register


def _build_json_response(value: object) -> Response:
    return Response(json.encode(value), media_type="application/json", headers={"cache-control": "no-store"})
