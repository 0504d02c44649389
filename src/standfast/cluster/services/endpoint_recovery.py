"""Recovers a service whose endpoint keeps failing: at most one restart and one move.

Source: docs/dev/decisions/endpoints.md.
"""

from msgspec.structs import replace

from standfast.cluster.fencing.offline_nodes import list_pending_victims
from standfast.cluster.modes import expects_failovers, is_managed
from standfast.cluster.services.endpoints import (
    EndpointVerdict,
    build_endpoint_status,
    find_leader,
    judge_endpoints,
    list_endpoint_statuses,
    may_recover,
)
from standfast.cluster.services.guest_disks import index_paused_guests
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.instances import get_configured_name, is_copy, make_copy_prefix, make_primary_name
from standfast.conf.model import Cluster, Recovery
from standfast.conf.policy_model import OnFail
from standfast.ids import ServiceName
from standfast.services.clones.primaries import find_promotion_obstacle
from standfast.services.dependencies import build_dependency_graph, is_available, iter_dependencies
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_endpoints, index_instances
from standfast.services.modes import is_supervised
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import Stop
from standfast.services.state.record import ENDPOINT_RECOVERIES_MAX, Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import select_by_prefix
from standfast.wire.endpoints import CheckOutcome, EndpointCondition
from standfast.wire.reasons import ReasonCode


def propose_endpoint_recovery(state: ClusterState, context: SchedulerContext) -> tuple[Stop, ...]:
    """Return the decisions that recover one instance, or nothing. It waits while the membership is unsettled."""
    names = _list_recoverable_instances(state.config)
    cut_off = [make_primary_name(name) for name, replicas in state.replicas.items() if replicas.is_cut_off]
    if not (names or cut_off) or state.locked or not expects_failovers(state) or list_pending_victims(state):
        return ()
    if any(member.status is not MemberStatus.ONLINE for member in state.members):
        return ()
    for role in map(state.service, sorted(cut_off)):
        if move := _propose_primary_move(role, "neither clients nor its secondaries can reach it", context):
            return (move,)
    return _recover_lasting_outage(state, names, context)


def _recover_lasting_outage(
    state: ClusterState, names: frozenset[ServiceName], context: SchedulerContext
) -> tuple[Stop, ...]:
    """Return the decisions for the first of these instances that has a lasting outage and can be recovered now."""
    lasting = {
        name
        for member in state.members
        for name, results in member.endpoints.items()
        for result in results.by_name.values()
        if result.is_lasting
    }
    for record in map(state.service, sorted(names & lasting)):
        if record and is_managed(state, record) and _is_recoverable_now(state, record):
            for verdict in judge_endpoints(state, record):
                if _has_lasting_outage(state, record, verdict) and (
                    stops := _choose_recovery(state, record, verdict, context)
                ):
                    return stops
    return ()


def is_interrupted_by_endpoint(state: ClusterState, name: ServiceName) -> bool:
    """Return True during a recovery by an endpoint with recover=1, of the instance or of one that it stops with.

    Such an endpoint also reacts to wrong replies, whose cause may lie elsewhere. A default recovery follows a hang,
    so its stop is treated like one after a failed monitor.
    """
    pending = [
        record.name
        for record in map(state.service, _list_recoverable_instances(state.config))
        if record and record.intent and record.intent.for_endpoint
        if any(endpoint.recover for endpoint in index_endpoints(state.config)[record.name])
    ]
    seen = set(pending)
    while pending:
        graph, current = build_dependency_graph(state.config, state.removed_edges), pending.pop()
        found = {
            other for edges in (graph.dependents, graph.followers) for other, _ in edges.get(current, ())
        }
        pending += found - seen
        seen |= found
    return name in seen


def withhold_fencing(state: ClusterState, record: ServiceRecord) -> ServiceRecord:
    """Return a record after a stop. If an endpoint caused that stop and it failed, the record names no node to fence."""
    if record.failed_stop is None or not is_interrupted_by_endpoint(state, record.name):
        return record
    return replace(record, failed_stop=replace(record.failed_stop, owner=None))


@cache_by_identity
def _list_recoverable_instances(config: Cluster) -> frozenset[ServiceName]:
    return frozenset(
        name
        for name, endpoints in index_endpoints(config).items()
        if any(endpoint.recover is not False for endpoint in endpoints)
        and index_instances(config)[name].on_fail is not OnFail.BLOCK
    )


