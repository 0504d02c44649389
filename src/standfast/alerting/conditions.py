"""Derives the true condition of each node, service and clone from the recorded states in a status.

The cluster records a service as started until its node has been fenced, and as stopped until every node has probed it.

Pure.
"""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from standfast.wire.control.protocol import CloneStatus, NodeStatus, ServiceStatus, Status
from standfast.wire.control.status_rows import describe_running_copies, group_instances
from standfast.wire.health import (
    IMPAIRING,
    Cause,
    CauseKind,
    FencingPhase,
    NodeCondition,
    ServiceCondition,
    decode_fields,
)
from standfast.wire.node_maintenance import list_nodes_in_maintenance

_BY_STATE = {
    "started": ServiceCondition.RUNNING,
    "migrating": ServiceCondition.RUNNING,
    "starting": ServiceCondition.STARTING,
    "stopping": ServiceCondition.STOPPING,
    "recoverable": ServiceCondition.STOPPING,
    "disabled": ServiceCondition.DISABLED,
}
_WAITS = frozenset({CauseKind.FENCING, CauseKind.PROBE, CauseKind.DEPENDENCY})
_CLONE_CONDITIONS = (
    ServiceCondition.FAILED,
    ServiceCondition.STARTING,
    ServiceCondition.WAITING,
    ServiceCondition.UNKNOWN,
    ServiceCondition.STOPPING,
    ServiceCondition.STOPPED,
    ServiceCondition.DISABLED,
    ServiceCondition.RUNNING,
)
"""A clone that is not running has the first of these conditions that one of its instances has."""


def add_conditions(status: Status) -> Status:
    """Return the status with the condition of each node and row, and without lost nodes among the running copies."""
    in_maintenance = list_nodes_in_maintenance(status)
    impairments = {
        warning.node: decode_fields(warning.text, warning.fields).problem
        for warning in reversed(status.health)
        if warning.check in IMPAIRING
    }
    nodes = tuple(
        replace(
            node,
            condition=_find_node_condition(node, in_maintenance).value,
            impairment=impairments.get(node.name, ""),
        )
        for node in status.nodes
    )
    if status.services is None:
        return replace(status, nodes=nodes)
    lost = frozenset(node.name for node in nodes if _may_be_dead(node))
    rows = [_assess_row(row, lost, is_managed=status.maintenance is None) for row in status.services]
    if any(_is_coming_up(row) for row in rows):
        rows = [_mark_as_queued(row) for row in rows]
    instances = group_instances(rows)
    clones = tuple(_assess_clone(clone, instances.get(clone.name, ()), lost) for clone in status.clones)
    return replace(status, nodes=nodes, services=tuple(rows), clones=clones)


def is_started(row: ServiceStatus) -> bool:
    """Return True if a row is running, or has started and is still warming up."""
    is_warming_up = row.condition == ServiceCondition.STARTING and row.is_warming_up
    return is_warming_up or row.condition == ServiceCondition.RUNNING


def is_on_probation(row: ServiceStatus) -> bool:
    """Return True if a row runs again after repeated failures, and has no endpoint to confirm its recovery."""
    return row.condition == ServiceCondition.RUNNING and row.is_warming_up and not row.partial


def is_caused_by(row: ServiceStatus, kind: CauseKind) -> bool:
    """Return True if a row has a cause of this kind."""
    return row.cause is not None and row.cause.kind == kind


def is_interrupted(row: ServiceStatus) -> bool:
    """Return True if a row is recorded as started, but its node reports that it does not run."""
    return is_caused_by(row, CauseKind.UNORDERED_STOP) or is_caused_by(row, CauseKind.FROZEN)


def _find_node_condition(node: NodeStatus, in_maintenance: set[str]) -> NodeCondition:
    if node.fencing is not None:
        is_suspended = node.fencing.phase == FencingPhase.SUSPENDED
        return NodeCondition.OFFLINE if is_suspended else NodeCondition.LOST
    if not node.online:
        return NodeCondition.OFFLINE
    if node.name in in_maintenance:
        return NodeCondition.MAINTENANCE
    return NodeCondition.STANDBY if node.drained else NodeCondition.ONLINE


def _may_be_dead(node: NodeStatus) -> bool:
    """Return True for a victim, unless its machine responds and nobody fences it, as while its daemon restarts."""
    if node.fencing is None:
        return False
    is_being_fenced = node.fencing.phase in (FencingPhase.RUNNING, FencingPhase.FAILED)
    return not node.online or is_being_fenced or node.fencing.is_expelled


