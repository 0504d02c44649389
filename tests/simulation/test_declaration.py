"""Data that an operator has declared are promoted, although every other copy has a longer log."""

from functools import cache

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.replica_status import list_replica_statuses
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.replicas.requests import apply_replica_request
from standfast.cluster.store.stored_decisions import should_store_request
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.chronicle import ReplicaPromoted
from standfast.devtools.simulation.faults.fault import Ask, Crash, EraseDisk, PowerCut
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.services.state.record import Flag
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction
from standfast.wire.operations import Operation
from standfast.wire.reasons import NO_REASON, ReasonCode

NAME = "service:s0"
DISABLE_MS, DECLARE_MS, ENABLE_MS = 30_000, 36_000, 38_000
LATE = 40_000


def build_world(nodes, *schedule):
    """With this seed, node 1 has the initial data. Node 2 disables the clone, and enables it before and after the faults."""
    requests = ((DISABLE_MS, Operation.DISABLE), (ENABLE_MS, Operation.ENABLE), (85_000, Operation.ENABLE))
    schedule += tuple((ms, Ask(2, operation, 0, None, permanent=True)) for ms, operation in requests)
    return World(
        Scenario(
            seed=1,
            nodes=nodes,
            two_node=nodes == 2,
            post_join_delay_s=1,
            boot_ms=(5_000, 5_000),
            replication=Replication(policy=ReplicationPolicy.DEGRADE),
            schedule=tuple(Scheduled(ms, fault) for ms, fault in sorted(schedule, key=lambda one: one[0])),
            faults_end_ms=90_000,
        )
    )


def get_state(world):
    return world.machines[2].daemon.participant.session.state


CASES = {
    "all nodes are present": (3, []),
    "the last primary is absent": (3, [(20_000, Crash(1, LATE))]),
    "the absent node and one other boot first": (
        3,
        [(20_000, Crash(1, 19_000)), (ENABLE_MS + 20, PowerCut((50, LATE, 50)))],
    ),
    "a witness loses its record": (
        3,
        [(45_000, PowerCut((50, 10_000, 50))), (45_001, EraseDisk(3, 50, data=False, records=True))],
    ),
    "the absent one of two boots alone": (
        2,
        [(20_000, Crash(1, 19_000)), (ENABLE_MS + 20, PowerCut((50, LATE)))],
    ),
}


@pytest.mark.parametrize(("nodes", "schedule"), CASES.values(), ids=CASES)
def test_declared_data_are_promoted_and_replace_all_other_copies(nodes, schedule):
    world = build_world(nodes, *schedule)

    def restore():
        world.agents.database.restore(world.machines[2], 3, get_state(world).replicas[NAME].record.term)

    world.time.call_at(DECLARE_MS, restore)
    assert run_world(world).violations == ()
    first = next(
        one for one in world.chronicle if isinstance(one, ReplicaPromoted) and one.at_ms > DECLARE_MS
    )
    replicas = get_state(world).replicas[NAME]
    assert (first.nodeid, replicas.record.superseded) == (2, ("simulated",))
    assert {fact.report.identity for fact in replicas.reports.values()} == {replicas.record.identity}
    assert not world.counts["replicas: force requested"]


@cache
def sample_states(nodes, *schedule):
    """Return the states before and after the clone is disabled."""
    world, states = build_world(nodes, *schedule), []
    for at_ms in (DISABLE_MS - 1, DECLARE_MS):
        world.time.call_at(at_ms, lambda: states.append(get_state(world)))
    run_world(world)
    return states


def declare(state, **changes):
    change = ChangeReplica(
        action=ReplicaAction.DECLARE,
        service=NAME,
        node="node2",
        data_id="new",
        identity="simulated/new",
        term=state.replicas[NAME].record.term,
    )
    request = ReplicaRequest(id="declare", asked_by=2, change=replace(change, **changes))
    return apply_replica_request(replace(state, requests=(request,)), request)


@pytest.mark.parametrize(
    ("changes", "refusal"),
    [
        ({}, NO_REASON),
        ({"term": 7}, ReasonCode.REPLICA_TERM_CHANGED()),
        ({"identity": "simulated"}, ReasonCode.REPLICA_UNUSABLE(node="node2")),
        ({"data_id": ""}, ReasonCode.REPLICA_UNUSABLE(node="node2")),
        ({"node": "node9"}, ReasonCode.REPLICA_UNUSABLE(node="node9")),
    ],
)
def test_declaration_needs_the_current_term_and_a_new_identity(changes, refusal):
    before = sample_states(2)[1]
    after = declare(before, **changes)
    assert (after.outcomes[-1].text, after.replicas == before.replicas) == (refusal, bool(refusal))


@pytest.mark.parametrize("action", ReplicaAction)
def test_answer_waits_for_the_disks_only_if_the_record_has_changed(action):
    change = ChangeReplica(action=action, service=NAME, node="node2", data_id="new")
    request = ReplicaRequest(id="declare", asked_by=2, change=change)
    refused, accepted = (declare(state).outcomes[-1] for state in sample_states(2))
    assert not should_store_request(request, refused)
    assert should_store_request(request, accepted) is (action is not ReplicaAction.RESEED)


@pytest.mark.parametrize("flags", [0, int(Flag.FROZEN)])
def test_status_names_a_reseed_that_waits_for_an_unfreeze(flags):
    state = sample_states(2)[0]
    (standby,) = (copy for copy in list_replica_statuses(state)[0].copies if not copy.is_primary)
    name = f"copy:s0@{standby.node}"
    services = tuple(
        replace(record, flags=flags) if record.name == name else record for record in state.services
    )
    change = ChangeReplica(
        action=ReplicaAction.RESEED, service=NAME, node=standby.node, data_id=standby.report.data_id
    )
    request = ReplicaRequest(id="reseed", asked_by=2, change=change)
    state = apply_replica_request(replace(state, services=services, requests=(request,)), request)
    assert (f"standfast service unfreeze '{name}'" in list_replica_statuses(state)[0].text) == bool(flags)


def test_declaration_is_refused_while_a_primary_runs():
    assert declare(sample_states(2)[0]).outcomes[-1].text == ReasonCode.REPLICA_NOT_STOPPED(service=NAME)


def test_identity_is_never_declared_twice():
    state = declare(declare(sample_states(2)[1]), identity="simulated/newer")
    assert declare(state).outcomes[-1].text == ReasonCode.REPLICA_UNUSABLE(node="node2")


def test_declaration_is_refused_while_the_last_primary_of_two_could_boot_alone():
    state = sample_states(2, (DISABLE_MS + 3_000, Crash(1, LATE)))[1]
    assert declare(state).outcomes[-1].text == ReasonCode.REPLICA_MAY_RETURN(nodes="node1")
