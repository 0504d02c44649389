"""Mutual exclusion of services that hold the same address or device, which only a stored cluster.conf can configure.

The service that runs keeps the resource, also through a restart or a move. If both are found running, the later one
in the file stops.
"""

from collections.abc import Mapping

from msgspec import Struct

from standfast.conf.checks.resource_conflicts import find_resource_conflicts
from standfast.conf.model import ResourceElement, ResourceManager, walk_resources
from standfast.conf.resource_identity import (
    Identifier,
    describe_exclusive_identifier,
    list_exclusive_identifiers,
)
from standfast.ids import ServiceName
from standfast.services.scheduler.claims import get_active_node
from standfast.services.scheduler.targets import RecordLookup
from standfast.services.state.record import RUNNING_STATES, ServiceRecord
from standfast.services.state.restart_needed import LEFT_OUT, resolve_definitions
from standfast.wire.reasons import Reason, ReasonCode


class ResourceConflict(Struct, frozen=True):
    """An address or a device, as a noun phrase, and the services that hold it, in file order."""

    resource: str
    services: tuple[ServiceName, ...]


ConflictIndex = Mapping[ServiceName, tuple[ResourceConflict, ...]]


def index_conflicts(rm: ResourceManager) -> ConflictIndex:
    """Return the conflicts of each service that has any."""
    index: dict[ServiceName, tuple[ResourceConflict, ...]] = {}
    for identifier, holders in find_resource_conflicts(rm).items():
        definitions = resolve_definitions(rm)
        names = tuple(
            holder.service for holder in holders if not _is_left_out(identifier, definitions[holder.service])
        )
        conflict = ResourceConflict(describe_exclusive_identifier(identifier), names)
        for name in names:
            index[name] = (*index.get(name, ()), conflict)
    return index


def explain_conflict(
    name: ServiceName, index: ConflictIndex, lookup: RecordLookup, *, is_running: bool
) -> Reason | None:
    """Return which other service keeps this one from starting, or from staying if it `is_running`; None if none does."""
    own = lookup(name)
    for conflict in index.get(name, ()):
        is_earlier = True
        for other in filter(None, map(lookup, conflict.services)):
            if other.name == name:
                is_earlier = False
            elif _prevails(other, is_earlier=is_earlier) if is_running else _holds_resource(other, own):
                return ReasonCode.RESOURCE_HELD(service=other.name, resource=conflict.resource)
    return None


def _is_left_out(identifier: Identifier, definition: ResourceElement) -> bool:
    """Return True if the service loads without the resource, because an earlier one of its type has the same value."""
    omitted = (
        resource.children[0] for resource in walk_resources(definition.children) if resource.type == LEFT_OUT
    )
    return any(
        identifier in list_exclusive_identifiers(element.type, element.attributes) for element in omitted
    )


def _prevails(other: ServiceRecord, *, is_earlier: bool) -> bool:
    return get_active_node(other) is not None and (is_earlier or other.frozen)


def _holds_resource(other: ServiceRecord, own: ServiceRecord | None) -> bool:
    is_moving = other.intent is not None and (own is None or own.intent is None)
    return other.state in RUNNING_STATES or bool(other.may_run_on) or is_moving
