"""Summarizes this node's state, as a status line and as predicates.

Pure.
"""

from standfast.cluster.fencing.offline_nodes import list_pending_victims
from standfast.cluster.maintenance.lease_suspension import may_join_unarmed
from standfast.cluster.maintenance.local_mode import list_unstopped_frozen, may_keep_services
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.planned_departures import list_nodes_needing_votes
from standfast.cluster.replication.replica import has_epoch_begun
from standfast.cluster.roles.role_state import is_check_suspended
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.cluster.store.durable_store import FREEZE, get_record
from standfast.conf.fencing.self_fencing import find_plan
from standfast.ids import ServiceName
from standfast.services.state.on_fail import is_left_untouched
from standfast.services.work.reconcile import count_locally_active, may_run_locally


def format_status_line(node: Participant) -> str:
    """Return a line that says what this node is waiting for or how many services it runs."""
    session = node.session
    here = count_locally_active(node.own_work.services)
    stopping = f"; stopping {_format_service_count(here)}" if here else ""
    if may_keep_services(session, is_disarmed=not node.own_work.armed_plans):
        stopping = "; maintenance mode"
    if session.evicted:
        return f"evicted from the cluster: {session.evicted}{stopping}"
    if (
        session.view is not None
        and node.gap_until_ms is not None
        and (awaited := _format_missing_daemons(node))
    ):
        return f"waiting for the daemon of {awaited}"
    if session.view is None or session.quorate is None:
        return "waiting for the cluster engine"
    if not session.quorate:
        return f"waiting for quorum{stopping}"
    if session.state is None or not compute_permission(node).begun:
        return "waiting for the state of the cluster"
    if node.held:
        return "catching up after a stall"
    return _describe_membership(session.state, node, here)


def is_active_member(node: Participant) -> bool:
    """Whether the node belongs to a quorate cluster and knows its present state."""
    return compute_permission(node).may_act


def find_view_change_start_ms(node: Participant) -> int | None:
    """Return the local time at which a membership change began, while this node's status is incomplete because of it.

    None if there is no change to wait for: it is complete, or this node has no state, no quorum, or a grace period.
    """
    session = node.session
    if session.state is None or session.evicted or session.quorate is False or node.gap_until_ms is not None:
        return None
    return None if session.quorate and has_epoch_begun(session) else session.since_ms


def is_service_frozen(node: Participant, service: ServiceName) -> bool:
    """Whether a service is frozen. Without a cluster state, the stored operator decisions apply."""
    state = node.session.state
    if state is None:
        return bool(get_record(node.session.store, FREEZE, service).value)
    record = state.service(service)
    return record is not None and record.frozen


def is_monitoring_suspended(node: Participant, service: ServiceName) -> bool:
    """Whether `on_fail` or a change of its clone holds back the status checks of a service.

    A failed check can restart resources in place, which `on_fail` rules out once the service has failed.
    """
    state = node.session.state
    record = None if state is None else state.service(service)
    return record is not None and (
        is_left_untouched(record, node.session.me.nodeid) or is_check_suspended(state, service)
    )


def is_leaving(node: Participant) -> bool:
    """Whether the cluster has accepted this node's leave request and the leave is in progress."""
    state, me = node.session.state, node.session.me
    member = None if state is None else state.member(me.nodeid)
    return member is not None and member.incarnation == me.incarnation and member.leaving


def may_have_running_services(node: Participant, found_at_start: bool) -> bool:
    """Whether any service resource may be running here. Returns `found_at_start` until the inventory is complete."""
    if not node.own_work.inventory_taken:
        return found_at_start
    return any(may_run_locally(work) for work in node.own_work.services)


def needs_watchdog(node: Participant, found_at_start: bool) -> bool:
    """Whether local services require a reset if this node stays outside a quorate cluster or loses its daemon."""
    # A new daemon does not know yet whether the watchdog is armed, and must not release one that is.
    if may_keep_services(node.session, is_disarmed=node.own_work.is_disarmed):
        return False
    if node.own_work.has_unmanaged_services or may_have_running_services(node, found_at_start):
        return True
    return not is_leaving(node) and bool(list_unstopped_frozen(node.session, node.own_work))


def _describe_membership(state: ClusterState, node: Participant, here: int) -> str:
    member = state.member(node.session.me.nodeid)
    victims = ", ".join(state.name_of(victim.nodeid) for victim in list_pending_victims(state))
    fencing = f"; waiting for the fencing of {victims}" if victims else ""
    if state.maintenance is not None:
        fencing = "; maintenance mode"
    if member is None or member.status is not MemberStatus.ONLINE:
        plan = find_plan(state.config, node.session.me.nodeid)
        if plan is not None and plan.digest not in node.own_work.armed_plans and not may_join_unarmed(state):
            return f"waiting for a fence disk or a lease{fencing}"
        return f"probing local services{fencing}"
    if node.leave_by_ms is not None and (stopping := list_nodes_needing_votes(state)):
        return (
            f"leaving the cluster once the services on {', '.join(map(state.name_of, stopping))} have stopped"
        )
    if member.leaving:
        return f"leaving the cluster, {_format_service_count(here)} still here"
    return f"synced, {_format_service_count(here)} here{fencing}"


def _format_missing_daemons(node: Participant) -> str:
    """Return the comma-separated names of the nodes that are in the view but have no daemon."""
    view = node.session.view
    names = {n.nodeid: n.name for n in node.session.config.nodes}
    return (
        ""
        if view is None
        else ", ".join(names[n] for n in view.hosts if n in names and n not in view.members)
    )


def _format_service_count(count: int) -> str:
    return f"{count or 'no'} service{'' if count == 1 else 's'}"
