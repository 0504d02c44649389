"""State changes for members that leave, are drained or are killed at an operator's request.

Part of `apply`.
"""

from collections.abc import Container

from msgspec.structs import replace

from standfast.cluster.membership import reevaluate_placement, replace_member
from standfast.cluster.modes import find_frozen_service, is_in_standby
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.services.service_order import get_dependency_graph
from standfast.cluster.state import ClusterState, Drained
from standfast.conf.instances import get_configured_name
from standfast.ids import NodeId
from standfast.membership.quorum import MemberRemoved, apply_quorum_event
from standfast.services.scheduler.migration import is_held_in_standby
from standfast.services.scheduler.operator_advice import describe_hold, format_clusvcadm_command
from standfast.services.scheduler.placement import make_constraints
from standfast.services.scheduler.planned_stops import find_departure_obstacle
from standfast.services.state import transitions
from standfast.services.state.record import ServiceState
from standfast.services.state.sorted_records import upsert_record
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def apply_node_vacated(state: ClusterState, nodeid: NodeId, incarnation: str) -> ClusterState:
    """Apply a leaving node's report that it no longer runs any service."""
    member = state.member(nodeid)
    if member is None or not member.leaving or member.incarnation != incarnation:
        return state
    services = tuple(
        transitions.apply_not_running_report(s, nodeid, ReasonCode.OWNER_LEAVING(), state.wall_s)
        for s in state.services
    )
    return replace(state, services=services)


def set_leaving(state: ClusterState, nodeid: NodeId, *, leaving: bool, remove: bool = False) -> ClusterState:
    """Mark a node as leaving, or cancel that. With `remove`, its votes are removed as well."""
    members = tuple(
        replace(m, leaving=leaving, removing=remove, is_being_removed=leaving and m.is_being_removed)
        if m.nodeid == nodeid
        else m
        for m in state.members
    )
    return replace(state, members=members)


def set_drained(state: ClusterState, nodeid: NodeId, *, drained: bool) -> ClusterState:
    """Drain or undrain a node. A drain stays in effect even if the node leaves or restarts."""
    for record in filter(is_held_in_standby, state.services):
        if record.owner == nodeid:  # a repeated standby tries its migration again
            released = replace(record, because=ReasonCode.LAST_MIGRATION_FAILED())
            state = replace(state, services=upsert_record(state.services, released))
    if drained == is_in_standby(state, nodeid):
        return state
    others = tuple(other for other in state.drained if other.nodeid != nodeid)
    if not drained:
        moved = {name for other in state.drained if other.nodeid == nodeid for name in other.services}
        state = reevaluate_placement(replace(state, drained=others))
        return replace(
            state,
            services=tuple(replace(s, home=nodeid) if s.name in moved else s for s in state.services),
        )
    services = tuple(record.name for record in state.services if record.owner == nodeid)
    empty = (*others, Drained(nodeid, services))
    return replace(state, drained=tuple(sorted(empty, key=lambda other: other.nodeid)))


def set_standby_reason(state: ClusterState, nodeid: NodeId, reason: str) -> ClusterState:
    """Record why a node is in standby. An empty reason keeps the present one."""
    if not reason:
        return state
    drained = (
        replace(drained, reason=reason) if drained.nodeid == nodeid else drained for drained in state.drained
    )
    return replace(state, drained=tuple(drained))


def proceed_or_cancel_cluster_stop(state: ClusterState, *, proceed: bool) -> ClusterState:
    """Begin to stop if the next configuration is on every disk (`proceed`); otherwise cancel the full stop."""
    if state.halt is None or not proceed:
        return replace(state, halt=None)
    if state.maintenance is None:
        return replace(state, halt=replace(state.halt, begun=True, keeps_members=True))
    members = tuple(replace(m, leaving=state.maintenance is None) for m in state.members)
    return replace(state, members=members, halt=replace(state.halt, begun=True))


def remove_votes(state: ClusterState, nodeid: NodeId) -> ClusterState:
    """Remove the votes of a node that leaves permanently. This precedes its exit, so that quorum is never interrupted.

    If the remaining members would lose quorum (because they have no votes), the node leaves normally instead. cman
    removes the votes even then.
    """
    member = state.member(nodeid)
    if member is None or not member.removing or nodeid in state.ballot.leaving:
        return state
    ballot = apply_quorum_event(state.ballot, MemberRemoved(nodeid))
    return replace(state, ballot=ballot) if ballot.quorate else set_leaving(state, nodeid, leaving=True)


def mark_killed(state: ClusterState, nodeid: NodeId, incarnation: str, because: Reason) -> ClusterState:
    """Mark a member as killed, so that it counts as failed as soon as its daemon is gone."""
    member = state.member(nodeid)
    if member is None or member.incarnation != incarnation:
        return state
    return replace_member(state, replace(member, killed=because))


def describe_leave_obstacle(state: ClusterState, nodeid: NodeId) -> Reason:
    """Return which service prevents a node from leaving, if any."""
    for record in state.services:
        # The node will report whether it runs the service.
        is_being_probed = record.is_new or record.probed_generation == record.generation
        if (is_being_probed or record.debug_node == nodeid) and record.state is ServiceState.DISABLED:
            continue
        if nodeid in record.may_run_on and record.state in (ServiceState.FAILED, ServiceState.DISABLED):
            command = format_clusvcadm_command("-d", record.name)
            return ReasonCode.BLOCKS_LEAVE(service=record.name, reason=record.because, command=command)
    return NO_REASON


def describe_drain_obstacle(
    state: ClusterState, nodeid: NodeId, names: Container[str] | None = None
) -> Reason:
    """Return why a service cannot leave a node: it would not start again, or a frozen or failed follower holds it.

    `names` are the services or roles that must leave, as for a ban; by default, all.
    """
    context = build_scheduler_context(state, state.now_ms)
    if obstacle := find_departure_obstacle(nodeid, context, names):
        return obstacle
    leaders = get_dependency_graph(state).followers
    if not leaders:
        return NO_REASON
    constraints = make_constraints(context.placement)
    for leader in filter(None, map(state.service, leaders)):
        is_named = names is None or leader.name in names or get_configured_name(leader.name) in names
        if (
            is_named
            and leader.owner == nodeid
            and not leader.frozen
            and (follower := constraints.find_holding_follower(leader.name, nodeid))
        ):
            return ReasonCode.LEADER_HELD(service=leader.name, text=describe_hold(follower))
    return NO_REASON


def find_manager_stop_obstacle(state: ClusterState, nodeid: NodeId) -> str:
    """Return why a node's service manager cannot stop, or "" if it can."""
    return str(describe_leave_obstacle(state, nodeid) or describe_frozen_service(state, nodeid))


def describe_frozen_service(state: ClusterState, nodeid: NodeId) -> Reason:
    """Return which frozen service cannot be taken off a node, if any."""
    record = find_frozen_service(state, nodeid)
    return ReasonCode.FROZEN_ON_NODE(service=get_configured_name(record.name)) if record else NO_REASON
