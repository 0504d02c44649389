"""A database with requires="quorum" fails over without a fence device, and only if its primary can commit no more."""

import shutil
from functools import cache

import pytest
from msgspec.structs import replace

from standfast.cluster.apply import enqueue_operator_request
from standfast.cluster.entry import Request
from standfast.cluster.explanation.replica_status import list_replica_statuses
from standfast.cluster.explanation.takeover_forecast import forecast_takeovers
from standfast.cluster.forecast.failure_forecast import forecast_node_failure
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.replicas.availability import list_irreplaceable_nodes
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.deposed_primaries import list_unfenced_primaries, may_be_deposed
from standfast.cluster.replicas.electorates import is_record_durable
from standfast.cluster.replicas.replica_set import ReplicaRequest, ReplicaSet
from standfast.cluster.replicas.replica_state import _list_compared_nodes, update_replica_sets
from standfast.cluster.replicas.requests import _find_refusal
from standfast.cluster.replicas.stored_record import (
    RESERVATION_PENDING,
    is_reservation_pending,
    put_replica_set,
    store_record,
)
from standfast.cluster.state import ConfigRequest
from standfast.cluster.store.durable_store import (
    OFFSET,
    REPLICATION,
    RecordVersion,
    StoredRecord,
    get_record,
    merge_stores,
    select_kind,
)
from standfast.cluster.store.store_replication import is_store_durable
from standfast.conf.instances import make_copy_name
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.chronicle import ReplicaPromoted
from standfast.devtools.simulation.faults.fault import (
    Ask,
    AskOverride,
    AskVotes,
    Crash,
    Cut,
    DiskFull,
    EraseDisk,
    Freeze,
    KillAllDaemons,
    KillDaemon,
    Maintain,
    PowerCut,
)
from standfast.devtools.simulation.maintenance import stop_by_hand, switch_over_by_hand
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction
from standfast.wire.operations import Operation
from standfast.wire.replica_agent import ReplicaReport, ReplicaState

FAULT_MS = 20_000
LATE = 40_000
CLONE = "service:s0"


def build_world(*schedule, nosync=()):
    """Inject faults at times relative to FAULT_MS. With this seed, node 1 is the first primary."""
    scenario = Scenario(
        seed=1,
        nodes=3,
        boot_ms=(1_000, 1_000),
        replication=Replication(policy=ReplicationPolicy.DEGRADE, nosync=nosync),
        writer=True,
        quorum_services=2,
        has_fence_device=False,
        has_replication_network=True,
        schedule=tuple(Scheduled(FAULT_MS + ms, fault) for ms, fault in schedule),
        faults_end_ms=FAULT_MS + LATE + 10_000,
    )
    return World(scenario)


def run_and_sample(world, ms=LATE - 1_000, nodeid=2):
    """Run a world to its end, and return the state that a node had this long after FAULT_MS."""
    states = []
    world.time.call_at(
        FAULT_MS + ms, lambda: states.append(world.machines[nodeid].daemon.participant.session.state)
    )
    assert run_world(world).violations == ()
    return states[0]


def list_promoted_nodes(world):
    return [step.nodeid for step in world.chronicle if isinstance(step, ReplicaPromoted)]


@pytest.mark.parametrize("nosync", [(), ("node3",)], ids=["two standbys", "one standby"])
@pytest.mark.parametrize(
    "fault",
    [Crash(1, LATE), Cut((1,), LATE), Freeze(1, LATE), KillDaemon(1, LATE), PowerCut((LATE, 50, 50))],
    ids=lambda fault: type(fault).__name__,
)
def test_primary_and_follower_fail_over_once_and_the_lost_node_rejoins(fault, nosync):
    world = build_world((0, fault), nosync=nosync)
    state = run_and_sample(world)
    first, second = list_promoted_nodes(world)
    assert first == 1 != second
    records = map(state.service, ("primary:s0", "service:s1"))
    assert [(record.state, record.owner) for record in records] == 2 * [("started", second)]


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [((), {"primary:s0", "service:s1"}), (((0, Ask(2, Operation.FREEZE, 0, None)),), set())],
    ids=["healthy", "frozen"],
)
def test_follower_has_a_successor_only_if_the_primary_has_one(schedule, expected):
    state = run_and_sample(build_world(*schedule, nosync=("node3",)))
    assert forecast_takeovers(state, 1) == expected


