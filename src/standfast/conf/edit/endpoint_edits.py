"""The endpoint that a generated service gets."""

from collections.abc import Mapping

from standfast.conf.edit.resource_edits import ResourceSpec, add_resource
from standfast.conf.edit.service_edits import require_service
from standfast.conf.syntax.document import Document


def format_host(address: str) -> str:
    """Return a virtual IP, which may have a prefix length, as the host of a URL."""
    host = address.partition("/")[0]
    return f"[{host}]" if ":" in host else host


def format_authority(address: str, port: int | str) -> str:
    """Return HOST:PORT for a virtual IP."""
    return f"{format_host(address)}:{port}"


def build_endpoint_settings(service: str, check: Mapping[str, str]) -> dict[str, str]:
    """Return the attributes of a service's endpoint."""
    return {"name": f"{service}-endpoint", **check}


def add_tcp_endpoint(document: Document, service: str, address: str, port: str) -> Document:
    """Add an endpoint that connects to a port of the service's virtual IP. Without a port, nothing is added."""
    if not port:
        return document
    settings = build_endpoint_settings(service, {"tcp": format_authority(address, port)})
    return add_resource(document, require_service(document, service), ResourceSpec("endpoint", settings))