def _is_recoverable_now(state: ClusterState, record: ServiceRecord) -> bool:
    """Return False if the instance is busy or at its limit, or if the fault may lie with another one."""
    if record.endpoint_recoveries >= ENDPOINT_RECOVERIES_MAX or record.intent is not None:
        return False
    if record.running_definition != record.definition or record.name in index_paused_guests(state):
        return False
    if is_copy(record.name):
        # If the restart of one copy has not helped, the cause is probably shared.
        copies = select_by_prefix(state.services, make_copy_prefix(get_configured_name(record.name)))
        started = (copy for copy in copies if copy.state is ServiceState.STARTED)
        if any(copy.intent for copy in copies) or any(
            service_record.endpoint_recoveries and not _is_serving(state, service_record)
            for service_record in started
        ):
            return False
    targets = build_dependency_graph(state.config, state.removed_edges).targets
    return all(
        any(
            _is_serving(state, state.service(name))
            for name in targets.list_instances(dependency.service, dependency.role)
        )
        for dependency in iter_dependencies(index_instances(state.config)[record.name])
    )


def _is_serving(state: ClusterState, record: ServiceRecord | None) -> bool:
    if record is None or not is_available(record):
        return False
    return not any(
        endpoint.is_outage or endpoint.condition == EndpointCondition.CHECKING
        for endpoint in list_endpoint_statuses(state, record)
    )


def _has_lasting_outage(state: ClusterState, record: ServiceRecord, verdict: EndpointVerdict) -> bool:
    return (
        may_recover(state, verdict.endpoint)
        and (verdict.endpoint.is_node_specific or not is_copy(record.name))
        and verdict.condition in (EndpointCondition.DOWN, EndpointCondition.LOCAL_ONLY)
        and None not in verdict.results.values()
        and all(failure.is_lasting for failure in verdict.failures)
    )


def _choose_recovery(
    state: ClusterState, record: ServiceRecord, verdict: EndpointVerdict, context: SchedulerContext
) -> tuple[Stop, ...]:
    """Apply the recovery policy once. Beyond that, move only for a fault that can lie with the node."""
    assert record.owner is not None
    service, target = context.placement.services[record.name], None
    is_local_only = verdict.condition is EndpointCondition.LOCAL_ONLY
    is_unreachable = all(failure.outcome is CheckOutcome.UNREACHABLE for failure in verdict.failures)
    if record.endpoint_recoveries and not (is_local_only or is_unreachable):
        return ()
    needs_move = is_local_only or record.endpoint_recoveries > 0
    if (needs_move or service.recovery is Recovery.RELOCATE) and not context.start_obstacle:
        nodes = context.rank_accepting_nodes(service, record, (record.owner, *context.node_obstacles))
        target = nodes[0] if nodes and service.recovery is not Recovery.RESTART_DISABLE else None
    text, move = build_endpoint_status(state, record, verdict).description, None
    if is_local_only and target is None and service.recovery is not Recovery.RESTART_DISABLE:
        leader = find_leader(state, record)
        if leader in state.replicas:
            move = _propose_primary_move(state.service(make_primary_name(leader)), text, context)
            target = move.intent.target if move else None
    if needs_move and target is None:
        return ()
    stop = Stop(
        service=record.name,
        generation=record.generation,
        intent=Intent(goal=Goal.RECOVER, origin=record.owner, target=target, for_endpoint=True),
        because=ReasonCode.CHECK_FAILED(text=text),
    )
    return (stop, move) if move else (stop,)


def _propose_primary_move(role: ServiceRecord | None, text: str, context: SchedulerContext) -> Stop | None:
    """Return the switchover of a primary that answers only locally, or None if no other copy can take over now."""
    if role is None or role.owner is None or role.intent or not is_supervised(role):
        return None
    service = context.placement.services[role.name]
    if service.on_fail is OnFail.BLOCK or context.start_obstacle or find_promotion_obstacle(role, context):
        return None
    if not (nodes := context.rank_accepting_nodes(service, role, (role.owner, *context.node_obstacles))):
        return None
    return Stop(
        service=role.name,
        generation=role.generation,
        intent=Intent(goal=Goal.RELOCATE, origin=role.owner, target=nodes[0]),
        because=ReasonCode.CHECK_FAILED(text=text),
    )
