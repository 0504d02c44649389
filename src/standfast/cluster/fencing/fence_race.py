"""Decides the fence race of a two-node cluster: whether a node fences its unreachable peer, and how long it waits first.

Invariant: one broken link powers off one node, and the other keeps its power for as long as the link stays broken.

Why it holds:

1. Both nodes derive the priority from the last state that they shared. The second waits longer than the first one's
   device takes to cut the power, so it is off before it has sent a command.
   Only one of them may have learned of a start or stop. A node whose priority depends on one that is in progress
   therefore waits longer than any other node, and by its node ID.
   Nodes that start apart share neither a state nor a starting time, so they take turns by their wall clocks.
2. A node that has just started does not fence a peer that shows signs of serving.
3. Such a peer can also be silent, if the broken link is the only path to it. The loser has therefore stored, before it
   lost power, that a race was open (fence_race_history.py). A node that cannot store that assumes it.

See docs/dev/decisions/fence-races.md for the alternatives and the costs.
"""

from standfast.cluster.fencing.fence_deferral import defer_after_start
from standfast.cluster.fencing.fence_race_history import (
    FenceRaceHistories,
    has_just_started,
)
from standfast.cluster.fencing.method_drills import find_slowest_cut_ms
from standfast.cluster.state import ClusterState
from standfast.conf.build import PAIR_JOIN_S
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.fencing.race import has_delay
from standfast.fencing.domain import Victim
from standfast.fencing.two_node_race import (
    PEER_IS_OFF,
    Connectivity,
    RaceAction,
    RaceDecision,
    Turn,
    describe_isolation,
)
from standfast.ids import NodeId
from standfast.wire.reasons import DAEMON_HUNG, ReasonCode

HEAD_START_MS = 10_000  # BMCs take up to 8 s from the command to the cut
DRILL_MARGIN_MS = 2_000  # added to a device's measured time, since the nodes do not notice a loss at once
OLDER_PEER_WAIT_MS = 3_000  # how long the previous release waits when it goes second


def decide_fence_race(
    state: ClusterState, me: NodeId, victim: Victim, memory: FenceRaceHistories, seen: Connectivity
) -> RaceDecision:
    """Decide whether this node fences its peer now, after a head start, or not at all."""
    if seen.other_is_off:
        return PEER_IS_OFF
    if isolation := describe_isolation(seen):
        return RaceDecision(RaceAction.STAND_BACK, isolation)
    may_serve = seen.other_may_serve or memory.may_have_lost
    if may_serve and has_just_started(memory, state, me, victim) and _has_device(state, victim.nodeid):
        return defer_after_start(state, victim, has_answered=seen.other_may_serve)
    if victim.incarnation is not None and victim.reason not in (ReasonCode.UNRESPONSIVE(), DAEMON_HUNG):
        return RaceDecision(RaceAction.FENCE, "has no race, because its peer was expelled or has no daemon")
    if has_delay(state.config.nodes):
        return RaceDecision(RaceAction.FENCE, "leaves the race to the configured delay")
    wait_ms = compute_head_start_ms(state)
    if memory.is_peer_older:  # it would not wait long enough for this node
        return RaceDecision(
            RaceAction.FENCE, "gives its older peer a head start", wait_ms + OLDER_PEER_WAIT_MS
        )
    rank = int(me > victim.nodeid)
    is_first = rank == 0 if memory.now.preferred is None else memory.now.preferred
    if victim.incarnation is None:
        turn = Turn(3 * wait_ms, rank * 3 * wait_ms // 2)
        # The head start decides between machines that boot together, even if their clocks are wrong.
        wait_ms += 1000 * min(PAIR_JOIN_S, state.config.fence_daemon.post_join_delay_s or 0)
        return RaceDecision(RaceAction.FENCE, "waits for its turn", 0 if is_first else wait_ms, turn=turn)
    if memory.is_priority_changing:
        return RaceDecision(RaceAction.FENCE, "cannot tell which node is preferred", (2 + rank) * wait_ms)
    if is_first:
        return RaceDecision(RaceAction.FENCE, "fences first")
    return RaceDecision(RaceAction.FENCE, "gives its peer a head start", wait_ms)


def compute_head_start_ms(state: ClusterState) -> int:
    """Return how long the second node waits for the first, unless a fence device reports that one as off."""
    drilled_ms = max(find_slowest_cut_ms(state, node.nodeid) for node in state.config.nodes)
    return max(HEAD_START_MS, drilled_ms + DRILL_MARGIN_MS)


def _has_device(state: ClusterState, nodeid: NodeId) -> bool:
    """Return False if only an operator can fence a node. An attempt then switches nothing, and asks the operator."""
    node = state.node(nodeid)
    methods = () if node is None else node.methods
    return any(agent_name(step.agent) not in MANUAL for method in methods for step in method.steps)
