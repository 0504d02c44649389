"""fence_disk and watchdog leases in virtual time."""

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from standfast.cluster.fencing.fence_lease import LeaseNegotiator
from standfast.cluster.state import FenceIntentRequest
from standfast.conf.fencing.self_fencing import compute_full_wait_s, find_plan
from standfast.devtools.simulation.chronicle import FenceEnded
from standfast.devtools.simulation.faults.fault import ChangeFenceDisks, LeaveOrderly
from standfast.devtools.simulation.faults.fault_effects import inject_fault
from standfast.devtools.simulation.run import ScenarioFamily, run_seed, simulate_until_settled
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World
from standfast.node.control.status_line import format_status_line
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
    assert leases.handle_entry(one, 1, first, 9000) is None
    sent = []
    for second in range(10, 25):
        if request := leases.request_lease(one, second * 1000):
            leases.handle_entry(one, 1, request, second * 1000)
            sent.append(second)
    assert (sent, leases.build_order(one).lease.peers_ms) == ([10, 12, 16, 20, 24], 0)
    leases.handle_entry(one, 2, LeaseNegotiator().handle_entry(two, 1, first, 25_000), 25_000)
    assert leases.build_order(one).lease.peers_ms == 1000


def test_wait_counts_from_the_last_lease_request() -> None:
    with World(Scenario(seed=1, nodes=3, fence_disks=())) as world:
        assert simulate_until_settled(world) == []
        advance(world, 10)
        plan, lost_ms = find_plan(world.machines[3].disk, 3), world.time.now_ms
        world.power_off(world.machines[3])
        advance(world, 60)
        (ended,) = (step for step in world.chronicle if isinstance(step, FenceEnded) and step.at_ms > lost_ms)
    assert plan.reset_ms - plan.lease_ms // 4 <= ended.at_ms - lost_ms <= plan.reset_ms + 1100


@pytest.fixture(scope="module")
def loss() -> tuple:
    """The last request of node 3, and the other two nodes while they fence it."""
    with World(Scenario(seed=1, nodes=3, fence_disks=())) as world:
        assert simulate_until_settled(world) == []
        request = LeaseNegotiator().request_lease(world.machines[3].daemon.participant, 1)
        world.power_off(world.machines[3])
        advance(world, 15)
        one, two = (world.machines[n].daemon.participant for n in (1, 2))
    return request, one, two


@pytest.mark.parametrize(
    ("request_changes", "report_changes", "age_s"),
    [
        pytest.param({}, {}, 8, id="both saw the same request"),
        pytest.param({}, {"ages_ms": ((3, 2000),)}, 2, id="the peer granted a later one"),
        pytest.param({}, {"ages_ms": ((3, 20_000),)}, 8, id="this node granted a later one"),
        pytest.param({}, {"ages_ms": ()}, None, id="the peer has restarted, or runs an earlier release"),
        pytest.param({}, {"view_id": -1}, None, id="the peer may have granted one since"),
        pytest.param({"plans": ()}, {}, None, id="the victim runs an earlier release"),
        pytest.param({"incarnation": "earlier"}, {}, None, id="the victim may have been downgraded since"),
    ],
)
def test_wait_is_shortened_only_on_the_reports_of_a_majority(
    loss: tuple, request_changes: dict, report_changes: dict, age_s: int | None
) -> None:
    request, one, two = loss
    own, peer, config = LeaseNegotiator(), LeaseNegotiator(), one.session.config
    own.handle_entry(one, 3, replace(request, **request_changes), 100_000)
    peer.handle_entry(two, 3, request, 500_000)
    own.handle_entry(one, 2, replace(peer.request_lease(two, 508_000), **report_changes), 108_000)
    full_s = compute_full_wait_s(config, 3)
    left_s = full_s - own.compute_credit_s(one, 3, 107_000, 122_000)
    assert left_s == (full_s - 15 if age_s is None else find_plan(config, 3).wait_s - 14 - age_s)


def leave(world: World, nodeid: int) -> None:
    inject_fault(world, LeaveOrderly(nodeid, away_ms=10**9))


def list_daemons(world: World) -> list[int]:
    return [machine.nodeid for machine in world.machines.values() if machine.daemon is not None]


@pytest.fixture
def slow_owner() -> Iterator[World]:
    """Three nodes with leases. The only service runs on node 1, and needs minutes to stop."""
    with World(Scenario(seed=1, nodes=3, services=1, fence_disks=())) as world:
        assert simulate_until_settled(world) == []
        assert world.machines[1].resources
        world.machines[1].stop_ms = 100_000
        yield world


def test_spare_vote_leaves_at_once_and_the_last_one_after_the_stop(slow_owner: World) -> None:
    leave(slow_owner, 3)
    advance(slow_owner, 3)
    assert list_daemons(slow_owner) == [1, 2]
    leave(slow_owner, 2)
    advance(slow_owner, 90)
    assert format_status_line(slow_owner.machines[2].daemon.participant) == (
        "leaving the cluster once the services on node1 have stopped"
    )
    (record,) = slow_owner.machines[1].daemon.participant.session.state.services
    assert str(record.because) == "the nodes that its node needs for quorum are leaving"
    advance(slow_owner, 250)
    owner = slow_owner.machines[1]
    assert (slow_owner.machines[2].daemon, owner.resources, owner.boots) == (None, {}, 1)


def test_stop_that_never_ends_delays_a_departure_for_15_minutes(slow_owner: World) -> None:
    slow_owner.machines[1].stop_ms = 10**9
    for nodeid in (1, 2, 3):
        leave(slow_owner, nodeid)
    advance(slow_owner, 890)
    assert len(list_daemons(slow_owner)) > 1
    advance(slow_owner, 20)
    assert list_daemons(slow_owner) == [1]
