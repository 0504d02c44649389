"""The lock table's queue order, and the lock state machine on a cluster in virtual time."""

from collections.abc import Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.cluster.locks import manager
from standfast.cluster.locks.facts import BLOCK_TOKENS, TokensRequested, apply_lock_fact
from standfast.cluster.locks.table import Claim, LockMessage, LockTable
from standfast.cluster.participant_effects import Send
from standfast.cluster.state import ClusterState, TokenBlock
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World


@given(st.lists(st.booleans() | st.integers(0, 9)))
def test_holders_are_the_compatible_head_of_the_queue(operations: list[bool | int]) -> None:
    """A boolean requests a shared or exclusive lock, and an integer releases the claim at that position."""
    table, queue = LockTable(), []
    for number, operation in enumerate(operations, 1):
        if isinstance(operation, bool):
            queue.append(Claim(nodeid=number % 3, id=str(number), name="a", shared=operation))
            table.apply(number % 3, LockMessage(view_id=1, added=(queue[-1],)))
        elif queue:
            claim = queue.pop(operation % len(queue))
            table.apply(claim.nodeid, LockMessage(view_id=1, removed=(claim,)))
        for claim in table.list_grantable("a"):
            table.record_grant(replace(claim, token=number))
        expected = {c.id for n, c in enumerate(queue) if n == 0 or all(o.shared for o in queue[: n + 1])}
        assert {claim.id for claim in table if claim.token} == expected
    assert queue or not (table.locks or table.changed)


@pytest.fixture
def world() -> Iterator[World]:
    with World(Scenario(seed=1, nodes=3, locks=True, post_join_delay_s=60)) as made:
        made.locks._draw_ms = lambda _bounds: 10**9  # holders never release by themselves
        for machine in made.machines.values():
            made.power_on(machine)
        wait(made, 40_000)
        yield made


def wait(world: World, ms: int = 3_000) -> None:
    assert world.time.advance(world.time.now_ms + ms, 100_000)


def get_state(world: World) -> ClusterState:
    return world.machines[1].daemon.participant.session.state


def acquire(world: World, nodeid: int, claim_id: str, name: str = "a") -> Claim | None:
    machine = world.machines[nodeid]
    machine.daemon.locks.acquire(Claim(nodeid=nodeid, id=claim_id, name=name))
    world.locks.advance(machine)
    wait(world)
    return machine.lock_holders.get(claim_id)


def test_waiters_keep_their_order_when_the_master_is_lost(world: World) -> None:
    for number, nodeid in enumerate((1, 3, 2, 3, 2)):
        acquire(world, nodeid, str(number))
    world.power_off(world.machines[1])
    wait(world, 60_000)
    assert [claim.id for claim in world.machines[2].daemon.locks.table.list_queue("a")] == list("1234")
    assert list(world.machines[3].lock_holders) == ["1"]


def test_flood_leaves_one_message_in_flight_and_the_replicated_state_unchanged(world: World) -> None:
    acquire(world, 2, "first")
    state, daemon, effects = get_state(world), world.machines[2].daemon, []
    assert acquire(world, 2, "second", "b")
    assert get_state(world) is state
    for number in range(1_000):
        daemon.locks.acquire(Claim(nodeid=2, id=str(number), name="c"))
        effects += daemon.locks.advance(daemon.participant, 0)
        daemon.locks.release(str(number))
    assert [type(effect) for effect in effects] == [Send]
    assert daemon.locks.acquire(Claim(nodeid=2, id="more", name="c")).code == "lock-limit"


def test_exhausted_block_of_tokens_is_replaced_by_a_stored_one(world: World) -> None:
    first = acquire(world, 2, "first").token
    world.machines[1].daemon.locks._last_token += BLOCK_TOKENS - 2
    assert (
        acquire(world, 2, "second", "b").token // BLOCK_TOKENS
        == get_state(world).tokens.number
        > first // BLOCK_TOKENS
    )


def test_stored_block_keeps_tokens_rising_if_the_clock_is_set_back(world: World) -> None:
    first = acquire(world, 2, "first").token
    cold = replace(get_state(world), tokens=TokenBlock(), wall_s=0)
    assert apply_lock_fact(cold, TokensRequested(cold.begun_view, 0), 1).tokens.number * BLOCK_TOKENS > first


def test_member_uses_locks_only_until_it_has_been_idle(world: World) -> None:
    acquire(world, 2, "first")
    assert [member.nodeid for member in get_state(world).members if member.uses_locks] == [2]
    world.locks._release(world.machines[2], "first")
    wait(world, manager.IDLE_MS)
    world.locks.advance(world.machines[2])
    wait(world)
    assert not any(member.uses_locks for member in get_state(world).members)


def test_holder_that_survived_a_fencing_is_revoked(world: World) -> None:
    machine, claim = world.machines[3], acquire(world, 3, "stale")
    world.kill_daemon(machine)
    while not any(fencing.how == "agent" for fencing in get_state(world).fence.history):
        wait(world, 1)
    machine.lock_holders[claim.id] = claim  # as after storage fencing
    wait(world, 60_000)
    assert world.counts["locks: revoked"] == 1
