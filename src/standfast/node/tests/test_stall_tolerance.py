"""`stall_tolerance` in a running cluster: the plan, watchdog leases and earlier releases."""

import pytest

from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.load import load
from standfast.fencing.failover_time import compute_failover_delay_ms, describe_failover_time
from standfast.fencing.keepalive_rule import PlanState, WatcherState, is_reset_imminent, needs_lease


def read(tolerance):
    fence = '<fence><method name="1"><device name="w"/></method></fence>'
    nodes = "".join(f'<clusternode name="n{n}" nodeid="{n}">{fence}</clusternode>' for n in (1, 2, 3))
    totem = f'<totem stall_tolerance="{tolerance}"/>' if tolerance else ""
    text = (
        f'<cluster name="c" config_version="1">{totem}<clusternodes>{nodes}</clusternodes>'
        '<fencedevices><fencedevice name="w" agent="fence_watchdog" lease="1"/></fencedevices></cluster>'
    )
    return load("f", text.encode())


def test_plan_gives_the_failover_time_and_the_limit_of_the_watchdog():
    default, short, long = (read(tolerance).cluster for tolerance in ("", "3s", "30s"))
    detection, fencing = describe_failover_time(default, short)
    assert detection.startswith("failover begins 3.2 s after a node fails (currently 6.2 s)")
    assert "watchdog fencing" in fencing
    assert "a watchdog still resets" in list(describe_failover_time(default, long))[-1]
    assert not list(describe_failover_time(short, short))


@pytest.mark.parametrize("tolerance", ["2s", "120s"])
def test_lease_of_the_survivors_outlasts_the_detection(tolerance):
    cluster = read(tolerance).cluster
    plan = find_plan(cluster, 1)
    state = WatcherState(plans=(PlanState(plan=plan),))
    renewal_ms = next(ms for ms in range(0, plan.lease_ms, 100) if needs_lease(state, ms))
    assert plan.lease_ms - renewal_ms > compute_failover_delay_ms(cluster) + 9000


@pytest.mark.parametrize(("watchdog_ms", "spare_ms"), [(4000, 0), (5000, 0), (8000, 3000), (20_000, 10_000)])
def test_idle_node_waits_for_a_late_lease_while_its_watchdog_allows(watchdog_ms, spare_ms):
    known = PlanState(plan=find_plan(read("").cluster, 1), armed_ms=1)
    due_ms = known.plan.lease_ms + spare_ms
    states = (
        WatcherState(plans=(known,), watchdog_ms=watchdog_ms, checked_ms=ms) for ms in (due_ms - 1, due_ms)
    )
    assert list(map(is_reset_imminent, states)) == [False, True]
