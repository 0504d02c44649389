"""No edit, rename or expired force lets a cluster with fencing promote a copy that lacks acknowledged writes."""

from functools import cache

import pytest
from msgspec.structs import replace

from standfast.cluster.config.update_policy import propose_config_step
from standfast.cluster.proposal import RejectConfig
from standfast.cluster.state import ConfigRequest, HaltRequest
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.chronicle import ReplicaPromoted
from standfast.devtools.simulation.faults.fault import (
    AbandonRequests,
    Ask,
    AskOverride,
    Crash,
    DiskFull,
    EraseDisk,
    KillDaemon,
    PowerCut,
)
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.wire.operations import Code, Operation

CLONE, RENAMED = "service:s0", "service:other"
LOST_MS, ACTION_MS, RETURN_MS = 20_000, 40_000, 55_000
LOSS = LOST_MS, Crash(1, RETURN_MS - LOST_MS)
# Node 2 misses the last writes of the primary on node 1, and node 3 is in nosync.
WRITES_ALONE = LOST_MS - 8_000, Crash(2, 9_000)


def build_world(*schedule, nosync=("node3",)):
    """With this seed, node 1 is the first primary. An operator confirms each fencing, so that the node stays off."""
    schedule += ((ACTION_MS - 5_000, AskOverride(3)),)
    scenario = Scenario(
        seed=1,
        nodes=3,
        boot_ms=(1_000, 1_000),
        has_fence_device=False,
        replication=Replication(policy=ReplicationPolicy.DEGRADE, nosync=nosync),
        schedule=tuple(Scheduled(at_ms, fault) for at_ms, fault in schedule),
        faults_end_ms=RETURN_MS + 10_000,
    )
    return World(scenario)


def run_and_sample(world, at_ms=RETURN_MS - 1_000):
    """Run a world to its end, and return the state of node 3 at this time."""
    states = []
    world.time.call_at(at_ms, lambda: states.append(world.machines[3].daemon.participant.session.state))
    assert run_world(world).violations == ()
    return states[0]


def list_promoted_nodes(world):
    return [step.nodeid for step in world.chronicle if isinstance(step, ReplicaPromoted)]


def schedule_edit(world, edit, at_ms=ACTION_MS):
    machine = world.machines[3]
    world.time.call_at(
        at_ms, lambda: world.send_operator_request(machine, world.operators.config_request(machine, edit))
    )


def schedule_force(world, at_ms=ACTION_MS):
    world.time.call_at(at_ms, lambda: world.agents.database.force_promotion(world.machines[2]))


def remove_node_1(config):
    return replace(config, config_version=config.config_version + 1, nodes=config.nodes[1:])


def rename_database(config):
    (service,) = config.rm.services
    attributes = tuple(
        (key, "other" if key == "name" else value) for key, value in service.element.attributes
    )
    service = replace(service, name=RENAMED, element=replace(service.element, attributes=attributes))
    return replace(
        config, config_version=config.config_version + 1, rm=replace(config.rm, services=(service,))
    )


def find_objection(state, request_type, cluster):
    request = request_type(id="edit", asked_by=3, document="edited", cluster=cluster)
    (proposal,) = propose_config_step(state, request, state.now_ms)
    return str(proposal.because) if isinstance(proposal, RejectConfig) else ""


@cache
def sample_awaited_primary():
    return run_and_sample(build_world(WRITES_ALONE, LOSS))


@pytest.mark.parametrize("request_type", [ConfigRequest, HaltRequest])
def test_only_copy_with_every_write_is_not_removed(request_type):
    state = sample_awaited_primary()
    assert "on node1 may have the newest data" in find_objection(
        state, request_type, remove_node_1(state.config)
    )


def test_outdated_copy_can_be_removed_while_the_primary_is_awaited():
    state = sample_awaited_primary()
    cluster = replace(remove_node_1(state.config), nodes=state.config.nodes[::2])
    assert "newest data" not in find_objection(state, ConfigRequest, cluster)


