"""Decides the fence race of a two-node cluster: whether a node fences its unreachable peer, and how long it waits first.

Invariant: one broken link powers off one node, and the other keeps its power for as long as the link stays broken.

Why it holds:

1. Both nodes derive the priority from the last state that they shared. The second waits longer than the first one's
   device takes to cut the power, so it is off before it has sent a command.
   A node that cannot rely on that waits for its turn, which is never the peer's: it is late, or has started alone, or
   its priority depends on a start or stop in progress, of which only one node may have learned.
2. A node that has just started does not fence a peer that shows signs of serving.
3. Such a peer can also be silent, if the broken link is the only path to it. The loser has therefore stored, before it
   lost power, that a race was open (fence_race_history.py). A node that cannot store that assumes it.

See docs/dev/decisions/fence-races.md for the alternatives and the costs.
"""

from functools import partial

from standfast.cluster.fencing.fence_deferral import defer_after_start
from standfast.cluster.fencing.fence_race_history import (
    FenceRaceHistories,
    has_just_started,
)
from standfast.cluster.fencing.method_drills import find_slowest_cut_ms
from standfast.cluster.state import ClusterState
from standfast.conf.build import PAIR_JOIN_S
from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.fencing.race import compute_node_delay_ms, has_delay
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
from standfast.wire.control.fencing import Proof
from standfast.wire.reasons import DAEMON_HUNG, ReasonCode

HEAD_START_MS = 10_000  # BMCs take up to 8 s from the command to the cut
DRILL_MARGIN_MS = 2_000  # added to a device's measured time
CALLS_UNTIL_OFF = 3  # our status query, the agent's own, and its command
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
    wait_ms = compute_head_start_ms(state)
    delays_ms = {node.nodeid: compute_node_delay_ms(node) for node in state.config.nodes}
    shortest_ms, longest_ms = min(delays_ms.values()), max(delays_ms.values())
    create_turn = partial(_create_turn, wait_ms, max(wait_ms + shortest_ms, longest_ms))
    has_lower_id = me < victim.nodeid
    if has_delay(state.config.nodes):
        is_protected = delays_ms[me] > delays_ms[victim.nodeid]
        turn = create_turn(is_first=is_protected, is_required=victim.incarnation is None)
        return RaceDecision(
            RaceAction.FENCE,
            "leaves the race to the configured delay",
            turn=turn if any(delays_ms.values()) else None,
        )
    if memory.is_peer_older:  # it would not wait long enough for this node
        return RaceDecision(
            RaceAction.FENCE, "gives its older peer a head start", wait_ms + OLDER_PEER_WAIT_MS
        )
    is_first = has_lower_id if memory.now.preferred is None else memory.now.preferred
    turn = create_turn(is_first=has_lower_id, is_required=True)
    if victim.incarnation is None:
        # The head start decides between machines that boot together, even if their clocks are wrong.
        wait_ms += 1000 * min(PAIR_JOIN_S, state.config.fence_daemon.post_join_delay_s or 0)
        return RaceDecision(RaceAction.FENCE, "waits for its turn", 0 if is_first else wait_ms, turn=turn)
    if memory.is_priority_changing:
        return RaceDecision(RaceAction.FENCE, "cannot tell which node is preferred", turn=turn)
    turn = create_turn(is_first=is_first, is_required=False)
    if is_first:
        return RaceDecision(RaceAction.FENCE, "fences first", turn=turn)
    return RaceDecision(RaceAction.FENCE, "gives its peer a head start", wait_ms, turn=turn)


def compute_head_start_ms(state: ClusterState) -> int:
    """Return how long the second node waits for the first, unless a fence device reports that one as off.

    If a link fails in one direction only, the node that still hears its peer notices the loss one token timeout later.
    """
    drilled_ms = [find_slowest_cut_ms(state, node.nodeid) for node in state.config.nodes]
    lag_ms = 0 if all(drilled_ms) else _estimate_lag_ms(state)
    return max(HEAD_START_MS + lag_ms, max(drilled_ms) + state.config.token_ms + DRILL_MARGIN_MS)


def _estimate_lag_ms(state: ClusterState) -> int:
    """Return how much later one node's command reaches its device than the other's, in whole seconds of the checks."""
    first_methods = {(node.nodeid, method.name) for node in state.config.nodes for method in node.methods[:1]}
    times_ms = [
        sum(
            p.ms
            for p in report.paths
            if (p.victim, p.method) in first_methods and p.proof is not Proof.FAILED
        )
        for report in state.fence.reports
    ]
    known_ms = [ms for ms in times_ms if ms] or [0]
    return CALLS_UNTIL_OFF * (max(known_ms) - min(known_ms)) // 1000 * 1000


def _create_turn(head_start_ms: int, punctual_ms: int, *, is_first: bool, is_required: bool) -> Turn:
    """Return a node's turns. They alternate with the peer's, and begin when a fencing at `punctual_ms` has ended."""
    gap_ms = 3 * head_start_ms // 2
    return Turn(punctual_ms + gap_ms * (1 if is_first else 2), 2 * gap_ms, is_required)


def _has_device(state: ClusterState, nodeid: NodeId) -> bool:
    """Return False if only an operator can fence a node. An attempt then switches nothing, and asks the operator."""
    node = state.node(nodeid)
    methods = () if node is None else node.methods
    return any(agent_name(step.agent) not in MANUAL for method in methods for step in method.steps)