def test_new_cluster_that_finds_both_primaries_keeps_the_successor():
    world = build_world((0, KillDaemon(1, 25_100)), (25_000, KillAllDaemons((100, 100, 100))))
    state = run_and_sample(world)
    assert list_promoted_nodes(world) == [1, state.service("primary:s0").owner]


def test_deposed_primary_does_not_take_the_vacant_role():
    world = build_world((0, KillDaemon(1, 26_000)), (25_000, Crash(2, 20_000)), nosync=("node3",))
    assert run_world(world).violations == ()
    assert list_promoted_nodes(world) == [1, 2, 2]


def test_deposed_primary_is_not_adopted_beside_a_node_that_has_lost_its_store():
    erasure = EraseDisk(3, 500, data=False, records=True)
    world = build_world((0, KillDaemon(1, 30_000)), (27_000, erasure), (27_000, Crash(2, 20_000)))
    assert run_world(world).violations == ()
    assert 1 not in list_promoted_nodes(world)[1:]


def erase_store(world, ms, nodeid):
    def erase():
        world.agents.database.erase(world.machines[nodeid], data=False, records=True)
        world.machines[nodeid].place.decisions.unlink(missing_ok=True)

    world.time.call_at(FAULT_MS + ms, erase)


def test_deposed_primary_is_not_adopted_if_no_member_has_a_record():
    erasure = EraseDisk(3, 500, data=False, records=True)
    world = build_world((0, KillDaemon(1, 30_000)), (27_000, erasure), (27_000, Crash(2, 20_000)))
    erase_store(world, 27_000, 1)
    assert run_world(world).violations == ()


def test_deposed_primary_is_not_adopted_after_the_loss_of_every_store():
    restarts = (27_000, Crash(2, 2_000)), (27_000, Crash(3, 2_000))
    world = build_world((0, KillDaemon(1, 29_000)), *restarts)
    for nodeid in world.machines:
        erase_store(world, 27_100, nodeid)
    (status,) = list_replica_statuses(run_and_sample(world, 34_500))
    assert status.primary is None
    assert "have diverged" in status.text


def erase_state_directory(world, ms, nodeid):
    world.time.call_at(FAULT_MS + ms, lambda: shutil.rmtree(world.machines[nodeid].place.state_dir))


def test_cluster_founded_with_a_reinstalled_node_overtakes_the_epoch_of_its_records():
    restarts = ((ms, Crash(nodeid, 500)) for ms in (6_000, 12_000, 18_000) for nodeid in (1, 2))
    reinstallation = (24_000, EraseDisk(2, 1_000, data=False, records=True))
    world = build_world((0, Crash(3, 25_000)), *restarts, (24_000, Crash(1, 8_000)), reinstallation)
    numbers = []
    erase_state_directory(world, 24_100, 2)
    for ms in (23_900, 31_900):
        world.time.call_at(
            FAULT_MS + ms, lambda: numbers.append(world.machines[2].daemon.participant.session.state.epoch)
        )
    state = run_and_sample(world)
    before, founded = numbers
    assert founded + 1 < before < state.replicas[CLONE].version.epoch


def build_minority(override, *schedule, gap_ms=0):
    """Return a world in which node 1 loses both others, and an operator has made it quorate."""
    losses = (0, Crash(2, LATE)), (gap_ms, Crash(3, LATE))
    return build_world(
        *sorted((*losses, override), key=lambda one: one[0]), (8_000, AskOverride(1)), *schedule
    )


