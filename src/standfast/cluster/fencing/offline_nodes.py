"""Distinguishes the victims that the cluster waits for from those that are merely offline.

A lost node stays a victim even if nothing requires its fencing, because a later service or lock may.
"""

from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import (
    has_quorum_services,
    is_fencing_in_use,
    is_node_fencing_required,
)
from standfast.cluster.membership import list_services_awaiting_fencing, reevaluate_placement
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.fencing.domain import Victim
from standfast.fencing.results import move_victim_to_history
from standfast.ids import NodeId, ServiceName

FAILED_STOP = "a failed stop"  # in `ServiceRecord.delays`, for the second instance of a service


def is_exempt_from_fencing(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node has no fence method and needs none.

    Only a victim is judged by its waiver. That of another node narrows for an update that may yet be rejected.
    """
    node = state.node(nodeid)
    if node and node.methods:
        return False
    if state.fence.victim(nodeid) is None and has_quorum_services(state.config):
        return not is_fencing_in_use(state)
    return not is_node_fencing_required(state, nodeid)


def find_pending_victim(state: ClusterState, nodeid: NodeId) -> Victim | None:
    """Return a victim if something waits for it, if it is rejoining, or if its fence device has yet to be tried."""
    victim = state.fence.victim(nodeid)
    if victim is None or is_node_fencing_required(state, nodeid):
        return victim
    if state.member(nodeid) or list_services_awaiting_fencing(state, nodeid):
        return victim
    if victim.last_failure or victim.hold_until_ms is None or is_exempt_from_fencing(state, nodeid):
        return None
    return victim


def list_pending_victims(state: ClusterState) -> list[Victim]:
    """Return the victims that are not merely offline; see `find_pending_victim`."""
    return [victim for victim in state.fence.victims if find_pending_victim(state, victim.nodeid)]


def list_unstopped_services(state: ClusterState, nodeid: NodeId) -> list[ServiceName]:
    """Return the services that a node has failed to stop after a merge, unless it will be fenced for that."""
    if state.fence.victim(nodeid) is None and has_quorum_services(state.config):
        return [r.name for r in state.services if r.owner and (nodeid, FAILED_STOP) in r.delays]
    if not _is_rejoined_without_method(state, nodeid):
        return []
    return [r.name for r in state.services if nodeid in r.may_run_on and r.owner != nodeid]


def clear_rejoined_victim(state: ClusterState, nodeid: NodeId) -> ClusterState:
    """Let a rejoined node without a fence method run services again once its failed stops have succeeded."""
    if not _is_rejoined_without_method(state, nodeid) or list_unstopped_services(state, nodeid):
        return state
    domain = move_victim_to_history(
        state.fence, nodeid, how="member", now_ms=state.now_ms, now_s=state.wall_s
    )
    return reevaluate_placement(replace(state, fence=domain))


def _is_rejoined_without_method(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True for an online victim that nothing can fence, in a cluster that uses requires="quorum"."""
    if state.fence.victim(nodeid) is None:
        return False
    node, member = state.node(nodeid), state.member(nodeid)
    if node is None or node.methods or member is None or member.status is not MemberStatus.ONLINE:
        return False
    return has_quorum_services(state.config) or not is_node_fencing_required(state, nodeid)
