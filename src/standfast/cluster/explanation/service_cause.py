"""The fields of a service's status that say why it is not running, and whether an operator intends that."""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.impairment import find_impairment_cause
from standfast.cluster.replication.replica import Session
from standfast.cluster.services.probation_end import is_recovery_unconfirmed
from standfast.cluster.state import ClusterState, is_vacating
from standfast.conf.instances import is_copy, is_primary, make_primary_name
from standfast.services.clones.copy_set import CopySet
from standfast.services.clones.primaries import find_promotion_obstacle
from standfast.services.scheduler.coordinator_decisions import decide_next_step, find_start_shortage
from standfast.services.scheduler.holds import Hold, StartConditions
from standfast.services.scheduler.operator_advice import explain_blocked_start
from standfast.services.scheduler.placement import find_unmet_dependency
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import Start
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.wire.control.protocol import ServiceStatus
from standfast.wire.health import AgentFailure, Cause, CauseKind
from standfast.wire.reasons import OWNER_LOST, Reason, ReasonCode
from standfast.wire.withheld import make_reason_public

_PLANNED_GOALS = frozenset({Goal.FAILBACK, Goal.RECONFIGURE, Goal.REMOVE})
_FAILED_ACTIONS = {
    ReasonCode.START_FAILED: "start",
    ReasonCode.ALL_STARTS_FAILED_WITH: "start",
    ReasonCode.CHECK_FAILED: "status",
    ReasonCode.ON_FAIL_BLOCK: "status",
    ReasonCode.ON_FAIL_FENCE: "status",
    ReasonCode.STOP_FAILED: "stop",
    ReasonCode.PART_NOT_STOPPED: "stop",
}


def is_planned(record: ServiceRecord, state: ClusterState, context: SchedulerContext) -> bool:
    """Return True if the operation in progress follows from a request, a change or a standby, and has not failed."""
    seen = set()
    while record.intent and record.because.code is ReasonCode.DEPENDENCY_DOWN and record.name not in seen:
        seen.add(record.name)
        service = context.placement.services.get(record.name)
        dependency = None if service is None else find_unmet_dependency(service, context.placement)
        name = record.name if dependency is None else dependency.service
        record = state.service(name) or state.service(make_primary_name(name)) or record
    if (
        is_primary(record.name)
        and record.state is ServiceState.STOPPED
        and not (record.intent or record.removed)
    ):
        copies = CopySet(record.name, context)
        if any(map(copies.is_promoted, copies.started)):  # one of several roles waits for its copy's restart
            copy = copies.get_copy(record.last_owner)
            return copy is not None and (copy.may_change or is_planned(copy, state, context))
    intent = record.intent
    if intent is None:
        return record.interrupted or (record.removed and record.state is ServiceState.STOPPED)
    if intent.tried or intent.goal is Goal.RECOVER:
        return False
    if intent.request is not None or intent.goal in _PLANNED_GOALS:
        return True
    origin = intent.origin or record.owner
    member = None if origin is None else state.member(origin)
    return (member is not None and is_vacating(state, member)) or any(
        drained.nodeid == origin for drained in state.drained
    )


def find_service_cause(
    record: ServiceRecord, state: ClusterState, context: SchedulerContext, because: str
) -> Cause | None:
    """Return what keeps a service from running now, or None if it runs. `because` is from `explain_service_state`."""
    if impairment := find_impairment_cause(record, state):
        return impairment
    if record.state is ServiceState.STARTED and not record.is_partial:
        return _find_last_failure(record, state) if is_recovery_unconfirmed(state, record) else None
    is_vacant = record.state in (ServiceState.STOPPED, ServiceState.RECOVERING) and not record.parked
    if is_vacant and (wait := _find_shortage(record, state, context) or _find_wait(record, state, context)):
        return wait
    if is_vacant and because == str(record.because) and _is_first_start_due(record, state, context):
        return _build_cause(CauseKind.PROBE, "its probes have just finished")
    nodeid = (
        record.last_owner if record.owner is None or record.state is ServiceState.STARTING else record.owner
    )
    cause = convert_reason_to_cause(
        record.because, "" if nodeid is None else state.name_of(nodeid), record.agent_failure
    )
    if cause.kind == CauseKind.FAILURE or record.is_partial:
        return replace(cause, is_unproven=record.is_unproven and not is_copy(record.name))
    if record.down_since_s and record.state is ServiceState.STARTING and record.owner in record.failed_on:
        return _find_last_failure(record, state)
    # The explanation begins with how the service came to stop, and ends with the present obstacle.
    text = because.removeprefix(f"{record.because}; ")
    obstacle = find_promotion_obstacle(record, context) if is_vacant and is_primary(record.name) else None
    reason = obstacle or record.because
    return (
        _build_cause(CauseKind.OTHER, reason)
        if text == str(reason)
        else Cause(kind=CauseKind.OTHER.value, text=text)
    )


def _build_cause(kind: CauseKind, reason: Reason | str, node: str = "") -> Cause:
    """Return the cause for a reason, or for a text that quotes no program."""
    public = reason if isinstance(reason, str) else make_reason_public(reason)
    return Cause(kind=kind.value, text=str(reason), node=node, public_text=str(public))


