"""The endpoint that a generated service gets."""

from collections.abc import Mapping

from standfast.conf.edit.resource_edits import ResourceSpec, add_resource
from standfast.conf.edit.service_edits import require_service
from standfast.conf.syntax.document import Document


def build_endpoint_settings(service: str, check: Mapping[str, str]) -> dict[str, str]:
    """Return the attributes of a service's endpoint."""
    return {"name": f"{service}-endpoint", **check}


def add_tcp_endpoint(document: Document, service: str, port: str) -> Document:
    """Add an endpoint that connects to a port of the service's virtual IP. Without a port, nothing is added."""
    if not port:
        return document
    settings = build_endpoint_settings(service, {"tcp": port})
    return add_resource(document, require_service(document, service), ResourceSpec("endpoint", settings))