OVERRIDES = pytest.mark.parametrize(
    "override",
    [(6_000, AskVotes(1, "expected", 0, 1, 0)), (-2_000, AskVotes(1, "votes", 5, 1, 0))],
    ids=["expected votes", "own votes"],
)


@OVERRIDES
def test_minority_acknowledges_no_write_that_the_others_would_lose(override):
    world = build_minority(override, (30_000, Crash(1, 19_000)))
    (status,) = list_replica_statuses(run_and_sample(world, 29_000, nodeid=1))
    assert "node2, node3 could form a majority" in status.text
    assert "standfast replica promote --force" in status.text
    assert list_promoted_nodes(world)[-1] in (2, 3)


@OVERRIDES
@pytest.mark.parametrize("gap_ms", [0, 300], ids=["at once", "during a change of the record"])
def test_minority_continues_after_a_forced_promotion(override, gap_ms):
    world = build_minority(override, gap_ms=gap_ms)
    world.time.call_at(FAULT_MS + 20_000, lambda: world.agents.database.force_promotion(world.machines[1]))
    state = run_and_sample(world, nodeid=1)
    assert state.service("primary:s0").state == "started"
    assert (state.replicas[CLONE].is_durable, state.replicas[CLONE].record.wait_count) == (True, 0)


SAME_VOTES = -2_000, AskVotes(2, "votes", 1, 2, 0)  # tells the rules that operators decide on the quorum


def give_node_1_a_majority(world, *, requires_fencing=False):
    def edit(config):
        services = tuple(replace(one, requires_fencing=requires_fencing) for one in config.rm.services)
        config = replace(config, rm=replace(config.rm, services=services))
        nodes = tuple(replace(node, votes=3 if node.nodeid == 1 else 1) for node in config.nodes)
        return replace(config, config_version=config.config_version + 1, nodes=nodes)

    machine = world.machines[1]
    world.send_operator_request(machine, world.operators.config_request(machine, edit))


@pytest.mark.parametrize("requires_fencing", [False, True], ids=["alone", "with requires=fencing"])
def test_votes_that_only_the_primary_has_stored_do_not_let_it_continue_alone(requires_fencing):
    world = build_world(SAME_VOTES)

    def strike_at_the_activation():
        if world.machines[1].daemon.participant.session.state.config.config_version == 1:
            world.time.call_in(1, strike_at_the_activation)
            return
        assert [world.machines[nodeid].disk.config_version for nodeid in (2, 3)] == [1, 1]
        world.cut_links([(1, 2), (1, 3)], LATE)
        for machine in (world.machines[2], world.machines[3]):
            world.power_off(machine)
            world.time.call_in(18_000, lambda machine=machine: world.power_on(machine))

    world.time.call_at(
        FAULT_MS,
        lambda: (
            give_node_1_a_majority(world, requires_fencing=requires_fencing),
            strike_at_the_activation(),
        ),
    )
    (status,) = list_replica_statuses(run_and_sample(world, nodeid=1))
    assert status.primary is None


def test_votes_that_a_majority_has_stored_let_the_primary_continue_alone():
    world = build_world(SAME_VOTES, (5_000, Crash(2, LATE)), (5_000, Crash(3, LATE)))
    world.time.call_at(FAULT_MS, lambda: give_node_1_a_majority(world))
    replicas = run_and_sample(world, nodeid=1).replicas[CLONE]
    assert (replicas.is_durable, replicas.record.wait_count) == (True, 0)
    assert list_promoted_nodes(world) == [1]


def build_manual_switchover(*schedule, nosync=()):
    """Return a world in which an operator promotes node 3 after 2 s."""
    world = build_world(*schedule, nosync=nosync)
    world.time.call_at(FAULT_MS + 2_000, lambda: switch_over_by_hand(world, CLONE, world.machines[3]))
    return world


