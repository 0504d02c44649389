"""How long victims are spared, since they may come back by themselves.

Pure; mostly part of `apply`.
"""

from collections.abc import Callable

from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.conf.build import PAIR_JOIN_S
from standfast.conf.model import Cluster, FenceDaemon
from standfast.fencing.domain import Victim, hold_until_ms


def time_to_start_s(victim: Victim, config: Cluster) -> int:
    """Return how long the first attempt waits for a victim that was never seen, while its machine answers; else 0."""
    if victim.incarnation is not None or victim.attempts > 1:
        return 0
    return max(0, PAIR_JOIN_S - (config.fence_daemon.post_join_delay_s or 0))


def others_may_follow(state: ClusterState, now_ms: int) -> ClusterState:
    """A victim has come back: those that are still spared may be on their way, too, and get the time for it anew."""
    until_ms = hold_until_ms(state.config.fence_daemon.post_join_delay_s, now_ms)
    if until_ms is None:
        return state  # who waits for ever at the start does not mean to wait so for a node that was lost

    def longer(victim: Victim) -> int:
        return max(until_ms, victim.hold_until_ms or 0)

    return _with_holds(state, lambda v: v.hold_until_ms is not None and v.hold_until_ms > now_ms, longer)


def by_new_delays(state: ClusterState, old: FenceDaemon) -> ClusterState:
    """Other delays were configured: they count for the victims that are still spared, and what was added since stays."""

    def anew(victim: Victim) -> int | None:
        joining = victim.incarnation is None  # it was never seen
        new = state.config.fence_daemon
        was_s = old.post_join_delay_s if joining else old.post_fail_delay_s
        now_s = new.post_join_delay_s if joining else new.post_fail_delay_s
        if now_s is None or was_s is None or victim.hold_until_ms is None:
            return hold_until_ms(now_s, victim.since_ms)
        return victim.hold_until_ms + (now_s - was_s) * 1000

    return _with_holds(state, lambda v: v.hold_until_ms is None or v.hold_until_ms > state.now_ms, anew)


def _with_holds(
    state: ClusterState, is_spared: Callable[[Victim], bool], until_ms: Callable[[Victim], int | None]
) -> ClusterState:
    """Spare those victims for which nothing was tried yet until another time."""
    victims = tuple(
        replace(v, hold_until_ms=until_ms(v))
        if v.attempt is None and not v.attempts and not v.pause_ms and is_spared(v)
        else v
        for v in state.fence.victims
    )
    return replace(state, fence=replace(state.fence, victims=victims))
