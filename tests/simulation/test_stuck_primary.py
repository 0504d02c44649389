"""A primary with requires="quorum" that cannot be stopped is replaced like a lost one, and only such a primary."""

import pytest
from msgspec.structs import replace
from tests.simulation.test_durable_detach import (
    CLONE,
    FAULT_MS,
    LATE,
    build_world,
    list_promoted_nodes,
    run_and_sample,
)

from standfast.cluster.apply import enqueue_operator_request
from standfast.cluster.config.waiver_withdrawal import describe_unfenced_holder
from standfast.cluster.entry import Request
from standfast.cluster.explanation.service_reason import explain_failed_request
from standfast.cluster.explanation.victim_text import describe_unstopped_services
from standfast.cluster.replicas.primary_followers import may_take_claimed_address
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.devtools.simulation.chronicle import ReplicaPromoted
from standfast.devtools.simulation.faults.fault import Crash, HangPrimaryDisk, KillDaemon
from standfast.devtools.simulation.world import World
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction

FOLLOWER = "service:s1"
HUNG_MS = 25_000


def build_variant(*schedule, **settings):
    return World(replace(build_world(*schedule).scenario, **settings))


def list_started_owners(state):
    records = map(state.service, ("primary:s0", FOLLOWER))
    return [record.owner if record.state == "started" else None for record in records]


@pytest.mark.parametrize(("stop_hangs", "limit_ms"), [(False, 4_000), (True, 9_000)], ids=["fails", "hangs"])
def test_primary_and_follower_fail_over_and_the_copy_returns_as_a_standby(stop_hangs, limit_ms):
    world = build_world((0, HangPrimaryDisk(HUNG_MS, stop_hangs=stop_hangs, affects_followers=True)))
    state = run_and_sample(world, HUNG_MS - 1_000)
    first, second = (step for step in world.chronicle if isinstance(step, ReplicaPromoted))
    assert first.nodeid == 1 != second.nodeid
    assert second.at_ms - FAULT_MS < limit_ms
    assert list_started_owners(state) == [second.nodeid, second.nodeid]
    assert world.machines[2].daemon.participant.session.state.member(1).stuck_stops == ()

    assert may_take_claimed_address(state, FOLLOWER)
    assert FOLLOWER in describe_unstopped_services(state, 1).problem
    services = tuple(replace(service, requires_fencing=True) for service in state.config.rm.services)
    fenced = replace(state.config, rm=replace(state.config.rm, services=services))
    assert "wait until it has stopped on node1" in str(describe_unfenced_holder(state, fenced))


def test_failed_request_does_not_advise_stopping_the_successor_while_the_stop_of_the_copy_is_pending():
    state = run_and_sample(build_world((0, HangPrimaryDisk(HUNG_MS, stop_hangs=True))), 10_000)
    assert list_started_owners(state)[0] in (2, 3)
    answer = explain_failed_request(
        CLONE, "repeat the stop with: standfast service disable primary:s0", state
    )
    assert answer.startswith("the database cannot be stopped on node1, but a failover does not wait")
    assert answer.endswith("standfast service cleanup s0")


def test_follower_that_requires_fencing_stays_behind_and_does_not_hold_the_primary():
    world = build_variant((0, HangPrimaryDisk(HUNG_MS, affects_followers=True)), quorum_services=1)
    state = run_and_sample(world, HUNG_MS - 1_000)
    assert list_started_owners(state) == [list_promoted_nodes(world)[1], None]
    assert not may_take_claimed_address(state, FOLLOWER)


def test_primary_that_requires_fencing_is_awaited():
    world = build_variant((0, HangPrimaryDisk(HUNG_MS)), quorum_services=0)
    state = run_and_sample(world, HUNG_MS - 1_000)
    assert (state.service("primary:s0").may_run_on, state.member(1).stuck_stops) == ((1,), ())


def test_stuck_node_does_not_block_the_next_failover_after_a_restart_of_its_daemon():
    schedule = (0, HangPrimaryDisk(LATE)), (8_000, KillDaemon(2, 500)), (20_000, Crash(1, 15_000))
    world = build_variant(*schedule, nodes=5)  # of which node 2 is the first primary
    state = run_and_sample(world, 34_000, nodeid=3)
    assert list_promoted_nodes(world)[:2] == [2, 1]
    assert list_started_owners(state) == 2 * [list_promoted_nodes(world)[2]]


def test_primary_without_a_synchronous_standby_is_awaited_and_cannot_be_overridden():
    world = build_world((0, HangPrimaryDisk(HUNG_MS)), nosync=("node2", "node3"))
    state = run_and_sample(world, HUNG_MS - 1_000)
    assert list_promoted_nodes(world) == [1, 1]
    data_id = state.replicas[CLONE].reports["node2"].report.data_id
    change = ChangeReplica(action=ReplicaAction.FORCE, service=CLONE, node="node2", data_id=data_id)
    request = ReplicaRequest(id="force", asked_by=2, change=change)
    state = enqueue_operator_request(state, Request(view_id=state.begun_view, request=request))
    assert "node1 may still acknowledge writes" in str(state.outcomes[-1].text)


def test_follower_takes_a_claimed_address_only_while_a_node_is_lost():
    world = build_world((0, KillDaemon(1, HUNG_MS)))
    assert may_take_claimed_address(run_and_sample(world, HUNG_MS - 1_000), FOLLOWER)
    assert not may_take_claimed_address(world.machines[2].daemon.participant.session.state, FOLLOWER)