@pytest.mark.parametrize(
    ("suspend", "resume"),
    [
        (Maintain(2, is_on=True), Maintain(2, is_on=False)),
        (Ask(2, Operation.FREEZE, 0, None), Ask(2, Operation.UNFREEZE, 0, None)),
    ],
    ids=["maintenance", "freeze"],
)
def test_manual_switchover_to_a_lost_node_is_not_overridden(suspend, resume):
    loss = (3_000, KillDaemon(3, LATE))
    world = build_manual_switchover((0, suspend), loss, (30_000, resume), (48_000, resume))
    state = run_and_sample(world)
    assert list_promoted_nodes(world) == [1, 3]
    assert "standfast fence confirm node3" in str(state.outcomes[-1].text)


@pytest.mark.parametrize("lost", [1, 3], ids=["old primary", "new primary"])
def test_manual_switchover_with_a_lost_node_needs_its_fencing(lost):
    on, off = Maintain(2, is_on=True), Maintain(2, is_on=False)
    schedule = (0, on), (3_000, Crash(lost, LATE)), (12_000, off), (15_000, AskOverride(2)), (18_000, off)
    state = run_and_sample(build_manual_switchover(*schedule))
    assert any(f"standfast fence confirm node{lost}" in str(one.text) for one in state.outcomes)
    assert (state.maintenance, state.service("primary:s0").state) == (None, "started")


def test_copy_that_was_promoted_by_hand_keeps_its_writes_although_the_record_omits_it():
    on, off = Maintain(2, is_on=True), Maintain(2, is_on=False)
    losses = (3_000, Crash(2, 8_000)), (10_000, Crash(1, LATE)), (10_000, Crash(3, 1_000))
    world = build_manual_switchover((0, on), *losses, (20_000, off), nosync=("node3",))
    assert run_and_sample(world).service("primary:s0").owner == 3


def test_lost_copy_is_a_conflict_although_the_role_is_disabled():
    """It may have been promoted by hand, and enabling the role would promote a second copy."""
    on, off = Maintain(2, is_on=True), Maintain(2, is_on=False)
    world = build_world((5_000, on), (8_000, KillDaemon(3, 32_000)), (30_000, off), (45_000, off))

    def send(operation):
        machine = world.machines[2]
        request = world.operators.service_request(machine, Ask(2, operation, 0, None), "primary:s0")
        world.send_operator_request(machine, request)

    world.time.call_at(FAULT_MS, lambda: send(Operation.DISABLE))
    world.time.call_at(FAULT_MS + 48_000, lambda: send(Operation.ENABLE))
    state = run_and_sample(world)
    assert state.service("primary:s0").state == "disabled"
    assert state.maintenance is not None
    assert "standfast fence confirm node3" in str(state.outcomes[-1].text)


def test_recorded_primary_that_is_lost_during_maintenance_needs_no_fencing():
    on, off = Maintain(2, is_on=True), Maintain(2, is_on=False)
    world = build_world((0, on), (2_000, Cut((1,), LATE)), (12_000, off))
    assert run_and_sample(world).service("primary:s0").owner in (2, 3)


def test_deposed_primary_that_returns_during_maintenance_must_be_stopped():
    on, off = Maintain(2, is_on=True), Maintain(2, is_on=False)
    world = build_world((0, KillDaemon(1, 30_000)), (27_000, on), (42_000, off), (45_000, off))
    world.time.call_at(FAULT_MS + 44_000, lambda: stop_by_hand(world, make_copy_name(CLONE, "node1")))
    state = run_and_sample(world, 49_000)
    assert "stop that copy" in str(state.outcomes[-2].text)
    assert (state.maintenance, state.service("service:s1").may_run_on) == (None, (2,))
    assert list_promoted_nodes(world) == [1, 2]


def test_primary_without_synchronous_standbys_is_awaited_and_keeps_running():
    world = build_world((0, KillDaemon(1, LATE)), nosync=("node2", "node3"))
    (status,) = list_replica_statuses(run_and_sample(world))
    assert "waiting for the data of node1" in status.text
    assert list_promoted_nodes(world) == [1]


