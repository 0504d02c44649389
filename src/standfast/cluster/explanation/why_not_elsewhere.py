"""Explains, for each other node, why a service is not currently running there.

The reasons come from the placement functions that the coordinator uses.
"""

from standfast.cluster.explanation.status import describe_fenced_node
from standfast.cluster.explanation.why_not_chosen import describe_node_unavailability
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState
from standfast.conf.model import Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.failback import find_delayed_nodes
from standfast.services.scheduler.holds import Hold, StartConditions
from standfast.services.scheduler.operator_advice import (
    explain_blocked_start,
    format_cleanup_command,
    format_unfreeze_command,
)
from standfast.services.scheduler.placement import (
    Score,
    compute_occupancy,
    describe_verdict,
    evaluate_nodes,
    explain_failed_check,
    explain_harm,
    explain_not_ready,
    explain_ranking,
    find_failback_node,
    find_unmet_dependency,
    list_preferred_nodes,
)
from standfast.services.scheduler.planned_stops import find_restart_obstacle
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.tracked_checks import list_healthier_nodes
from standfast.services.scheduler.waiting import explain_stopped_service
from standfast.services.state.failed_nodes import has_failed_attempt
from standfast.services.state.record import ServiceRecord, ServiceState, get_migration_target
from standfast.wire.control.why_not_elsewhere import AlternativeNode
from standfast.wire.remedy_names import rename_commands


def explain_other_nodes(state: ClusterState, name: ServiceName, now_ms: int) -> tuple[AlternativeNode, ...]:
    """Return each configured node that does not run the service, with the reason. `now_ms` is cluster time."""
    context = build_scheduler_context(state, now_ms)
    record, service = state.service(name), context.placement.services.get(name)
    if record is None or service is None:
        return ()
    here = get_migration_target(record) or record.owner
    found: list[AlternativeNode] = []
    for node in state.config.nodes:
        if node.nodeid == here or record.pinned_to not in (None, node.nodeid):
            continue
        because = describe_node_unavailability(node.nodeid, state, context)
        if because and state.member(node.nodeid) is None and state.fence.victim(node.nodeid) is None:
            fenced = describe_fenced_node(state, node.nodeid)
            because = because if fenced is None else fenced.text
        because = because or _find_obstacle(state, service, record, node.nodeid, context)
        if because:
            found.append(AlternativeNode(node.name, because))
        elif (
            here is None and record.state is ServiceState.STOPPED and has_failed_attempt(record, node.nodeid)
        ):
            found.append(AlternativeNode(node.name, "it has failed there"))
        elif here is None:
            found.append(
                AlternativeNode(node.name, _explain_not_running(record, service, node.nodeid, context))
            )
        else:
            found.append(_explain_why_not_moved(service, record, (node.nodeid, here), context))
    return tuple(found)


def _find_obstacle(
    state: ClusterState, service: Service, record: ServiceRecord, nodeid: NodeId, context: SchedulerContext
) -> str:
    """Return why an available node cannot run this service, or "" if it can."""
    if StartConditions(record, service, context).is_held_by(Hold.FENCING):
        unsure = [state.name_of(n) for n in record.may_run_on if n in context.victims]
        return f"it may still run on {' and '.join(unsure)}, which has to be fenced first"
    (verdict,) = evaluate_nodes(service, record, context.placement, (nodeid,))
    if verdict.score is Score.ILLEGAL:
        return describe_verdict(service, verdict, lambda: compute_occupancy(context.placement))
    return ""


def _explain_not_running(
    record: ServiceRecord, service: Service, nodeid: NodeId, context: SchedulerContext
) -> str:
    """Return why a service is not running although a node is eligible for it."""
    names = context.placement.names
    if record.state is ServiceState.FAILED:
        hosts = ", ".join(names.get(nodeid, str(nodeid)) for nodeid in record.may_run_on)
        return f"it is failed{hosts and f', and may still run on {hosts}'}"
    conditions = StartConditions(record, service, context)
    if conditions.is_held_by(Hold.FROZEN):
        command = rename_commands(format_unfreeze_command(record.name))
        return f"it could run there, but is frozen; unfreeze it with: {command}"
    if record.state is ServiceState.DISABLED:
        if record.may_run_on:
            return str(explain_blocked_start(record, names, context.reachable))
        return "it could run there, but is disabled"
    if conditions.is_held_by(Hold.LOCKED):
        return "it could run there, but the services are locked; unlock them with: standfast service unlock"
    if dependency := find_unmet_dependency(service, context.placement):
        return f"it could run there once its dependency {dependency} is started"
    why = explain_stopped_service(record, context) or record.because
    if record.state is ServiceState.STOPPED and nodeid in record.failed_on:
        return f"it has failed there{f'; {why}' if why else ''}"
    return f"it could run there, but is {record.state.value}{f': {why}' if why else ''}"


