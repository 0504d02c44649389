"""Translates a legacy client's service request into commands, depending on the service's state.

Pure.
"""

from collections.abc import Iterable
from enum import StrEnum

from standfast.wire.control.protocol import ServiceStatus

Commands = tuple[tuple[str, ...], ...]

_AT_REST = frozenset({"stopped", "stopping", "disabled"})


class ServiceAction(StrEnum):
    """The service actions that a legacy client can request."""

    START = "start"
    STOP = "stop"
    RESTART = "restart"
    MIGRATE = "migrate"


def find_service(name: str, services: Iterable[ServiceStatus]) -> ServiceStatus | None:
    """Return the service or virtual machine of this name, which old clients give without its type."""
    known: dict[str, ServiceStatus] = {service.name: service for service in services}
    return next((known[full] for full in (name, f"service:{name}", f"vm:{name}") if full in known), None)


def build_action_commands(wish: ServiceAction, service: ServiceStatus, node: str = "") -> Commands:
    """Return the commands, one after the other; `node` is where the service is to run, "" for any."""
    place = ("-m", node) if node else ()
    is_running = service.state in {"started", "starting"}
    match wish:
        case ServiceAction.STOP:
            return () if service.state in _AT_REST else (("clusvcadm", "-d", service.name),)
        case ServiceAction.MIGRATE if is_running:
            return (("clusvcadm", "-M", service.name, *place),)
        case ServiceAction.RESTART if is_running:
            return (("clusvcadm", "-R", service.name),)
        case ServiceAction.START if is_running:
            return (("clusvcadm", "-r", service.name, *place),)
        case _:
            first = (("clusvcadm", "-d", service.name),) if service.state == "failed" else ()
            return (*first, ("clusvcadm", "-e", service.name, *place))
