"""Keeps a node that could serve nothing from fencing a node that may be serving.

This check precedes the fence race, and also applies with a quorum device. See docs/operate/fencing.md.
"""

from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.rollout.rollout_drain import find_node_drained_by_rollout
from standfast.cluster.state import ClusterState
from standfast.conf.instances import is_copy
from standfast.fencing.domain import Victim
from standfast.fencing.two_node_race import RaceAction, RaceDecision, RaceHistory
from standfast.ids import NodeId
from standfast.wire.health import Remedy, RemedyOperation
from standfast.wire.reasons import EXPULSIONS


def find_fence_deferral(
    state: ClusterState, me: NodeId, nodeid: NodeId, history: RaceHistory, *, is_off: bool
) -> RaceDecision | None:
    """Return why this node does not fence victim `nodeid` on its own, or None if it may.

    `history` is this node's current race history. `is_off` means that the victim's fence device reports it as off.
    A deferral is always safe, because the victim's services stay blocked. It is decided again at each attempt.
    """
    victim = state.fence.victim(nodeid)
    if victim is None or len(state.members) > 1:
        return None
    if history.is_stopping and state.halt is None:
        return _defer("went down during a full stop", RemedyOperation.START_CLUSTER)
    if is_off or len(state.config.nodes) != 2 or _is_fencing_needed(state, me, victim):
        return None
    return _explain_inability_to_serve(state, me)


def find_reported_deferral(state: ClusterState, victim: Victim) -> RaceDecision | None:
    """Return the deferral that ended the last attempt on a victim, if it still applies.

    Only the attempt knows the node's history and the victim's power status, so its result selects among the candidates.
    """
    for member in state.members[:1]:
        names = state.name_of(member.nodeid), state.name_of(victim.nodeid)
        for history in (RaceHistory(), RaceHistory(is_stopping=True)):
            deferral = find_fence_deferral(state, member.nodeid, victim.nodeid, history, is_off=False)
            if deferral is not None and deferral.describe_deferral(*names) == victim.last_failure:
                return deferral
    return None


def would_defer_fencing(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if this member of a two-node cluster would not fence a peer that runs services."""
    return _explain_inability_to_serve(state, nodeid) is not None


def _is_fencing_needed(state: ClusterState, me: NodeId, victim: Victim) -> bool:
    """Return True if the fencing has a purpose other than a failover.

    That is a full stop or an expulsion to which both nodes agreed, or the recovery of locks from a node without services.
    """
    if (state.halt is not None and state.halt.begun) or victim.reason.code in EXPULSIONS:
        return True
    member = state.member(me)
    has_locks = member is not None and bool(member.uses_dlm or member.uses_locks)
    return has_locks and not any(
        victim.incarnation is None or r.owner == victim.nodeid for r in state.services
    )


def _explain_inability_to_serve(state: ClusterState, me: NodeId) -> RaceDecision | None:
    """Return a deferral if this node would run no managed service after the fencing."""
    name = state.name_of(me)
    if me in list_active_marks(state):
        return _defer("is in maintenance", RemedyOperation.END_NODE_MAINTENANCE, name)
    # The standby of a rollout ends by itself when a service has no other node.
    if any(one.nodeid == me for one in state.drained) and find_node_drained_by_rollout(state) != me:
        return _defer("is in standby", RemedyOperation.UNSTANDBY, name)
    if state.locked and not any(r.owner == me and not is_copy(r.name) for r in state.services):
        return _defer("can start nothing while services are locked", RemedyOperation.UNLOCK)
    return None


def _defer(because: str, operation: RemedyOperation, *nodes: str) -> RaceDecision:
    return RaceDecision(RaceAction.STAND_BACK, because, remedy=Remedy(operation.value, nodes))
