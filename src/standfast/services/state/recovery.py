"""Decides what follows a stop: a restart, a relocation or no further attempt, according to the recovery policy."""

from functools import partial
from shlex import quote

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_primary
from standfast.conf.model import Recovery, Service
from standfast.ids import NodeId
from standfast.services.clones.copy_set import CopySet
from standfast.services.scheduler.failback import choose_start_node
from standfast.services.scheduler.leader_moves import would_move_leader
from standfast.services.scheduler.operator_advice import format_clusvcadm_command
from standfast.services.scheduler.placement import (
    evaluate_nodes,
    explain_no_eligible_node,
    explain_unmet_dependency,
    is_constrained,
    is_dependency_met,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.failed_nodes import add_failures
from standfast.services.state.probation import is_in_crash_loop
from standfast.services.state.proposal import FinishOperation, ServiceProposal, Start
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState, get_drain_target
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

# If no node could start a service, it is retried after this delay or at the next membership event.
RETRY_START_MS = 60_000

_START_REASONS = {Goal.RECOVER: ReasonCode.RECOVERY, Goal.START: ReasonCode.RETRY}


def continue_after_stop(
    record: ServiceRecord, service: Service, intent: Intent, context: SchedulerContext
) -> ServiceProposal | None:
    """Return the next step of an operation whose service has stopped: start it, give up, or None to wait."""
    if record.may_run_on:
        return None
    has_failed = intent.goal is Goal.RECOVER and not intent.tried
    is_disabling = has_failed and service.recovery is Recovery.DISABLE
    if context.going and not context.placement.online and _is_cleanup(intent, context):
        return abandon_start(record, None, Code.SUCCESS, NO_REASON)  # the whole cluster stops
    if not is_disabling and not is_dependency_met(service, context.placement):
        return abandon_start(record, None, Code.DEPEND, explain_unmet_dependency(service, context.placement))
    if has_failed:
        return _apply_recovery_policy(record, service, intent, context)
    same = record.definition == record.running_definition
    return _start_on_best_node(
        record, service, intent, context, failures_ms=record.failures_ms if same else ()
    )


def _is_cleanup(intent: Intent, context: SchedulerContext) -> bool:
    return any(r.id == intent.request and r.operation is Operation.CLEANUP for r in context.requests)


def _apply_recovery_policy(
    record: ServiceRecord, service: Service, intent: Intent, context: SchedulerContext
) -> ServiceProposal:
    """Apply the recovery policy after a failed status check."""
    if service.recovery is Recovery.DISABLE:
        return FinishOperation(
            service=record.name,
            generation=record.generation,
            state=ServiceState.DISABLED,
            request=intent.request,
            because=(
                ReasonCode.DISABLED_BY_POLICY(
                    reason=record.because, command=format_clusvcadm_command("-e", record.name)
                )
            ),
        )
    if service.recovery is Recovery.RELOCATE or (intent.for_endpoint and intent.target is not None):
        return _relocate_after_failure(record, service, intent, context)
    recent = list_counted_restarts(record, service, context.now_ms)
    if service.max_restarts and len(recent) >= service.max_restarts:
        if service.recovery is Recovery.RESTART_DISABLE:
            return FinishOperation(
                service=record.name,
                generation=record.generation,
                state=ServiceState.DISABLED,
                request=intent.request,
                because=(
                    ReasonCode.DISABLED_BY_RESTARTS(
                        reason=record.because, command=format_clusvcadm_command("-e", record.name)
                    )
                ),
            )
        record = replace(record, because=ReasonCode.RESTARTS_EXCEEDED(reason=record.because))
        return _relocate_after_failure(record, service, intent, context)
    if move := _leave_crash_loop(record, service, intent, context):
        return move
    return _start_on_best_node(
        record,
        service,
        replace(intent, target=intent.origin),
        context,
        failures_ms=(*recent, context.now_ms) if service.max_restarts else (),
        count_restart=True,
    )


def _leave_crash_loop(
    record: ServiceRecord, service: Service, intent: Intent, context: SchedulerContext
) -> Start | FinishOperation | None:
    """Give up on the node after repeated early exits, unless the service has its own limit or no other node."""
    has_own_limit = service.max_restarts or record.name in context.placement.with_max_restarts
    if has_own_limit or service.recovery is not Recovery.RESTART or intent.for_endpoint:
        return None
    if not is_in_crash_loop(record, context.now_ms):
        return None
    record = replace(record, because=ReasonCode.RESTARTS_EXCEEDED(reason=record.because))
    move = _relocate_after_failure(record, service, intent, context)
    if not isinstance(move, Start) or move.owner != intent.origin:
        return move
    has_spares = record.pinned_to is not None and CopySet(record.name, context).has_spares
    return move if has_spares else None


def list_counted_restarts(record: ServiceRecord, service: Service, now_ms: int) -> tuple[int, ...]:
    """Return the times of the restarts that count towards max_restarts."""
    window_ms = service.restart_expire_time_s * 1000
    return tuple(t for t in record.failures_ms if not window_ms or now_ms - t < window_ms)


def _relocate_after_failure(
    record: ServiceRecord, service: Service, intent: Intent, context: SchedulerContext
) -> Start | FinishOperation:
    """Give up on the node where the service failed. A follower stays stopped if its leader will move for it."""
    if context.start_obstacle and not is_primary(record.name):  # no other node could start it
        return _start_on_best_node(
            record, service, intent, context, failures_ms=record.failures_ms, count_restart=True
        )
    if intent.origin is not None:
        if would_move_leader(record, intent.origin, context):
            return abandon_start(record, context.now_ms, Code.FAIL, record.because)
        intent = replace(intent, goal=Goal.RELOCATE)
    return _start_on_best_node(record, service, intent, context, failures_ms=())


def _start_on_best_node(
    record: ServiceRecord,
    service: Service,
    intent: Intent,
    context: SchedulerContext,
    *,
    failures_ms: tuple[int, ...],
    count_restart: bool = False,
) -> Start | FinishOperation:
    """Propose a start on the intent's target or the best eligible node, or abandon the start.

    The caller ensures that a start is safe; this function only chooses the node. It never chooses one that is
    leaving or that the intent has tried, or a failing start could repeat forever. A relocation returns to its
    origin as a last resort, so that a failed move does not leave the service down.
    """
    usable = _list_usable_nodes(record, service, intent, context)
    target = intent.target
    if (reserved := get_drain_target(intent)) is not None and reserved in usable:
        # A preferred node may have joined while the service was stopping.
        verdicts = evaluate_nodes(service, record, context.placement, (reserved, usable[0]))
        target = max(verdicts, key=lambda verdict: verdict.score).nodeid
    chosen: NodeId | None = None
    if context.start_obstacle and intent.request is None and intent.origin in usable:
        chosen = intent.origin
    elif target is not None and target in usable:
        chosen = target
    elif usable:
        chosen = choose_start_node(record, service, usable, context.placement)
    elif intent.origin in context.rank_accepting_nodes(service, record, intent.tried):
        chosen, intent = intent.origin, replace(intent, last_resort=True)
    if chosen is None:
        text = _explain_no_candidate(service, record, intent, context)
        is_waiting = not intent.tried and is_constrained(record.name, context.placement)
        return abandon_start(record, None if is_waiting else context.now_ms, Code.FAIL, text)
    is_failover = intent.goal is Goal.FAILBACK and record.because.code is ReasonCode.MUST_LEAVE
    goal = Goal.RELOCATE if is_failover else intent.goal
    code = _START_REASONS.get(goal) or partial(ReasonCode.START_AFTER_STOP, goal=goal.value)
    return Start(
        service=record.name,
        generation=record.generation,
        owner=chosen,
        intent=intent,
        because=code(reason=record.because),
        failures_ms=failures_ms if chosen == record.last_owner else (),
        count_restart=count_restart,
    )


def _list_usable_nodes(
    record: ServiceRecord, service: Service, intent: Intent, context: SchedulerContext
) -> tuple[NodeId, ...]:
    """Return the nodes that an operation may try next, best first. During a lock, that can only be its origin."""
    avoided = list(intent.tried)
    if intent.goal is Goal.RELOCATE and intent.origin is not None and intent.target != intent.origin:
        avoided.append(intent.origin)
    if context.locked:
        avoided.extend(n for n in context.placement.online if n != intent.origin)
    elif context.node_obstacles and context.rank_accepting_nodes(
        service, record, (*intent.tried, *context.node_obstacles)
    ):
        avoided.extend(context.node_obstacles)  # any other node, even the origin, is better than a wait
    usable = context.rank_accepting_nodes(service, record, avoided)
    if record.failed_on and record.intent is not None and record.intent.goal is Goal.RECOVER:
        # Try all nodes in turn. By rank alone, the service would alternate between the best two.
        failed = add_failures(record, filter(None, (intent.origin,)), context.now_ms).failed_on
        return (*(n for n in usable if n not in failed), *(n for n in failed if n in usable))
    return usable


def _explain_no_candidate(
    service: Service, record: ServiceRecord, intent: Intent, context: SchedulerContext
) -> Reason:
    placement = context.placement
    if context.locked:
        return ReasonCode.SERVICES_LOCKED()
    if intent.tried and would_move_leader(record, intent.tried[-1], context):
        return ReasonCode.AWAITS_LEADER_MOVE(cause=record.because)
    if intent.tried and record.is_unproven and _would_move_if_proven(record, intent.tried[-1], context):
        name = quote(get_configured_name(record.name).removeprefix("service:"))
        return ReasonCode.UNPROVEN_FOLLOWER(cause=record.because, service=name)
    if intent.tried:
        names = ", ".join(placement.names.get(n, str(n)) for n in intent.tried)
        if record.because.code is ReasonCode.START_FAILED:
            return ReasonCode.ALL_STARTS_FAILED_WITH(nodes=names, text=record.because.arguments["text"])
        return ReasonCode.ALL_STARTS_FAILED(nodes=names)
    return explain_no_eligible_node(service, record, placement)


def _would_move_if_proven(record: ServiceRecord, nodeid: NodeId, context: SchedulerContext) -> bool:
    return would_move_leader(replace(record, is_unproven=False), nodeid, context)


def abandon_start(record: ServiceRecord, now_ms: int | None, code: Code, text: Reason) -> FinishOperation:
    """Leave the service stopped and answer the request. A retry is scheduled unless `now_ms` is None."""
    return FinishOperation(
        service=record.name,
        generation=record.generation,
        state=ServiceState.STOPPED,
        retry_at_ms=None if now_ms is None else now_ms + RETRY_START_MS,
        request=None if record.intent is None else record.intent.request,
        code=code,
        text=text,
        because=text,
    )
