"""The REST API reference page, which presents the OpenAPI document."""

from collections.abc import Mapping
from typing import Any

from starlette.responses import Response

from standfast.console.permissions import AccessRequirement
from standfast.console.web.request_context import RequestContext


def render_reference_page(visit: RequestContext, document: Mapping[str, Any]) -> Response:
    """Render the operations of an OpenAPI document, grouped by tag, and its schemas."""
    groups: dict[str, list[dict[str, Any]]] = {}
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            groups.setdefault(operation["tags"][0], []).append(
                {**operation, "method": method.upper(), "path": path}
            )
    return visit.page(
        "rest_api.html",
        groups=groups,
        schemas=document["components"]["schemas"],
        base_url=visit.console.url.geturl(),
        may_administer=visit.has_permission(AccessRequirement.ADMINISTRATOR),
        may_add=visit.has_permission(AccessRequirement.ADD),
    )
