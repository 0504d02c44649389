"""The conditions under which a node refuses, delays or revokes locks."""

from collections.abc import Collection, Iterable

from standfast.cluster.locks.table import Claim, LockTable
from standfast.cluster.modes import is_leaving
from standfast.cluster.node_work import has_no_active_services
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.state import ClusterState, MemberStatus, is_epoch_durable
from standfast.cluster.store.store_replication import is_store_durable
from standfast.ids import NodeId
from standfast.wire.control.protocol import Failure

LEAVING = "this node is leaving the cluster"


def find_refusal(node: Participant) -> Failure | None:
    """Return why this node accepts no lock requests, or None if it does."""
    return (
        Failure(code="lock-unavailable", text=LEAVING)
        if is_leaving(node.session.state, node.session.me.nodeid)
        else None
    )


def describe_outage(node: Participant) -> str:
    """Return the failure that suspends all grants, or "" if there is none."""
    state = node.session.state
    if node.session.quorate is False:
        return "this node has no quorum"
    if state is None:
        return ""
    if state.fence.victims:
        return f"{_join_names(state, (v.nodeid for v in state.fence.victims))} must be fenced first"
    if away := [m.nodeid for m in state.members if m.status is MemberStatus.AWAY]:
        return f"the daemon on {_join_names(state, away)} is not responding"
    failed = [m.nodeid for m in state.members if m.store_error]
    if failed and not is_store_durable(state, state.tokens.store_index):
        return f"{_join_names(state, failed)} cannot write to /var/lib/standfast"
    return ""


def describe_grant_obstacle(node: Participant, reported: Collection[NodeId]) -> str:
    """Return why no lock can be granted now, or "". `reported` are the nodes whose claims are known."""
    state = node.session.state
    if outage := describe_outage(node):
        return outage
    if state is None or not compute_permission(node).may_act:
        return "the cluster membership is changing"
    if silent := [m.nodeid for m in state.members if m.nodeid not in reported]:
        return f"the locks of {_join_names(state, silent)} are not known yet"
    return "" if is_epoch_durable(state) else "a majority has not stored the new membership yet"


def may_hold_locks(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node may be granted locks. Without `uses_locks`, it could leave without being fenced."""
    member = state.member(nodeid)
    return (
        member is not None
        and member.status is MemberStatus.ONLINE
        and member.uses_locks
        and not member.leaving
    )


def describe_node_revocation(node: Participant) -> str:
    """Return why all local holders must stop, or "". A leaving node stops its services first: they may hold locks."""
    if node.session.quorate is False:
        return "this node lost quorum"
    if is_leaving(node.session.state, node.session.me.nodeid) and has_no_active_services(node.own_work):
        return LEAVING
    return node.session.evicted


def describe_stale_holder(claim: Claim, state: ClusterState, table: LockTable) -> str:
    """Return why a holder that outlived its daemon no longer has its lock, or ""."""
    for fencing in state.fence.history:
        is_later = claim.ticket is not None and fencing.view_id > claim.ticket[0]
        if fencing.nodeid == claim.nodeid and fencing.how != "member" and is_later:
            return "this node was fenced while its daemon was down"
    for other in table.list_queue(claim.name):
        if other.token > claim.token and other.conflicts_with(claim):
            return f"it was granted to {state.name_of(other.nodeid)} while this node's daemon was down"
    return ""


def _join_names(state: ClusterState, nodeids: Iterable[NodeId]) -> str:
    return ", ".join(map(state.name_of, nodeids))
