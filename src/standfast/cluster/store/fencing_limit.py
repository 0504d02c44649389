"""Limits each service to one fencing, so that a fault which moves with the service does not take down node after node.

The durable store records the fencing by configured service, so all instances of a clone share the limit. The record ends
when the service has run for RECOVERED_AFTER_S, more than its timeouts change, or an operator has cleaned it up.
A recovery on another node does not end it: a fault that the workload triggers returns after each recovery.
Part of `apply`.
"""

from collections.abc import Iterator

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster.config.renames import find_renames
from standfast.cluster.impairment import describe_blocked_move
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import (
    FENCING,
    StoredRecord,
    decode_value,
    get_record,
    select_kind,
)
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.conf.instances import get_configured_name, make_copy_prefix
from standfast.conf.model import ResourceElement
from standfast.conf.syntax.values import read_flag
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import resolve_instance_definitions
from standfast.services.state.definition_changes import compare_definitions, omit_timeouts
from standfast.services.state.on_fail import BLOCKED_STOP, is_left_untouched
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.restart_needed import resolve_definitions
from standfast.services.state.sorted_records import select_by_prefix, upsert_record
from standfast.wire.operations import Code, Operation
from standfast.wire.protocol_versions import (
    SAFE_DEFAULTS_SINCE,
)
from standfast.wire.reasons import ReasonCode

RECOVERED_AFTER_S = 3_600
SELF_FENCE = "self_fence"  # the parameter with which an agent resets its node after a failed stop

_SERVICE_FENCINGS = (ReasonCode.FENCED_ON_FAIL, ReasonCode.HARD_RECOVERY)
_STOPPING = (ServiceState.STOPPING, ServiceState.RECOVERABLE)
_AT_REST = (ServiceState.STARTED, ServiceState.STOPPED, ServiceState.DISABLED)


class CausedFencing(Struct, frozen=True):
    """The node that was fenced or reset because of a service, and the Unix time."""

    node: str
    at_s: int


def find_caused_fencing(state: ClusterState, instance: ServiceName) -> CausedFencing | None:
    """Return the fencing after which the instance's service may cause no other, or None."""
    return decode_value(get_record(state.store, FENCING, get_configured_name(instance)), CausedFencing)


def find_next_recovery_ms(state: ClusterState) -> int | None:
    """Return the cluster time at which the next service that has caused a fencing counts as recovered."""
    times = [
        at_s for name in list_limited_services(state) if (at_s := _find_recovery_s(state, name)) is not None
    ]
    return state.now_ms + max(1, min(times) - state.wall_s) * 1000 if times else None


def update_fencing_limits(before: ClusterState, state: ClusterState) -> ClusterState:
    """Record the fencings that one log entry attributes to services, and end the records that no longer apply."""
    for name in list_limited_services(state):
        at_s = _find_recovery_s(state, name)
        has_recovered = at_s is not None and at_s <= state.wall_s
        if has_recovered or _is_redefined(before, state, name) or _is_cleaned_up(before, state, name):
            state = _end_limit(state, name)
    state = _carry_over_renamed_limits(before, state)
    for instance, nodeid in () if before.members is state.members else _list_new_fencings(before, state):
        if find_caused_fencing(state, instance) is None:
            value = json.encode(CausedFencing(state.name_of(nodeid), state.wall_s)).decode()
            record = StoredRecord(FENCING, get_configured_name(instance), permanent=value)
            state = write_record_if_changed(state, record)
    return state


def _carry_over_renamed_limits(before: ClusterState, state: ClusterState) -> ClusterState:
    """Give a renamed service the limit of its old name, unless the update also changes its resources."""
    if before.config is state.config or not list_limited_services(before):
        return state
    old, new = resolve_definitions(before.config.rm), resolve_definitions(state.config.rm)
    old, new = ({name: omit_timeouts(tree) for name, tree in trees.items()} for trees in (old, new))
    for name, target in sorted(find_renames(before.config, state.config).items()):
        fencing = find_caused_fencing(before, name)
        if fencing and old[name].children == new[target].children:
            record = StoredRecord(FENCING, target, permanent=json.encode(fencing).decode())
            state = write_record_if_changed(state, record)
    return state


