"""Asks the scheduler which services with requires="quorum" another node would take over if this one were lost now.

A node gives such a service up only for a successor. It lets its addresses expire in a hang, and stops it when it
loses corosync or is evicted. Without a successor, that would only take a working service from its clients.

This module has no placement rule of its own. It applies the loss and the release to a copy of the state, and asks the
scheduler about each service, after those that it needs. For example, the other node is in standby, so no node is
eligible; or the service is frozen, so it is held; or it is the second of three nodes to fail, so no quorum remains.

One start does not count: on a node that is not ready for the service, or that fails a tracked health check which this
node passes. The scheduler would try it as a last resort, but the clients are better off with this node.

Pure. The cost is linear in the number of services. See docs/dev/decisions/address-lifetimes.md.
"""

from msgspec.structs import replace

from standfast.cluster.explanation.failover_forecast import forecast_failover, list_prerequisites
from standfast.cluster.fencing.fence_waivers import requires_fencing
from standfast.cluster.fencing.service_release import release_services
from standfast.cluster.forecast.redundancy import would_keep_quorum
from standfast.cluster.membership import mark_member_lost
from standfast.cluster.modes import expects_failovers
from standfast.cluster.proposal import ReleaseServices
from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.replicas.stored_record import put_replica_set
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, Member
from standfast.conf.checks.quorum_services import list_required_services
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.instances import get_configured_name, is_copy
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import index_instances
from standfast.services.scheduler.holds import Hold, StartConditions
from standfast.services.scheduler.placement import (
    add_planned_placement,
    build_constraints,
    evaluate_nodes,
    get_counts,
    get_placement_order,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.record import ServiceState
from standfast.wire.reasons import NO_REASON

# The other holds end by themselves within moments, or with the membership change.
_LASTING_HOLDS = (Hold.FROZEN, Hold.LOCKED, Hold.FENCING, Hold.DEPENDENCY)


def forecast_takeovers(state: ClusterState, me: NodeId) -> frozenset[ServiceName]:
    """Return the instances with requires="quorum" that may run on this node, and would run on another after its loss.

    That includes those that another node already owns.
    """
    member, instances = state.member(me), index_instances(state.config)
    local = [
        record
        for record in state.services
        if me in record.may_run_on
        and record.name in instances
        and not instances[record.name].requires_fencing
    ]
    others = [other.nodeid for other in state.members if other.nodeid != me]
    if member is None:  # the others have already given this node up
        return frozenset(record.name for record in local if not is_copy(record.name))
    if not (local and others and expects_failovers(state) and would_keep_quorum(state, others)):
        return frozenset()
    context = build_scheduler_context(_simulate_loss(state, member), state.now_ms)
    lost = {record.name for record in local if not is_copy(record.name)}
    seen: set[ServiceName] = set()
    for name in sorted(lost, key=lambda name: get_placement_order(name, instances)):
        if name not in seen:
            seen.add(name)
            for instance in (*list_prerequisites(name, context.placement, seen), name):
                if instance in lost:
                    context = _start_on_successor(instance, me, context)
    records = get_counts(context.placement)
    return frozenset(
        name for name in lost if (record := records.get_record(name)) and record.owner not in (None, me)
    )


def list_retained_services(state: ClusterState, me: NodeId) -> frozenset[ServiceName]:
    """Return the instances that keep running, for the next daemon to adopt, if this node drops out of the cluster now.

    They have requires="quorum", no node would take them over, and they need nothing that stops. A clone with primaries
    stops, because its roles are safe only under a daemon's orders. Watchdog fencing relies on everything being stopped.
    """
    if is_fenced_by_watchdog(state.config, me):
        return frozenset()
    instances, taken_over = index_instances(state.config), forecast_takeovers(state, me)
    local = {record.name: record for record in state.services if me in record.may_run_on}
    retained = {
        name
        for name, record in local.items()
        if record.owner == me and record.state is ServiceState.STARTED and name not in taken_over
        if name in instances and not requires_fencing(state.config, name)
        if (clone := instances[name].clone) is None or not clone.primaries
    }
    stopping = local.keys() - retained
    while stopping:
        names = set(map(get_configured_name, stopping))
        stopping = {name for name in retained if names & list_required_services(instances[name])}
        retained -= stopping
    return frozenset(retained)


def _simulate_loss(state: ClusterState, member: Member) -> ClusterState:
    """Return the state after a member's loss, the releases from all lost nodes, and the election of new primaries."""
    survivors = mark_member_lost(state, member, NO_REASON)
    for victim in survivors.fence.victims:
        release = ReleaseServices(nodeid=victim.nodeid, generation=victim.generation, because=NO_REASON)
        survivors = release_services(survivors, release)
    for name, clone in index_replicated_clones(state.config).items():
        view = CloneView(state, name)
        if clone.requires_quorum and view.owner == state.name_of(member.nodeid) and name in state.replicas:
            scores = frozendict.fromkeys(forecast_failover(state, view).candidates, 1)
            survivors = put_replica_set(survivors, name, replace(state.replicas[name], scores=scores))
    return survivors


def _start_on_successor(name: ServiceName, lost: NodeId, context: SchedulerContext) -> SchedulerContext:
    """Return the context with an instance of the lost node started where the scheduler would put it, if that counts."""
    placement = context.placement
    record, service = get_counts(placement).get_record(name), placement.services[name]
    assert record is not None
    if record.owner is not None or record.state in (ServiceState.DISABLED, ServiceState.FAILED):
        return context
    if StartConditions(record, service, context).find_hold(_LASTING_HOLDS) is not None:
        return context
    if not (nodes := context.rank_accepting_nodes(service, record)):
        return context
    (best,) = evaluate_nodes(service, record, placement, nodes[:1])
    constraints = build_constraints(name, placement)
    failed_here = () if constraints is None else constraints.find_failed_checks(name, lost)
    if name in best.not_ready or best.fit.failed_checks > failed_here:
        return context
    started = replace(record, state=ServiceState.STARTED, owner=best.nodeid, may_run_on=(best.nodeid,))
    return replace(context, placement=add_planned_placement(placement, started))
