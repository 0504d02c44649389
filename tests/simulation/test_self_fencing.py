"""fence_disk and watchdog leases in virtual time."""

import pytest

from standfast.cluster.fencing.fence_lease import LeaseNegotiator
from standfast.cluster.state import FenceIntentRequest
from standfast.conf.fencing.self_fencing import find_plan
from standfast.devtools.simulation.faults.fault import ChangeFenceDisks
from standfast.devtools.simulation.faults.fault_effects import inject_fault
from standfast.devtools.simulation.run import ScenarioFamily, run_seed, simulate_until_settled
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World
from standfast.wire.reasons import NO_REASON


def advance(world: World, seconds: int) -> None:
    assert world.time.advance(world.time.now_ms + seconds * 1000, 1_000_000)


def test_no_seed_breaks_a_rule() -> None:
    results = [run_seed(seed, ScenarioFamily.WATCHDOG) for seed in range(1, 16)]
    assert {r.seed: r.violations for r in results if r.violations} == {}
    for cause in ("message", "watchdog", "daemon restart"):
        assert any(r.counts.get(f"self-fencing: {cause}") for r in results)


def test_operators_fencing_ends_the_lease_of_a_healthy_member() -> None:
    with World(Scenario(seed=1, nodes=3, fence_disks=())) as world:
        assert simulate_until_settled(world) == []
        one, _, three = world.machines.values()
        request = FenceIntentRequest(
            id="drill",
            asked_by=1,
            asker=one.daemon.incarnation,
            victim=3,
            incarnation=three.daemon.incarnation,
            because=NO_REASON,
        )
        world.send_operator_request(one, request)
        advance(world, find_plan(one.disk, 3).wait_s)
        assert [m.name for m in world.machines.values() if m.boots > 1 or not m.powered] == ["node3"]


@pytest.mark.parametrize(("after_s", "version"), [(5, 1), (40, 2)])
def test_settings_change_only_once_a_lost_node_is_fenced(after_s: int, version: int) -> None:
    with World(Scenario(seed=1, nodes=3, fence_disks=(0,))) as world:
        assert simulate_until_settled(world) == []
        world.power_off(world.machines[3])
        advance(world, after_s)
        inject_fault(world, ChangeFenceDisks(1, ()))
        advance(world, 10)
        assert world.machines[1].disk.config_version == version


def test_slow_log_is_not_flooded_and_a_late_grant_counts() -> None:
    with World(Scenario(seed=1, nodes=3, fence_disks=())) as world:
        assert simulate_until_settled(world) == []
        one, two = (world.machines[n].daemon.participant for n in (1, 2))
    leases = LeaseNegotiator()
    first = leases.request_lease(one, 1000)
    assert leases.request_lease(one, 9000) is None  # the first has not been delivered
    assert leases.handle_entry(one, 1, first) is None
    sent = []
    for second in range(10, 25):
        if request := leases.request_lease(one, second * 1000):
            leases.handle_entry(one, 1, request)
            sent.append(second)
    assert (sent, leases.build_order(one).lease.peers_ms) == ([10, 12, 16, 20, 24], 0)
    leases.handle_entry(one, 2, LeaseNegotiator().handle_entry(two, 1, first))
    assert leases.build_order(one).lease.peers_ms == 1000