def list_limited_services(state: ClusterState) -> list[ServiceName]:
    """Return the configured services that may cause no further fencing."""
    names = (ServiceName(record.name) for record in select_kind(state.store, FENCING) if record.value)
    return [name for name in names if find_caused_fencing(state, name)]


def list_instances(state: ClusterState, name: ServiceName) -> list[ServiceRecord]:
    """Return the instances that share the limit of a configured service."""
    copies = select_by_prefix(state.services, make_copy_prefix(name))
    found = (state.service(name), *copies, *select_by_prefix(state.services, "primary"))
    return [record for record in found if record and get_configured_name(record.name) == name]


def _list_new_fencings(before: ClusterState, state: ClusterState) -> Iterator[tuple[ServiceName, NodeId]]:
    """Yield the instances that have just had a node expelled, or have presumably reset it.

    An agent cannot report that it resets its node. A node that is lost while it stops such a resource counts as reset.
    """
    may_have_departed = len(before.members) > len(state.members) or before.boots is not state.boots
    for member in state.members:
        if member.killed and (old := before.member(member.nodeid)) is not None and not old.killed:
            if member.killed.code in _SERVICE_FENCINGS:
                yield ServiceName(str(member.killed.arguments["service"])), member.nodeid
            for record in before.services:
                if member.killed == describe_blocked_move(record.name):
                    yield record.name, member.nodeid
    for old in before.members if may_have_departed else ():
        new = state.member(old.nodeid)
        if not old.killed and (new is None or new.boot_id != old.boot_id):
            definitions = resolve_instance_definitions(state.config)
            for record in before.services:
                is_stopping = record.owner == old.nodeid and record.state in _STOPPING
                if is_stopping and record.name in definitions and _may_self_fence(definitions[record.name]):
                    yield record.name, old.nodeid


def _may_self_fence(element: ResourceElement) -> bool:
    return bool(read_flag(element.get(SELF_FENCE) or "0")) or any(map(_may_self_fence, element.children))


def _find_recovery_s(state: ClusterState, name: ServiceName) -> int | None:
    """Return the Unix time at which the service will have run long enough, or None if it is not running properly."""
    instances, fencing = list_instances(state, name), find_caused_fencing(state, name)
    if fencing is None or any(record.state not in _AT_REST for record in instances):
        return None
    # The start time of an adopted instance is unknown, and not later than the time at which its daemon joined.
    started = [
        record.transition_s or member.joined_s
        for record in instances
        if record.owner is not None and (member := state.member(record.owner))
    ]
    if not started:
        return None
    return max(fencing.at_s, *started, *(record.transition_s for record in instances)) + RECOVERED_AFTER_S


def _is_redefined(before: ClusterState, state: ClusterState, name: ServiceName) -> bool:
    if before.config is state.config:
        return False
    delays = (text for record in list_instances(state, name) for _, text in record.delays)
    if state.protocol >= SAFE_DEFAULTS_SINCE and BLOCKED_STOP in delays:
        return False  # the edit would get the node fenced, as a surprise
    changes = compare_definitions(before.config, state.config)
    return any(
        not changes.changes_only_timeouts(instance)
        for instance in changes.redefined
        if get_configured_name(instance) == name
    )


def _is_cleaned_up(before: ClusterState, state: ClusterState, name: ServiceName) -> bool:
    if before.outcomes is state.outcomes:
        return False
    succeeded = {outcome.request for outcome in state.outcomes if outcome.code is Code.SUCCESS}
    return any(
        isinstance(request, ServiceRequest)
        and request.operation is Operation.CLEANUP
        and request.id in succeeded
        and not request.parent
        and get_configured_name(request.service) == name
        for request in before.requests
    )


def _end_limit(state: ClusterState, name: ServiceName) -> ClusterState:
    """Allow a fencing for the next failure. One that was withheld does not follow now, as a surprise."""
    for record in list_instances(state, name):
        owner = record.failed_stop and record.failed_stop.owner
        if record.failed_stop and owner and not is_left_untouched(record, owner):
            spared = replace(record, failed_stop=replace(record.failed_stop, owner=None))
            state = replace(state, services=upsert_record(state.services, spared))
    return write_record_if_changed(state, StoredRecord(FENCING, name))
