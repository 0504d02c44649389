"""Copies that are never synchronous or never read from. Every run also checks that no stale copy is promoted."""

import pytest
from msgspec.structs import replace
from tests.support.tiers import mark_long_after

from standfast.cluster.explanation.replica_status import list_replica_statuses
from standfast.cluster.replicas.catch_up import measure_backlog
from standfast.cluster.replicas.orders import build_assignment
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.faults.fault import Ask, Crash, UpdateFile
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.scenarios.replication import draw_replication_scenario
from standfast.devtools.simulation.world import World
from standfast.wire.operations import Operation
from standfast.wire.replica_stalls import list_lagging_secondaries

CLONE = "service:s0"


def observe(*faults, nodes=3, observer=2, policy=ReplicationPolicy.DEGRADE, **purposes):
    """Return the state and the clone's status 9 s after the faults. node1 is the first primary."""
    scenario = Scenario(
        seed=1,
        nodes=nodes,
        replication=Replication(policy=policy, **purposes),
        reader=True,
        boot_ms=(10_000, 10_000),
        schedule=tuple(Scheduled(30_000, fault) for fault in faults),
        faults_end_ms=40_000,
    )
    world, states = World(scenario), []
    world.time.call_at(
        39_000, lambda: states.append(world.machines[observer].daemon.participant.session.state)
    )
    assert run_world(world).violations == ()
    return states[0], list_replica_statuses(states[0])[0]


@pytest.mark.parametrize(("nosync", "noread"), [(2, 3), (3, 2)])
def test_nosync_copy_is_healthy_and_serves_the_reads_but_is_no_switchover_target(nosync, noread):
    move = Ask(1, Operation.RELOCATE, 0, nosync)
    state, status = observe(move, nosync=(f"node{nosync}",), noread=(f"node{noread}",))
    assert (status.primary, status.term, status.failover) == ("node1", 1, "safe")
    assert build_assignment(state, CLONE, 1).order.wait_for == (f"node{noread}",)
    assert build_assignment(state, CLONE, noread).order.refuses_reads
    assert state.service("service:s1").owner == nosync
    own = build_assignment(state, CLONE, nosync)
    assert (own.is_urgent, own.order.is_dropped, list_lagging_secondaries(status)) == (False, False, [])
    assert measure_backlog(state.replicas[CLONE], own.order, status.copies[nosync - 1].report) is None


@pytest.mark.parametrize(("nosync", "other"), [("node2", "node3"), ("node3", "node2")])
def test_failover_promotes_the_synchronous_copy(nosync, other):
    status = observe(Crash(1, 60_000), nosync=(nosync,))[1]
    assert (status.primary, status.failover) == (other, "unavailable")


def test_nosync_copies_alone_are_not_promoted():
    status = observe(
        Crash(1, 60_000), Crash(2, 60_000), nodes=5, observer=3, nosync=("node3", "node4", "node5")
    )[1]
    assert (status.primary, status.text.startswith("waiting for the data")) == (None, True)


def test_strict_writes_block_rather_than_wait_for_a_nosync_copy():
    assert observe(Crash(3, 60_000), policy=ReplicationPolicy.STRICT, nosync=("node2",))[1].blocks_writes


def test_restart_of_all_copies_does_not_wait_for_ever():
    state, status = observe(Ask(1, Operation.RESTART, 0, None), nosync=("node2",))
    assert (state.requests, status.primary, status.failover) == ((), "node3", "safe")


@pytest.mark.parametrize(
    "seed", mark_long_after(2, [n for n in range(60) if draw_replication_scenario(n).nodes > 2])
)
def test_rules_hold_under_random_faults(seed):
    scenario = draw_replication_scenario(seed)
    settings = replace(scenario.replication, sync_standbys=1, nosync=(f"node{1 + seed % 3}",))
    # These updates would raise sync_standbys beyond what a configuration with nosync may have.
    schedule = tuple(one for one in scenario.schedule if not isinstance(one.fault, UpdateFile))
    assert run_world(World(replace(scenario, replication=settings, schedule=schedule))).violations == ()