def _explain_why_not_moved(
    service: Service, record: ServiceRecord, nodes: tuple[NodeId, NodeId], context: SchedulerContext
) -> AlternativeNode:
    """Explain why a service stays on the second of `nodes` although the first is eligible."""
    placement = context.placement
    there, here = nodes
    name, owner = placement.names.get(there, str(there)), placement.names.get(here, str(here))
    if here not in placement.online:
        return AlternativeNode(name, f"it is still assigned to {owner}")
    if record.state is ServiceState.STOPPING and record.intent is not None and record.intent.target == there:
        return AlternativeNode(name, f"it moves there once it has stopped on {owner}", could=True)
    other, current = evaluate_nodes(service, record, placement, nodes)
    if obstacle := explain_not_ready(other, placement):
        return AlternativeNode(name, obstacle)
    if has_failed_attempt(record, there):
        text = f"the service has failed there; to let it return, run: {format_cleanup_command(record.name)}"
        return AlternativeNode(name, text, could=True)
    if there in record.awaited_nodes and other.fit.is_early:
        return AlternativeNode(name, "it fails back once what it must run with has started there", could=True)
    if ranking := explain_ranking(service, other, current, placement) or explain_harm(other.fit, current.fit):
        return AlternativeNode(name, ranking, could=True)
    if there in list_healthier_nodes(record, placement):
        return AlternativeNode(name, _explain_delayed_check_failover(record, owner, context), could=True)
    if any(other.fit.failed_checks) and other.score:
        return AlternativeNode(
            name, str(explain_failed_check(record.name, other.fit, other.fit, placement)), could=True
        )
    if other.fit.awaits_check:
        return AlternativeNode(name, "a health check has no result there yet", could=True)
    preferred = list_preferred_nodes(service, record, placement)
    if there in find_delayed_nodes(service, placement) and (
        there in record.awaited_nodes or (there in preferred and there not in record.passed_over)
    ):
        wait = f"the service moves there once the node has been a member for {service.failback_delay_s} s (failback_delay)"
        return AlternativeNode(name, wait, could=True, is_delayed=True)
    if there in preferred:
        return AlternativeNode(name, _explain_delayed_preference(record, there, context), could=True)
    if other.fit != current.fit and explain_ranking(service, current, other, placement):
        return AlternativeNode(
            name, f"it ranks above {owner}, but not for a reason that moves a running service", could=True
        )
    if other.score < current.domain_reason.score:
        return AlternativeNode(name, describe_verdict(service, other, lambda: compute_occupancy(placement)))
    if find_failback_node(service, record, here, placement, context.leaving) == there:
        return AlternativeNode(name, _explain_delayed_failback(record, owner, context), could=True)
    if other.score > current.domain_reason.score:
        return AlternativeNode(
            name, f"it is better than {owner}, but another node is better still", could=True
        )
    is_starting = record.state is ServiceState.STARTING
    rest = (
        "where the service is already starting" if is_starting else "and a running service stays where it is"
    )
    return AlternativeNode(name, f"it is as suitable as {owner}, {rest}", could=True)


def _explain_delayed_check_failover(record: ServiceRecord, owner: str, context: SchedulerContext) -> str:
    """Return why a service has not left a node that fails a tracked health check."""
    better = f"it passes a health check that fails on {owner}"
    if record.frozen:
        return f"{better}, but the service is frozen"
    if context.locked:
        return f"{better}, but the services are locked"
    if obstacle := find_restart_obstacle(record, context):
        return f"{better}, but {obstacle}"
    return f"{better}, and the service will move as soon as possible"


def _explain_delayed_preference(record: ServiceRecord, there: NodeId, context: SchedulerContext) -> str:
    """Return why a service has not moved to a node that it prefers."""
    if record.frozen:
        return "the service prefers it, but is frozen"
    if context.locked:
        return "the service prefers it, but the services are locked"
    if there in record.passed_over:
        return (
            "the service prefers it, but after a failure, a failed readiness check or a manual move "
            "it stays until a node joins or leaves"
        )
    return "the service prefers it, and will move as soon as possible"


def _explain_delayed_failback(record: ServiceRecord, owner: str, context: SchedulerContext) -> str:
    """Return why a service has not moved to a better node."""
    better = f"it is better than {owner}"
    if record.frozen:
        return f"{better}, but the service is frozen"
    if context.locked:
        return f"{better}, but the services are locked"
    if obstacle := find_restart_obstacle(record, context):
        return f"{better}, but {obstacle}"
    if record.intent is not None or record.evaluate:
        return f"{better}, and the service will move there as soon as possible"
    return f"{better}, but failback is evaluated only when a node joins or leaves"
