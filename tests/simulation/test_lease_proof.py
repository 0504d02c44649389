"""A wait counts as a fencing only if the victim cannot renew its lease, and really resets."""

from collections.abc import Iterator

import pytest
from msgspec import UNSET
from msgspec.structs import replace
from tests.simulation.test_self_fencing import advance

from standfast.cluster.fencing.fence_lease import can_avoid_reset, explain_unsafe_wait, must_stay_armed
from standfast.cluster.maintenance.lease_suspension import (
    choose_lease_suspension,
    may_disarm,
    may_join_unarmed,
)
from standfast.cluster.replication.feature_level import find_required_feature_level
from standfast.cluster.state import FenceIntentRequest, LeaveRequest
from standfast.cluster.store.departure_marks import has_departure_mark
from standfast.devtools.simulation.chronicle import FenceEnded, PowerOff, ServiceStateChanged
from standfast.devtools.simulation.faults.fault import Ask, Maintain
from standfast.devtools.simulation.faults.fault_effects import inject_fault
from standfast.devtools.simulation.run import simulate_until_settled
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World
from standfast.wire.operations import Operation
from standfast.wire.reasons import NO_REASON

FOREVER_MS = 10**9


@pytest.fixture
def world() -> Iterator[World]:
    """Three nodes with leases. The only service runs on node 1."""
    with World(Scenario(seed=1, nodes=3, services=1, fence_disks=())) as made:
        assert simulate_until_settled(made) == []
        assert list_busy_nodes(made) == [1]
        yield made


def list_busy_nodes(world: World) -> list[int]:
    return [machine.nodeid for machine in world.machines.values() if machine.powered and machine.resources]


def get_state(world: World, nodeid: int):
    return world.machines[nodeid].daemon.participant.session.state


def leave_with_remove(world: World, nodeid: int) -> None:
    machine = world.machines[nodeid]
    world.send_operator_request(machine, LeaveRequest(id=f"leave {nodeid}", asked_by=nodeid, remove=True))
    advance(world, 20)
    assert machine.daemon is None
    world.power_off(machine)


def boot_apart_from_node_3(world: World, cut_ms: int) -> None:
    world.cut_links([(1, 3), (2, 3)], cut_ms)
    world.power_on(world.machines[1])
    world.power_on(world.machines[2])


def test_nodes_that_left_with_remove_fence_nobody_until_they_have_rejoined(world: World) -> None:
    leave_with_remove(world, 1)
    leave_with_remove(world, 2)
    boot_apart_from_node_3(world, 200_000)
    advance(world, 190)
    assert list_busy_nodes(world) == [3]
    assert "node1 and node2 left with --remove" in explain_unsafe_wait(get_state(world, 1), 3)

    advance(world, 200)
    assert not any(has_departure_mark(get_state(world, 3), nodeid) for nodeid in (1, 2))
    world.power_off(world.machines[3])
    advance(world, 70)
    assert list_busy_nodes(world) in ([1], [2])


def test_one_departed_vote_spoils_the_majority_of_an_unmarked_node(world: World) -> None:
    world.power_off(world.machines[1])
    advance(world, 70)
    leave_with_remove(world, 2)
    boot_apart_from_node_3(world, FOREVER_MS)
    advance(world, 190)
    assert list_busy_nodes(world) == [3]


def test_nodes_that_stay_after_a_remove_still_fence() -> None:
    with World(Scenario(seed=1, nodes=5, services=1, fence_disks=())) as world:
        assert simulate_until_settled(world) == []
        leave_with_remove(world, 4)
        leave_with_remove(world, 5)
        world.power_off(world.machines[3])
        advance(world, 80)
        last = [step for step in world.chronicle if isinstance(step, FenceEnded)][-1]
        assert (last.victim, last.ok) == (3, True)


@pytest.mark.parametrize(
    ("suspension", "resets"),
    [(None, 0), (Ask(1, Operation.FREEZE, 0, None), 1)],
    ids=["managed", "freeze"],
)
def test_idle_node_without_a_lease_resets_if_a_service_may_have_been_started_by_hand(
    world: World, suspension, resets: int
) -> None:
    if suspension is not None:
        inject_fault(world, suspension)
    advance(world, 10)
    world.cut_links([(1, 3), (2, 3)], FOREVER_MS)
    advance(world, 45)
    assert world.counts["self-fencing: watchdog"] == resets


def test_restarted_daemon_learns_of_a_freeze_from_its_store(world: World) -> None:
    inject_fault(world, Ask(1, Operation.FREEZE, 0, None))
    advance(world, 10)
    world.cut_links([(1, 3), (2, 3)], FOREVER_MS)
    world.kill_daemon(world.machines[3])
    world.start_daemon(world.machines[3])
    advance(world, 5)
    assert get_state(world, 3) is None
    assert not can_avoid_reset(world.machines[3].daemon.participant, is_busy=False)