def mark_unwatched_services(rows: Iterable[ServiceStatus], session: Session) -> tuple[ServiceStatus, ...]:
    """Return the rows with an unknown state for each released service that a node without a daemon may still run.

    That node's corosync answers, so its machine works, and no other node has taken the service over. The
    instances of a clone are left as they are, because the cluster no longer counts on those of a lost node.
    """
    state, view = session.state, session.view
    assert state is not None
    daemonless = {
        victim.nodeid
        for victim in state.fence.victims
        if view is not None and victim.nodeid in view.hosts and state.member(victim.nodeid) is None
    }

    def mark(row: ServiceStatus) -> ServiceStatus:
        record = state.service(row.name)
        if record is None or record.last_owner not in daemonless or record.because != OWNER_LOST:
            return row
        if record.state is not ServiceState.STOPPED or row.service or row.last_owner is None:
            return row
        text = f"it may still run on {row.last_owner}, whose daemon does not answer"
        return replace(row, cause=Cause(kind=CauseKind.UNCHECKED.value, text=text, node=row.last_owner))

    return tuple(map(mark, rows)) if daemonless else tuple(rows)


def _find_shortage(record: ServiceRecord, state: ClusterState, context: SchedulerContext) -> Cause | None:
    """Return the impairment of the only node on which a stopped instance could start."""
    if not context.node_obstacles:
        return None
    step = decide_next_step(record, context.placement.services.get(record.name), None, context)
    if isinstance(step, Start) and find_start_shortage(record, step, context):
        return find_impairment_cause(replace(record, owner=step.owner), state)
    return None


def _find_last_failure(record: ServiceRecord, state: ClusterState) -> Cause:
    """Return the failure from which an instance is recovering. Its own reason may only say that it is retried."""
    for last in state.fail_counts:
        if last.service == record.name and last.nodeid is not None and last.last_s >= record.down_since_s:
            return convert_reason_to_cause(last.text, state.name_of(last.nodeid), last.agent_failure)
    return _build_cause(CauseKind.FAILURE, "it has been started again, but is not yet known to serve")


def convert_reason_to_cause(reason: Reason, node: str, failure: AgentFailure | None) -> Cause:
    """Return the failure on `node` that a reason contains, or else the reason's text.

    `failure` is used if the reason quotes it.
    """
    inner: Reason | str | None = reason.released
    while isinstance(inner, Reason):
        text = str(inner.arguments.get("text", ""))
        if failure is not None and failure.text in text:
            return failure.to_cause(node)
        if action := _FAILED_ACTIONS.get(inner.code):
            return Cause(kind=CauseKind.FAILURE.value, text=text, node=node, action=action)
        inner = inner.arguments.get("reason")
    return _build_cause(CauseKind.OTHER, reason)


def find_preferred_node(record: ServiceRecord, context: SchedulerContext) -> str:
    """Return the node with the best priority in a running service's failover domain, unless it runs on such a node."""
    service = context.placement.services.get(record.name)
    if record.owner is None or service is None or service.domain is None or is_copy(record.name):
        return ""
    domain = context.placement.domains.get(service.domain)
    if domain is None or not domain.members:
        return ""
    priorities = {member.name: (member.priority or 0) if domain.ordered else 0 for member in domain.members}
    best = min(priorities, key=priorities.__getitem__)
    return "" if priorities.get(context.placement.names.get(record.owner, "")) == priorities[best] else best


def _is_first_start_due(record: ServiceRecord, state: ClusterState, context: SchedulerContext) -> bool:
    """Return True for a new service whose probes have finished, until the coordinator's decision to start it arrives."""
    service = context.placement.services.get(record.name)
    if not record.is_new or service is None or state.maintenance is not None:
        return False
    return isinstance(decide_next_step(record, service, None, context), Start)


def _find_wait(record: ServiceRecord, state: ClusterState, context: SchedulerContext) -> Cause | None:
    """Return the hold that lets the status attribute an outage to a node or to another service, or None.

    A freeze or a lock does not hide it. Otherwise, locking the services would turn each dependent of a disabled
    service into an outage of its own, with an alert.
    """
    if is_primary(record.name):
        obstacle = find_promotion_obstacle(record, context)
        if obstacle.code is ReasonCode.PROMOTION_AWAITS_FENCING:
            return Cause(
                kind=CauseKind.FENCING.value, text=str(obstacle), node=str(obstacle.arguments["node"])
            )
    service = context.placement.services.get(record.name)
    conditions = StartConditions(record, service, context)
    if record.intent is None and conditions.is_held_by(Hold.PROBE):
        reason = explain_blocked_start(record, context.placement.names, context.reachable)
        slow = next((state.name_of(nodeid) for nodeid, _ in record.delays), "")
        return _build_cause(CauseKind.PROBE, reason, slow)
    if service is None or not conditions.is_held_by(Hold.DEPENDENCY):
        return None
    dependency = find_unmet_dependency(service, context.placement)
    assert dependency is not None
    return Cause(
        kind=CauseKind.DEPENDENCY.value,
        text=f"{str(dependency).replace('service:', '', 1)} is not running",
        service=dependency.service,
    )
