"""Endpoint definitions, each a route with its required permission, for both the pages and the REST API."""

from collections.abc import Awaitable, Callable
from typing import Any, Literal

from msgspec import Struct
from starlette.responses import Response

from standfast.console.permissions import AccessRequirement
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right

RequestHandler = Callable[[RequestContext], Awaitable[Response]]


class QueryParameter(Struct, frozen=True):
    """An optional query parameter; `kind` is its JSON Schema type."""

    name: str
    text: str
    kind: str = "integer"


class EndpointDocumentation(Struct, frozen=True):
    """An endpoint's API documentation. `takes` and `gives` are the request and response body types, or None."""

    text: str
    takes: Any = None
    gives: Any = None
    media_type: str = "application/json"  # of the answer
    query: tuple[QueryParameter, ...] = ()


class Endpoint(Struct, frozen=True):
    """One route, such as "/clusters/{cluster}/nodes". GET never changes anything.

    If `need` is a cluster permission, it applies to the {cluster} in the path.
    """

    method: Literal["GET", "POST"]
    path: str
    need: AccessRequirement | Right
    answer: RequestHandler
    description: EndpointDocumentation | None = None  # None: it is a page