def list_armed_nodes(world: World) -> list[int]:
    return [
        n
        for n, machine in world.machines.items()
        if machine.daemon and machine.daemon.participant.own_work.armed_plans
    ]


def enter_maintenance(world: World) -> None:
    inject_fault(world, Maintain(1, is_on=True))
    advance(world, 5)


def test_outage_of_the_switch_in_maintenance_mode_interrupts_nothing(world: World) -> None:
    enter_maintenance(world)
    assert list_armed_nodes(world) == []
    assert "has disarmed the watchdog of node3" in explain_unsafe_wait(get_state(world, 1), 3)
    before = len(world.chronicle)
    for _ in range(2):
        world.cut_links([(1, 2), (1, 3), (2, 3)], 90_000)
        advance(world, 45)
        world.kill_daemon(world.machines[1])
        world.start_daemon(world.machines[1])
        advance(world, 50)
    inject_fault(world, Maintain(1, is_on=False))
    advance(world, 10)
    assert not [step for step in world.chronicle[before:] if isinstance(step, PowerOff | ServiceStateChanged)]
    assert (get_state(world, 2).maintenance, list_armed_nodes(world)) == (None, [1, 2, 3])


def test_mode_does_not_end_without_a_node_that_is_disarmed(world: World) -> None:
    enter_maintenance(world)
    world.cut_links([(1, 2), (1, 3)], FOREVER_MS)
    advance(world, 20)
    inject_fault(world, Maintain(2, is_on=False))
    advance(world, 90)
    state = get_state(world, 2)
    assert "standfast fence confirm node1" in str(state.outcomes[-1].text)
    assert "standfast fence confirm node1" in explain_unsafe_wait(state, 1)
    assert list_busy_nodes(world) == [1]


def test_owner_that_is_cut_off_while_the_mode_ends_is_reset_or_awaited() -> None:
    """The cut comes at several moments from the request until after its answer."""
    outcomes = set()
    for delay_ms in (0, 150, 300, 600, 1_500):
        with World(Scenario(seed=1, nodes=3, services=1, fence_disks=())) as world:
            assert simulate_until_settled(world) == []
            enter_maintenance(world)
            inject_fault(world, Maintain(2, is_on=False))
            world.time.advance(world.time.now_ms + delay_ms, 1_000_000)
            world.cut_links([(1, 2), (1, 3)], FOREVER_MS)
            advance(world, 55)
            has_ended = get_state(world, 2).maintenance is None
            assert list_busy_nodes(world) in (([2], [3]) if has_ended else ([1], [])), delay_ms
            outcomes.add(has_ended)
    assert outcomes == {False, True}


def test_node_that_may_start_alone_keeps_the_leases_armed_until_it_knows_of_the_mode() -> None:
    with World(Scenario(seed=1, nodes=3, services=1, silent_votes=1, fence_disks=())) as world:
        assert simulate_until_settled(world) == []
        enter_maintenance(world)
        state = get_state(world, 1)
    assert may_disarm(state)
    assert not may_disarm(replace(state, store_index=0))
    without_node_3 = replace(state, members=state.members[:2])
    assert (may_disarm(without_node_3), may_join_unarmed(without_node_3)) == (False, False)


def test_leases_stay_armed_beside_the_previous_release(world: World) -> None:
    state = get_state(world, 1)
    assert choose_lease_suspension(replace(state, protocol=7)) is UNSET
    enter_maintenance(world)
    state = get_state(world, 1)
    assert find_required_feature_level(state).level == 8
    assert not may_disarm(replace(state, protocol=7))


def test_daemon_that_drops_out_in_maintenance_mode_leaves_an_armed_watchdog_armed() -> None:
    with World(Scenario(seed=1, nodes=3, services=1, fence_disks=(0,))) as world:
        assert simulate_until_settled(world) == []
        assert not must_stay_armed(world.machines[3].daemon.participant, is_leaving=False)
        enter_maintenance(world)
        assert must_stay_armed(world.machines[3].daemon.participant, is_leaving=False)
        assert not must_stay_armed(world.machines[3].daemon.participant, is_leaving=True)
        assert explain_unsafe_wait(get_state(world, 1), 3) == ""
        world.cut_links([(1, 3), (2, 3)], FOREVER_MS)
        advance(world, 20)
        assert "standfast fence confirm node3" in explain_unsafe_wait(get_state(world, 1), 3)


def test_second_drill_is_refused_while_the_quorum_needs_its_node(world: World) -> None:
    requester = world.machines[1]
    for victim in (2, 3):
        request = FenceIntentRequest(
            id=f"drill {victim}",
            asked_by=1,
            asker=requester.daemon.incarnation,
            victim=victim,
            incarnation=world.machines[victim].daemon.incarnation,
            because=NO_REASON,
            drill=True,
        )
        world.send_operator_request(requester, request)
    advance(world, 2)
    state = get_state(world, 1)
    assert [cut.nodeid for cut in state.fence.cuts] == [2]
    assert "node2 is being fenced" in str(state.outcomes[-1].text)
