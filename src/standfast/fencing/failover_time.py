"""How long the timers of a configuration delay a failover."""

from collections.abc import Iterator

from standfast.conf.corosync.timers import compute_stall_tolerance_ms, compute_view_delay
from standfast.conf.fencing.self_fencing import estimate_wait_ms, find_plan
from standfast.conf.model import Cluster


def compute_failover_delay_ms(cluster: Cluster) -> int:
    """Return the longest time from a node's failure to a membership without it. Fencing and the start follow."""
    delay = compute_view_delay(cluster)
    return delay.ms + delay.unsure_ms


def describe_failover_time(old: Cluster, new: Cluster) -> Iterator[str]:
    """Yield the lines of a plan that sets, changes or removes `stall_tolerance`."""
    if old.messaging.totem.stall_tolerance_ms == new.messaging.totem.stall_tolerance_ms:
        return
    tolerance_ms = compute_stall_tolerance_ms(new)
    before_s, after_s = (compute_failover_delay_ms(cluster) / 1000 for cluster in (old, new))
    yield (
        f"failover begins {after_s:.1f} s after a node fails (currently {before_s:.1f} s); "
        f"a stall of up to {tolerance_ms / 1000:.1f} s causes none"
    )
    plans = [plan for node in new.nodes if (plan := find_plan(new, node.nodeid))]
    if not plans:
        return
    wait_ms = max(estimate_wait_ms(new, node.nodeid) for node in new.nodes if find_plan(new, node.nodeid))
    yield f"a service that waits for watchdog fencing starts about {round(wait_ms / 1000)} s later"
    if (watchdog_ms := min(plan.watchdog_ms for plan in plans)) <= tolerance_ms:
        yield (
            f"a watchdog still resets a node that stalls for {watchdog_ms // 1000} s; to raise its timeout, run: "
            "standfast fence device set DEVICE watchdog_timeout=SECONDS"
        )