def test_force_is_refused_while_the_lost_primary_may_acknowledge_writes():
    state = run_and_sample(build_world((0, KillDaemon(1, LATE)), nosync=("node2", "node3")))
    data_id = state.replicas[CLONE].reports["node2"].report.data_id
    change = ChangeReplica(action=ReplicaAction.FORCE, service=CLONE, node="node2", data_id=data_id)
    request = ReplicaRequest(id="force", asked_by=2, change=change)
    state = enqueue_operator_request(state, Request(view_id=state.begun_view, request=request))
    assert "standfast fence confirm node1" in str(state.outcomes[-1].text)


def test_force_that_reached_one_disk_does_not_outrank_a_later_term():
    before = (-15_000, Crash(2, 21_000)), (5_000, Crash(1, 18_000)), (16_000, AskOverride(2))
    after = (17_000, DiskFull(3, 4_000)), (20_000, Crash(2, 17_000)), (20_000, Crash(3, 2_000))
    world = build_world(*before, *after, nosync=("node3",))
    world.time.call_at(FAULT_MS + 18_000, lambda: world.agents.database.force_promotion(world.machines[2]))
    assert run_and_sample(world, 49_000).service("primary:s0").owner == 1
    assert list_promoted_nodes(world) == [1, 1]


def test_forecast_expects_a_failover_without_fencing():
    state = run_and_sample(build_world(), 0)
    (failure,) = forecast_node_failure(state, 1, missed_ms=3_000).failures
    assert {fate.service for fate in failure.fates if fate.target} == {"primary:s0", "service:s1"}


def rename_database(config):
    service = config.rm.services[0]
    attributes = tuple(
        (key, "other" if key == "name" else value) for key, value in service.element.attributes
    )
    service = replace(service, name="service:other", element=replace(service.element, attributes=attributes))
    return replace(
        config, config_version=config.config_version + 1, rm=replace(config.rm, services=(service,))
    )


def rename_and_remove_node_1(config):
    return replace(rename_database(config), nodes=config.nodes[1:])


def test_rename_does_not_discard_the_record_together_with_the_awaited_primary():
    world = build_world((0, KillDaemon(1, LATE)), nosync=("node2", "node3"))
    machine = world.machines[2]
    world.time.call_at(
        FAULT_MS + 25_000,
        lambda: world.send_operator_request(
            machine, world.operators.config_request(machine, rename_and_remove_node_1)
        ),
    )
    state = run_and_sample(world)
    assert "on node1 may have the newest data" in str(state.outcomes[-1].text)
    assert state.replicas[CLONE].record.primary.node == "node1"


def test_cold_start_without_the_database_deletes_its_record():
    """The data can change under another name, so the record would be wrong if the name returned."""
    world = build_world((0, PowerCut((500, 500, 500))))

    def edit_files():
        for machine in world.machines.values():
            machine.disk = rename_database(machine.disk)

    world.time.call_at(FAULT_MS + 100, edit_files)
    state = run_and_sample(world)
    assert [one.name for one in select_kind(state.store, REPLICATION) if one.value] == ["service:other"]


def test_running_database_is_renamed_as_its_plan_says():
    world = build_world()
    machine = world.machines[2]
    world.time.call_at(
        FAULT_MS,
        lambda: world.send_operator_request(
            machine, world.operators.config_request(machine, rename_database)
        ),
    )
    assert list(run_and_sample(world).replicas) == ["service:other"]


@pytest.mark.parametrize("has_every_write", [False, True])
def test_plan_of_a_rename_promotes_only_if_a_remaining_copy_has_every_write(has_every_write):
    world = build_world((0, KillDaemon(1, LATE)), nosync=() if has_every_write else ("node2", "node3"))
    state = run_and_sample(world)
    config = rename_database(state.config)
    request = ConfigRequest(id="plan", asked_by=2, document=repr(config), cluster=config)
    started = {action.service for action in forecast_request(state, request, {}, {}).actions}
    assert "copy:other@node2" in started
    assert ("primary:other" in started) == has_every_write


