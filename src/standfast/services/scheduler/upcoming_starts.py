"""Predicts where an instance will start once the stop or the probes that it waits for have finished.

The scheduler keeps that room free. Otherwise the order in which agents finish would decide which instance gets it, and
the loser would stay down or displace a healthy one, contrary to the plan.
"""

from msgspec.structs import replace

from standfast.ids import NodeId
from standfast.services.clones.copy_set import Decide
from standfast.services.scheduler.placement import add_planned_placement, evaluate_nodes
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.failed_stop import is_failed_stop_resolved, recover_failed_stop
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.transitions import apply_service_proposal, mark_stopped


def predict_free_node(stopped: ServiceRecord, context: SchedulerContext, decide: Decide) -> NodeId | None:
    """Return the node on which a result of `complete_stop` would start; None if there is none, or others must leave."""
    placement = add_planned_placement(context.placement, stopped)
    service = placement.services[stopped.name]
    start = decide(stopped, service, None, replace(context, placement=placement))
    if not isinstance(start, Start):
        return None
    (verdict,) = evaluate_nodes(service, stopped, placement, (start.owner,))
    return None if verdict.fit.refusal or verdict.fit.displaces else start.owner


def complete_stop(record: ServiceRecord, context: SchedulerContext) -> ServiceRecord | None:
    """Return the record as it will be when the instance runs nowhere; None if that is so already, or will not be soon."""
    if not context.reachable.issuperset(record.may_run_on):
        return None
    if is_failed_stop_resolved(record):
        recovery = recover_failed_stop(record, context.placement.services[record.name])
        return apply_service_proposal(record, recovery, 0)
    if record.state is ServiceState.STOPPING and record.owner is not None:
        return replace(mark_stopped(record, 0), may_run_on=())
    if record.state is ServiceState.STOPPED and record.may_run_on and not record.delays:
        return replace(record, may_run_on=())
    return None
