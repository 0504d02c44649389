"""Keeps a drill from costing the cluster its quorum. Part of `apply`, so that simultaneous drills see each other."""

from standfast.cluster.state import ClusterState
from standfast.fencing.requested_fencing import find_fence_request
from standfast.ids import NodeId
from standfast.membership.quorum_after_failure import would_be_quorate


def explain_quorum_loss_by_drill(state: ClusterState, victim: NodeId) -> str:
    """Return why the cluster cannot spare a member for a drill, with the remedy; "" if it can."""
    doomed = [
        member.nodeid
        for member in state.members
        if find_fence_request(state.fence.cuts, member.nodeid, member.incarnation, state.now_ms)
        and member.nodeid != victim
    ]
    survivors = [member.nodeid for member in state.members if member.nodeid not in (victim, *doomed)]
    if would_be_quorate(state.config, state.ballot, survivors):
        return ""
    problem = f"the cluster would lose quorum without {state.name_of(victim)}, and stop all services"
    if doomed:
        return f"{problem}; {state.name_of(doomed[0])} is being fenced, so wait until standfast status shows it online again"
    absent = [node.name for node in state.config.nodes if state.member(node.nodeid) is None]
    return (
        f"{problem}; first run: standfast node start {absent[0]}"
        if absent
        else f"{problem}; see: standfast forecast"
    )