def build_stale_cluster():
    """Return a world in which node 1 has written alone and is lost, and only node 2 has a record, which is older."""
    losses = (0, Crash(2, 21_000)), (20_000, Crash(1, 29_000))
    erasure = 20_000, EraseDisk(3, 1_000, data=False, records=True)
    return build_world(SAME_VOTES, *losses, erasure, nosync=("node3",))


def remove_node_1(config):
    return replace(config, config_version=config.config_version + 1, nodes=config.nodes[1:])


def test_absent_copy_cannot_be_removed_without_a_verified_record():
    world = build_stale_cluster()
    machine = world.machines[2]
    world.time.call_at(
        FAULT_MS + LATE,
        lambda: world.send_operator_request(machine, world.operators.config_request(machine, remove_node_1)),
    )
    state = run_and_sample(world, LATE + 2_000)
    assert "on node1 may have the newest data" in str(state.outcomes[-1].text)


def test_edited_votes_do_not_let_one_store_verify_the_record():
    world = build_stale_cluster()

    def edit_file():
        config = world.machines[2].disk
        nodes = tuple(replace(node, votes=3 if node.nodeid == 2 else 1) for node in config.nodes)
        world.machines[2].disk = replace(config, config_version=config.config_version + 1, nodes=nodes)

    world.time.call_at(FAULT_MS + 19_000, edit_file)
    assert not run_and_sample(world, 48_000).replicas[CLONE].is_verified


@pytest.mark.parametrize(
    ("is_wiped", "kept", "needed"),
    [
        (False, ("node1", "node3"), []),
        (False, ("node2", "node3"), []),
        (False, ("node3",), ["node1", "node2"]),
        (True, ("node1", "node3"), ["node2"]),
    ],
)
def test_update_must_keep_the_primary_or_enough_standbys(is_wiped, kept, needed):
    state = sample_healthy_pair()
    replicas = state.replicas[CLONE]
    fact = replicas.reports["node1"]
    fact = replace(fact, report=ReplicaReport(state=ReplicaState.EMPTY)) if is_wiped else fact
    state = replace(state, replicas={CLONE: replace(replicas, reports=replicas.reports | {"node1": fact})})
    assert list_irreplaceable_nodes(state, CLONE, kept) == needed


@cache
def sample_healthy_pair():
    return run_and_sample(build_world(nosync=("node3",)), 0)


def test_record_after_the_loss_of_all_stores_outranks_that_of_a_removed_node():
    earlier = sample_healthy_pair().replicas[CLONE].version
    world = build_world((0, PowerCut((1_000, 1_000, 1_000))))
    for nodeid in world.machines:
        erase_state_directory(world, 100, nodeid)
    assert run_and_sample(world).replicas[CLONE].version.epoch > earlier.epoch + 1_000


def test_unverified_record_is_not_replaced_before_a_majority_has_stored_the_offset():
    """From a single disk, the successor's version would otherwise outrank the majority's later records."""
    state = sample_healthy_pair()
    unverified = replace(state.replicas[CLONE], is_verified=False, store_index=0)
    state = replace(state, index=state.index + 1, replicas={CLONE: unverified})
    state = update_replica_sets(state)
    offset = int(get_record(state.store, OFFSET, CLONE).value)
    assert offset == state.wall_s * 1000 > unverified.record.epoch_offset
    older = StoredRecord(OFFSET, CLONE, RecordVersion(state.epoch + 100), permanent=str(offset - 1))
    assert get_record(merge_stores([state.store, (older,)]), OFFSET, CLONE).value == str(offset)
    for writers in (1, 2):
        members = [replace(one, store_index=state.index * (one.nodeid <= writers)) for one in state.members]
        is_pending = is_reservation_pending(replace(state, members=tuple(members)), CLONE)
        assert is_pending == (writers == 1)
    state = put_replica_set(state, CLONE, replace(state.replicas[CLONE], is_verified=True))
    assert is_reservation_pending(state, CLONE)
    assert store_record(state, CLONE, unverified.record).replicas[CLONE].record.epoch_offset == offset


