"""Explains why the order between services delays a start, a stop or a change."""

from collections.abc import Iterable
from itertools import islice

from standfast.cluster.roles.successors import iter_awaited_checks
from standfast.cluster.services.service_order import ClusterOrder
from standfast.cluster.state import ClusterState
from standfast.services.dependencies import iter_dependencies
from standfast.services.scheduler.coordinator_decisions import decide_next_step
from standfast.services.scheduler.operator_advice import format_service_command
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.start_order import find_awaited_start
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceRecord, ServiceState

NAMES_SHOWN = 3


def describe_order_wait(record: ServiceRecord, state: ClusterState, context: SchedulerContext) -> str:
    """Return what the instance is waiting for, or "" if the order does not delay it."""
    if record.state in (ServiceState.STOPPING, ServiceState.RECOVERABLE) or record.interrupted:
        order = ClusterOrder(state)
        if names := _describe_instances(order.iter_awaited_demotions(record), state):
            return f"it waits for the demotion of {names}"
        if names := _describe_instances(order.iter_awaited_joiners(record), state):
            return f"it waits for the promotion of {names}"
        if names := ", ".join(map(state.name_of, iter_awaited_checks(state, record))):
            return f"it waits for the replication check on {names}"
        names = _describe_instances(order.iter_awaited_dependents(record), state)
        subject = "its configuration change" if record.state is ServiceState.STARTED else "it"
        return names and f"{subject} waits for its dependents to stop: {names}"
    if record.state is ServiceState.STARTING:
        order = ClusterOrder(state)
        if names := _describe_instances(order.iter_awaited_followers(record), state):
            return f"it waits for colocated services to stop: {names}"
        awaited = next(order.iter_unmet_dependencies(record), None)
    else:
        service = context.placement.services.get(record.name)
        if (
            record.owner is not None
            or service is None
            or all(d.is_required for d in iter_dependencies(service))
        ):
            return ""
        step = decide_next_step(record, service, None, context)
        awaited = find_awaited_start(step, context, decide_next_step) if isinstance(step, Start) else None
    return "" if awaited is None else f"it waits for {awaited} to start"


def _describe_instances(records: Iterable[ServiceRecord], state: ClusterState) -> str:
    return ", ".join(_describe_instance(record, state) for record in islice(records, NAMES_SHOWN))


def _describe_instance(record: ServiceRecord, state: ClusterState) -> str:
    text = f"{record.name} on {' and '.join(map(state.name_of, record.may_run_on))}"
    if any(map(state.fence.victim, record.may_run_on)):
        return f"{text} (not fenced yet)"
    if record.state in (ServiceState.FAILED, ServiceState.DISABLED) and not record.is_new:
        return f"{text} (stop it with: {format_service_command('disable', record.name)})"
    return text
