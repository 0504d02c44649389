"""Selects and orders the rows of a status, so that all views treat clones and attributes alike."""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from standfast.wire.attributes import AttributeKind
from standfast.wire.bans import BAN_PREFIX
from standfast.wire.control.protocol import ServiceStatus, Status
from standfast.wire.health import CauseKind
from standfast.wire.node_maintenance import MAINTENANCE_ATTRIBUTE

_INTERRUPTIONS = (CauseKind.FENCING, CauseKind.UNORDERED_STOP, CauseKind.FROZEN)


def list_all_rows(status: Status) -> tuple[ServiceStatus, ...]:
    """Return everything that has a service name: the instances, then the clones."""
    services = status.services or ()
    # An ordinary service that has become a clone keeps its row until it has stopped.
    taken = {row.name for row in services} if status.clones else set()
    return (*services, *(clone for clone in status.clones if clone.name not in taken))


def get_actual_state(row: ServiceStatus) -> str:
    """Return a row's state, or its condition if the cluster still records it as running although it does not.

    The recorded state is the one of RHCS, and stays `started` until a lost node has been fenced.
    """
    is_outdated = (
        row.state in ("started", "migrating") and row.cause is not None and row.cause.kind in _INTERRUPTIONS
    )
    return row.condition if is_outdated and row.condition else row.state


def correct_states(status: Status) -> Status:
    """Return the status with `get_actual_state` as the state of each row, for programs that read it."""
    services = status.services and tuple(replace(row, state=get_actual_state(row)) for row in status.services)
    clones = tuple(replace(clone, state=get_actual_state(clone)) for clone in status.clones)
    return replace(status, services=services, clones=clones)


def list_notable_rows(status: Status) -> list[ServiceStatus]:
    """Return the rows to check for problems. A disabled or frozen clone stands for its instances."""
    clones = {str(clone.name): clone for clone in status.clones}

    def is_covered(row: ServiceStatus) -> bool:
        clone = clones.get(row.service)
        if clone is None or row.remark or row.partial or row.has_remedy:
            return False
        return row.idle or row.state == clone.state == "disabled" or (clone.frozen and row.state == "started")

    return [row for row in list_all_rows(status) if not is_covered(row)]


def list_resource_parts(status: Status) -> list[tuple[str, str]]:
    """Return the resource and a description of each reported part, such as a real server or an export."""
    return [
        (resource.resource, f"{part.name}: {part.state}" + (f" ({part.detail})" if part.detail else ""))
        for service in list_all_rows(status)
        for resource in service.resources
        for part in resource.parts
    ]


def group_instances(rows: Iterable[ServiceStatus]) -> dict[str, list[ServiceStatus]]:
    """Return the copies and primaries of each clone."""
    instances: dict[str, list[ServiceStatus]] = {}
    for row in rows:
        if row.service:
            instances.setdefault(row.service, []).append(row)
    return instances


def describe_running_copies(copies: Sequence[str], wanted: int, primaries: Sequence[str] | None) -> str:
    """Describe on which nodes a clone runs. `primaries` is None for a clone without roles."""
    text = f"{len(copies)} of {wanted} copies running"
    if copies:
        text += f" ({', '.join(copies)})"
    if primaries is None:
        return text
    return f"{text}; primary on {', '.join(primaries)}" if primaries else f"{text}; no primary"


def sort_by_service(rows: Iterable[ServiceStatus]) -> list[ServiceStatus]:
    """Sort by name, with a clone's primaries and then its copies in the place of the clone."""
    return sorted(rows, key=lambda row: (row.service or row.name, bool(row.service), row.is_copy, row.name))


def collect_node_attributes(status: Status, node: str) -> dict[str, str]:
    """Return a node's current attributes by name, without bans, the maintenance mark and private ones."""
    own = (
        attribute
        for attribute in status.attributes
        if attribute.node == node and attribute.kind is not AttributeKind.PRIVATE
    )
    own = (
        attribute
        for attribute in own
        if not attribute.name.startswith(BAN_PREFIX) and attribute.name != MAINTENANCE_ATTRIBUTE
    )
    return {
        attribute.name: attribute.value
        for attribute in sorted(own, key=lambda attribute: attribute.name)
        if attribute.value is not None
    }
