"""The delays that give a victim time to rejoin before it is fenced.

Mostly part of `apply`.
"""

from collections.abc import Callable

from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.conf.build import PAIR_JOIN_S
from standfast.conf.model import Cluster, FenceDaemon
from standfast.fencing.domain import Victim, compute_fence_delay_end_ms


def compute_startup_grace_s(victim: Victim, config: Cluster) -> int:
    """Return how long the first fencing attempt waits for a victim that never joined but whose host responds, or 0."""
    if victim.incarnation is not None or victim.attempts > 1:
        return 0
    return max(0, PAIR_JOIN_S - (config.fence_daemon.post_join_delay_s or 0))


def extend_fence_delays(state: ClusterState, now_ms: int) -> ClusterState:
    """Extend the running fencing delays to post_join_delay from now: one victim has rejoined, and others may follow."""
    until_ms = compute_fence_delay_end_ms(state.config.fence_daemon.post_join_delay_s, now_ms)
    if until_ms is None:
        return state  # an unlimited startup delay is not meant for nodes that failed later

    def extend_deadline(victim: Victim) -> int:
        return max(until_ms, victim.hold_until_ms or 0)

    return _set_fence_deadlines(
        state, lambda v: v.hold_until_ms is not None and v.hold_until_ms > now_ms, extend_deadline
    )


def apply_new_fence_delays(state: ClusterState, old: FenceDaemon) -> ClusterState:
    """Adjust the running fencing delays to a new configuration, preserving any extensions."""

    def adjust_deadline(victim: Victim) -> int | None:
        joining = victim.incarnation is None  # it was never seen
        new = state.config.fence_daemon
        was_s = old.post_join_delay_s if joining else old.post_fail_delay_s
        now_s = new.post_join_delay_s if joining else new.post_fail_delay_s
        if now_s is None or was_s is None or victim.hold_until_ms is None:
            return compute_fence_delay_end_ms(now_s, victim.since_ms)
        return victim.hold_until_ms + (now_s - was_s) * 1000

    return _set_fence_deadlines(
        state, lambda v: v.hold_until_ms is None or v.hold_until_ms > state.now_ms, adjust_deadline
    )


def _set_fence_deadlines(
    state: ClusterState, is_spared: Callable[[Victim], bool], until_ms: Callable[[Victim], int | None]
) -> ClusterState:
    """Set a new end of the delay for each victim that matches `is_spared` and has had no fencing attempt yet."""
    victims = tuple(
        replace(v, hold_until_ms=until_ms(v))
        if v.attempt is None and not v.attempts and not v.pause_ms and is_spared(v)
        else v
        for v in state.fence.victims
    )
    return replace(state, fence=replace(state.fence, victims=victims))
