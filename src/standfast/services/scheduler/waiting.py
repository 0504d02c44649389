"""Explains what a stopped service is waiting for and what an operator can do about it."""

from msgspec import Struct

from standfast.services.clones.planner import explain_copy
from standfast.services.scheduler.coordinator_decisions import decide_next_step, find_start_shortage
from standfast.services.scheduler.enforcement import find_holding_follower, find_start_obstacle
from standfast.services.scheduler.operator_advice import (
    describe_hold,
    explain_blocked_start,
    format_service_command,
)
from standfast.services.scheduler.placement import (
    build_constraints,
    explain_no_eligible_node,
    explain_refusal,
    explain_unmet_dependency,
    is_dependency_met,
    rank_candidate_nodes,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.reasons import ReasonCode
from standfast.wire.remedy_names import rename_commands


class Explanation(Struct, frozen=True):
    """Why a service is in its state."""

    text: str
    has_blocker: bool = False  # the text names what must finish first, such as a stop or fencing


def explain_stopped_service(record: ServiceRecord, context: SchedulerContext) -> str:
    """Return what a stopped service, an outdated copy or a misplaced leader is waiting for, or ""."""
    return assess_stopped_service(record, context).text


def assess_stopped_service(record: ServiceRecord, context: SchedulerContext) -> Explanation:
    """Return what a stopped service, an outdated copy or a misplaced leader is waiting for. The text may be ""."""
    if text := explain_copy(record, context):
        return Explanation(text)
    placement = context.placement
    service = placement.services.get(record.name)
    if (
        record.state is ServiceState.STARTED
        and record.owner is not None
        and service is not None
        and (cause := explain_refusal(record.name, record.owner, placement, is_running=True))
        and (follower := find_holding_follower(record.name, record.owner, placement))
    ):
        return Explanation(
            f"it should leave its node ({cause}), but {rename_commands(describe_hold(follower))}"
        )
    if record.owner is None and (
        context.node_obstacles or build_constraints(record.name, placement) is not None
    ):
        head = next((r for r in context.requests if r.service == record.name and record.intent is None), None)
        step = decide_next_step(record, service, head, context)
        if isinstance(step, Start) and (shortage := find_start_shortage(record, step, context)):
            return Explanation(str(shortage), has_blocker=True)
        if isinstance(step, Start) and (obstacle := find_start_obstacle(record.name, step.owner, placement)):
            return Explanation(str(obstacle), has_blocker=obstacle.code is ReasonCode.AWAITS_DEPARTURE)
    if record.state is not ServiceState.STOPPED or record.intent is not None or service is None:
        return Explanation("")
    if record.parked:
        return Explanation(
            f"it starts at the next membership change, or with: {format_service_command('enable', record.name)}"
        )
    if lost := [placement.names.get(n, str(n)) for n in record.may_run_on if n in context.victims]:
        return Explanation(f"it waits until {', '.join(lost)} is fenced", has_blocker=True)
    if record.may_run_on:
        return Explanation(
            str(explain_blocked_start(record, placement.names, context.reachable)),
            has_blocker=bool(record.delays),
        )
    if not is_dependency_met(service, placement):
        return Explanation(str(explain_unmet_dependency(service, placement)))
    if not rank_candidate_nodes(service, record, placement):
        return Explanation(str(explain_no_eligible_node(service, record, placement)))
    if record.retry_at_ms is not None:
        return Explanation(f"it will be retried in {max(0, record.retry_at_ms - context.now_ms) // 1000} s")
    return Explanation("")
