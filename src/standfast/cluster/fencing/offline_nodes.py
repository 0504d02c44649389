"""Distinguishes the victims that the cluster waits for from those that are merely offline.

A lost node stays a victim even if nothing requires its fencing, because a later service or lock may.
"""

from standfast.cluster.fencing.fence_waivers import is_node_fencing_required
from standfast.cluster.membership import list_services_awaiting_fencing
from standfast.cluster.state import ClusterState
from standfast.fencing.domain import Victim
from standfast.ids import NodeId


def is_exempt_from_fencing(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node has no fence method and needs none."""
    node = state.node(nodeid)
    return not (node and node.methods) and not is_node_fencing_required(state, nodeid)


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
