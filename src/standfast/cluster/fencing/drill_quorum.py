"""Keeps a drill from costing the cluster its quorum. Part of `apply`, so that simultaneous drills see each other."""

from standfast.cluster.state import ClusterState
from standfast.fencing.requested_fencing import find_fence_request
from standfast.ids import NodeId
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def explain_quorum_loss_by_drill(state: ClusterState, victim: NodeId) -> Reason:
    """Return why the cluster cannot spare a member for a drill, with the remedy; NO_REASON if it can."""
    doomed = [
        member.nodeid
        for member in state.members
        if find_fence_request(state.fence.cuts, member.nodeid, member.incarnation, state.now_ms)
        and member.nodeid != victim
    ]
    survivors = [member.nodeid for member in state.members if member.nodeid not in (victim, *doomed)]
    if would_be_quorate(state.config, state.ballot, survivors):
        return NO_REASON
    name = state.name_of(victim)
    if doomed:
        return ReasonCode.DRILL_AWAITS_FENCING(node=name, name=state.name_of(doomed[0]))
    if absent := [node.name for node in state.config.nodes if state.member(node.nodeid) is None]:
        return ReasonCode.DRILL_NEEDS_NODE(node=name, name=absent[0])
    return ReasonCode.DRILL_BREAKS_QUORUM(node=name)