def test_force_succeeds_with_its_promotion_and_permits_the_removal():
    world = build_world(WRITES_ALONE, LOSS)
    schedule_force(world)
    state = run_and_sample(world)
    record = state.replicas[CLONE].record
    assert (state.outcomes[-1].code, record.promotions[-1].is_forced) == (Code.SUCCESS, True)
    assert not record.is_provisional
    assert list_promoted_nodes(world) == [1, 2]
    assert find_objection(state, ConfigRequest, remove_node_1(state.config)) == ""


@pytest.mark.parametrize(
    "faults",
    [
        [(ACTION_MS + 15, Crash(2, 3_000))],
        [
            (ACTION_MS - 2_000, Ask(3, Operation.FREEZE, 0, None)),
            (ACTION_MS + 2_000, AbandonRequests(2)),
            (ACTION_MS + 4_000, Ask(3, Operation.UNFREEZE, 0, None)),
        ],
        [(ACTION_MS - 1_000, DiskFull(3, 5_000))],
    ],
    ids=["its node fails", "its command is interrupted", "its record cannot be stored"],
)
def test_force_that_was_not_carried_out_does_not_act_later(faults):
    world = build_world(WRITES_ALONE, LOSS, *faults)
    schedule_force(world)
    state = run_and_sample(world)
    assert state.replicas[CLONE].record.is_provisional
    assert "on node1 may have the newest data" in find_objection(
        state, ConfigRequest, remove_node_1(state.config)
    )
    assert list_promoted_nodes(world) == [1, 1]


def test_renamed_database_keeps_its_record_and_needs_no_absent_standby():
    world = build_world((LOST_MS, Crash(2, RETURN_MS - LOST_MS)), nosync=())
    schedule_edit(world, rename_database)
    state = run_and_sample(world)
    assert list(state.replicas) == [RENAMED]
    assert [promotion.term for promotion in state.replicas[RENAMED].record.promotions] == [1, 2]
    assert state.service("primary:other").state == "started"


def test_renamed_database_still_waits_for_its_only_current_copy():
    world = build_world(WRITES_ALONE, LOSS)
    schedule_edit(world, rename_database)
    state = run_and_sample(world)
    assert "waiting for the data of node1" in str(state.replicas[RENAMED].obstacle)
    assert list_promoted_nodes(world) == [1, 1]


def test_renamed_record_survives_a_cold_start_without_a_standby():
    world = build_world((LOST_MS + 10_000, PowerCut((500, 25_000, 500))), nosync=())
    schedule_edit(world, rename_database, LOST_MS)
    assert run_and_sample(world).service("primary:other").state == "started"


def test_renamed_database_is_not_promoted_beside_its_unfenced_primary():
    world = build_world((LOST_MS, KillDaemon(1, 12_000)), nosync=())
    schedule_edit(world, rename_database, LOST_MS + 4_000)
    state = run_and_sample(world, LOST_MS + 11_000)
    assert list(state.replicas) == [RENAMED]
    assert state.service("primary:other").owner is None


def test_record_follows_a_rename_that_a_full_stop_installs():
    world = build_world((LOST_MS + 10_000, PowerCut((500, 25_000, 500))), nosync=())
    machine = world.machines[3]
    cluster = rename_database(machine.disk)

    def stop_cluster():
        world.operators.config_request(machine, rename_database)  # only tells the rules of the rename
        request = replace(world.operators.stop_request(machine), cluster=cluster, document="renamed")
        world.send_operator_request(machine, request)

    def install_files():
        for stopped in world.machines.values():
            stopped.disk = cluster

    world.time.call_at(LOST_MS, stop_cluster)
    world.time.call_at(LOST_MS + 10_100, install_files)
    state = run_and_sample(world)
    assert [promotion.term for promotion in state.replicas[RENAMED].record.promotions] == [1, 2]


def test_replaced_machine_does_not_let_an_unverified_record_promote_an_outdated_copy():
    world = build_world(
        WRITES_ALONE,
        (LOST_MS, EraseDisk(1, 6_000, data=True, records=True)),
        (LOST_MS + 5_000, EraseDisk(3, 1_000, data=False, records=True)),
        (LOST_MS + 5_000, Crash(2, 1_000)),
    )
    replicas = run_and_sample(world, LOST_MS + 10_000).replicas[CLONE]
    assert not replicas.is_verified
    assert "waiting for the data of node1" in str(replicas.obstacle)