@pytest.mark.parametrize("action", [ReplicaAction.FORCE, ReplicaAction.DECLARE])
def test_no_record_is_written_in_an_epoch_that_only_a_minority_has_stored(action):
    """Lowered or edited votes let the store accept such an epoch."""
    state = sample_healthy_pair()
    assert not is_reservation_pending(state, CLONE)
    loaded = put_replica_set(state, CLONE, replace(state.replicas[CLONE], version=None))
    assert update_replica_sets(loaded).replicas[CLONE].version
    loaded = replace(loaded, kept=(3,))
    assert update_replica_sets(loaded).replicas[CLONE].version is None
    change = ChangeReplica(action=action, service=CLONE, node="node2", data_id="1")
    assert _find_refusal(loaded, change) == RESERVATION_PENDING
    fenced = ReplicaSet(record=replace(state.replicas[CLONE].record, electorates=()), is_verified=True)
    assert is_reservation_pending(put_replica_set(loaded, CLONE, fenced), CLONE)


def test_lowered_votes_do_not_make_the_record_of_a_majority_durable_on_one_disk():
    state = run_and_sample(build_world((0, Crash(3, LATE)), (10_000, AskVotes(1, "expected", 0, 1, LATE))))
    fenced = ReplicaSet(record=replace(state.replicas[CLONE].record, electorates=()), store_index=1)
    assert is_record_durable(state, fenced)
    members = (state.members[0], replace(state.members[1], store_error="No space left on device"))
    state = replace(state, members=members)
    assert is_store_durable(state, 1)
    assert not is_record_durable(state, fenced)


def test_primary_that_alone_has_every_write_cannot_leave_the_domain():
    state = sample_healthy_pair()
    assert list_irreplaceable_nodes(state, CLONE, ("node2", "node3")) == []
    replicas = state.replicas[CLONE]
    state = put_replica_set(state, CLONE, replace(replicas, record=replace(replicas.record, guaranteed=0)))
    assert list_irreplaceable_nodes(state, CLONE, ("node2", "node3")) == ["node1"]


def test_without_a_verified_record_a_lost_node_without_a_copy_may_be_the_primary():
    state = run_and_sample(build_world((0, Crash(3, LATE))))
    assert list_unfenced_primaries(state, CloneView(state, CLONE)) == []
    victims = (replace(state.fence.victims[0], nodeid=4),)
    state = replace(state, replicas={CLONE: ReplicaSet()}, fence=replace(state.fence, victims=victims))
    assert list_unfenced_primaries(state, CloneView(state, CLONE)) == [state.name_of(4)]


def test_comparison_waits_for_an_absent_node_without_a_copy():
    state = sample_healthy_pair()
    nodes = (*state.config.nodes, replace(state.config.nodes[0], name="node4", nodeid=4))
    view, unverified = CloneView(state, CLONE), ReplicaSet()
    state = replace(state, config=replace(state.config, nodes=nodes))
    assert "node4" in _list_compared_nodes(state, unverified, view)


def test_update_does_not_rely_on_a_primary_that_has_not_reported():
    state = sample_healthy_pair()
    state = replace(state, replicas={CLONE: replace(state.replicas[CLONE], reports={})})
    assert list_irreplaceable_nodes(state, CLONE, ("node1", "node3")) == ["node2"]


def test_running_primary_is_not_adopted_once_its_record_is_unverified():
    state = sample_healthy_pair()
    assert not may_be_deposed(state, CloneView(state, CLONE))
    state = replace(state, replicas={CLONE: replace(state.replicas[CLONE], is_verified=False)})
    assert may_be_deposed(state, CloneView(state, CLONE))