def _assess_row(row: ServiceStatus, lost: frozenset[str], *, is_managed: bool) -> ServiceStatus:
    if row.state == "failed" or _has_failed_to_stop(row):
        return replace(row, condition=ServiceCondition.FAILED.value, planned=False)
    hosts = (row.owner,) if row.owner or row.idle or row.state == "disabled" else row.unconfirmed_on
    if lost and (node := next((host for host in hosts if host in lost), None)):
        if not is_managed:
            cause = Cause(kind=CauseKind.FENCING.value, text=f"{node} is absent", node=node)
            return replace(row, condition=ServiceCondition.UNKNOWN.value, cause=cause)
        text = f"{node} is lost" if row.requires == "quorum" else f"{node} must be fenced first"
        cause = Cause(kind=CauseKind.FENCING.value, text=text, node=node)
        return replace(row, condition=ServiceCondition.WAITING.value, cause=cause, planned=False)
    if is_caused_by(row, CauseKind.UNORDERED_STOP):
        return replace(row, condition=ServiceCondition.STOPPING.value, planned=False)
    if is_caused_by(row, CauseKind.FROZEN):  # the operator may have stopped it
        return replace(row, condition=ServiceCondition.STOPPED.value, planned=True)
    if is_caused_by(row, CauseKind.UNCHECKED):
        return replace(row, condition=ServiceCondition.UNKNOWN.value)
    if (is_caused_by(row, CauseKind.IMPAIRMENT) or is_caused_by(row, CauseKind.ADDRESS)) and not row.idle:
        return replace(row, condition=ServiceCondition.WAITING.value, planned=False)
    if row.is_warming_up and row.endpoints and not row.partial:
        return replace(row, condition=ServiceCondition.STARTING.value)
    if condition := _BY_STATE.get(row.state):
        return replace(row, condition=condition.value)
    if row.state not in ("stopped", "recovering"):  # a state of a later release
        return replace(row, condition=ServiceCondition.UNKNOWN.value)
    if not is_managed or row.waits_for == "operator":
        return replace(row, condition=ServiceCondition.STOPPED.value, planned=True)
    if row.cause is not None and row.cause.kind in _WAITS and not row.idle:
        return replace(row, condition=ServiceCondition.WAITING.value)
    is_starting = row.under_way or row.state == "recovering"
    return replace(
        row, condition=(ServiceCondition.STARTING if is_starting else ServiceCondition.STOPPED).value
    )


def _has_failed_to_stop(row: ServiceStatus) -> bool:
    """Return True if a service was disabled or removed by force, and may still run."""
    is_forced = row.state == "disabled" and row.cause is not None and row.cause.action == "stop"
    return row.waits_for == "removal" or (is_forced and bool(row.unconfirmed_on))


def _is_coming_up(row: ServiceStatus) -> bool:
    if row.condition == ServiceCondition.STARTING:
        return not is_caused_by(row, CauseKind.FAILURE) and not row.is_warming_up
    return row.condition == ServiceCondition.WAITING and is_caused_by(row, CauseKind.PROBE)


def _mark_as_queued(row: ServiceStatus) -> ServiceStatus:
    """Mark a service that has never run as waiting, since it may follow one of those that are coming up."""
    if row.condition != ServiceCondition.STOPPED or row.last_owner or row.idle or row.planned or row.frozen:
        return row
    if is_caused_by(row, CauseKind.FAILURE):
        return row
    cause = Cause(kind=CauseKind.STARTUP.value, text="other services are still starting")
    return replace(row, condition=ServiceCondition.WAITING.value, cause=cause)


def _assess_clone(
    clone: CloneStatus, instances: Sequence[ServiceStatus], lost: frozenset[str]
) -> CloneStatus:
    interrupted = [row for row in instances if is_interrupted(row)]
    if interrupted or not lost.isdisjoint((*clone.copies, *clone.primaries)):
        without_copy = lost.union(row.owner or "" for row in interrupted if row.is_copy)
        without_role = lost.union(row.owner or "" for row in interrupted)
        copies = tuple(node for node in clone.copies if node not in without_copy)
        primaries = tuple(node for node in clone.primaries if node not in without_role)
        has_roles = not all(row.is_copy for row in instances)
        because = describe_running_copies(
            copies, clone.copies_wanted + clone.copies_offline, primaries if has_roles else None
        )
        clone = replace(clone, copies=copies, primaries=primaries, because=because)
    missing = [
        row
        for row in instances
        if not row.idle and row.condition not in (ServiceCondition.RUNNING, ServiceCondition.DISABLED)
    ]
    planned = all(row.planned for row in missing) if missing else clone.planned
    unchecked = {row.owner: row.cause for row in instances if is_caused_by(row, CauseKind.UNCHECKED)}
    serving = clone.primaries if clone.primaries_wanted else clone.copies
    if serving and all(node in unchecked for node in serving):
        return replace(clone, condition=ServiceCondition.UNKNOWN.value, cause=unchecked[serving[0]])
    warming = {row.owner: row.cause for row in instances if row.is_warming_up and row.endpoints}
    if serving and all(node in warming for node in serving):
        return replace(
            clone, condition=ServiceCondition.STARTING.value, cause=warming[serving[0]], is_warming_up=True
        )
    if clone.copies and (clone.primaries or not clone.primaries_wanted):
        return replace(clone, condition=ServiceCondition.RUNNING.value, planned=planned)
    deciding = [row for row in instances if row.is_copy != bool(clone.copies)]
    ranks: Mapping[str, int] = {condition: rank for rank, condition in enumerate(_CLONE_CONDITIONS)}
    typical = min(deciding, key=lambda row: (ranks[row.condition], row.idle), default=None)
    if typical is None:
        return replace(clone, condition=ServiceCondition.UNKNOWN.value)
    return replace(
        clone, condition=typical.condition, cause=typical.cause, planned=planned or typical.planned
    )
