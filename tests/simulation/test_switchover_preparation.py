"""A planned demotion waits for the primary's checkpoint before the virtual IP stops, and a failover never does."""

import pytest
from msgspec.structs import replace

from standfast.cli.services.replica import format_replica_status
from standfast.cluster.explanation.replica_status import list_replica_statuses
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.replicas.orders import build_assignment
from standfast.cluster.replicas.switchover import predict_switchover_loss
from standfast.cluster.state import DrainRequest
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.faults.fault import Ask, Drain, InstanceDies, LeaveOrderly
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.node.services.switchover_preparation import PREPARE_S_MAX
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.health import Severity
from standfast.wire.operations import Operation
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

BEGIN_MS = 30_000
CHECKPOINT_MS = 25_000
MOVE = Ask(2, Operation.RELOCATE, 0, 2)


def create_world(*schedule, end_ms=BEGIN_MS + 40_000):
    """With this seed, node 1 becomes the primary. The service s1 follows it, as a virtual IP does."""
    return World(
        Scenario(
            seed=1,
            nodes=2,
            two_node=True,
            replication=Replication(policy=ReplicationPolicy.DEGRADE),
            writer=True,
            schedule=tuple(Scheduled(BEGIN_MS + ms, fault) for ms, fault in schedule),
            faults_end_ms=end_ms,
        )
    )


def measure_stop_delay_ms(*schedule, checkpoint_ms=CHECKPOINT_MS):
    """Return for how long the follower stays on the first primary's node."""
    world, times = create_world(*schedule, end_ms=BEGIN_MS + min(checkpoint_ms, 70_000) + 10_000), []
    world.agents.database.checkpoint_ms = checkpoint_ms

    def sample():
        if world.machines[2].daemon.participant.session.state.service("service:s1").owner == 1:
            times.append(world.time.now_ms - BEGIN_MS)
            world.time.call_in(100, sample)

    world.time.call_at(BEGIN_MS - 100, sample)
    assert run_world(world).violations == ()
    return times[-1]


PLANNED = {
    "move": [(0, MOVE)],
    "standby": [(0, Drain(2, 1, drained=True)), (CHECKPOINT_MS + 5_000, Drain(2, 1, drained=False))],
    "restart": [(0, Ask(2, Operation.RESTART, 0, None))],
    "node stop": [(0, LeaveOrderly(1, 5_000))],
}


@pytest.mark.parametrize("schedule", PLANNED.values(), ids=PLANNED)
def test_virtual_ip_stays_until_the_checkpoint_is_complete(schedule):
    assert CHECKPOINT_MS <= measure_stop_delay_ms(*schedule) < 2 * CHECKPOINT_MS


@pytest.mark.parametrize("before", [(), ((0, MOVE),)], ids=["alone", "during a preparation"])
def test_failure_of_the_primary_waits_for_no_checkpoint(before):
    assert measure_stop_delay_ms(*before, (1_000, InstanceDies(1, 0))) < CHECKPOINT_MS - 5_000


def test_switchover_proceeds_if_the_checkpoint_never_ends():
    assert 0 <= measure_stop_delay_ms((0, MOVE), checkpoint_ms=10**9) - 1000 * PREPARE_S_MAX < 5_000


@pytest.fixture(name="state", scope="module")
def create_state_with_a_missing_slot():
    world, states = create_world(), []
    world.time.call_at(BEGIN_MS, lambda: states.append(world.machines[1].daemon.participant.session.state))
    run_world(world)
    ((name, replicas),) = states[0].replicas.items()
    slots = {"node1": ("backup", "capture"), "node2": ("backup",)}
    missing = {"node1": (), "node2": ("capture",)}
    reports = {
        n: replace(one, report=replace(one.report, slots=slots[n], missing_slots=missing[n]))
        for n, one in replicas.reports.items()
    }
    return replace(states[0], replicas={name: replace(replicas, reports=reports)})


def test_status_names_the_slots_that_a_failover_keeps_and_those_that_it_can_lose(state):
    (status,) = list_replica_statuses(state)
    assert format_replica_status(status).splitlines()[-2:] == [
        "Replication slots that a failover keeps: backup",
        "Replication slots that a failover can lose: capture",
    ]


def test_standby_is_told_at_once_which_slots_it_lacks(state):
    assignments = [build_assignment(state, "service:s0", nodeid) for nodeid in (1, 2)]
    assert [(one.order.missing_slots, one.is_urgent) for one in assignments] == [
        ((), False),
        (("capture",), True),
    ]


def test_plan_names_the_slots_that_the_successor_lacks(state):
    plan = forecast_moves(state, DrainRequest(id="plan", asked_by=1, nodeid=1, drained=True))

    assert [(one.service, one.because) for one in plan.moves if "slot" in one.because] == [
        ("primary:s0", "although the replication slot capture would be lost")
    ]
    assert [one.loss for one in plan.moves if one.loss] == ["the replication slot capture would be lost"]


def test_slot_that_the_successor_has_not_tried_to_copy_is_no_loss(state):
    replicas = state.replicas["service:s0"]
    fact = replicas.reports["node2"]
    reports = replicas.reports | {"node2": replace(fact, report=replace(fact.report, missing_slots=()))}
    state = replace(state, replicas={"service:s0": replace(replicas, reports=reports)})

    assert predict_switchover_loss(state, "service:s0", "node1", "node2") == ""


def test_switchover_that_lasts_is_an_outage():
    world, causes = create_world((0, MOVE)), {10: set(), 100: set()}

    def sample():
        node = world.machines[2].daemon.participant
        for age_s, found in causes.items():
            status = build_cluster_status(node, node.session.state.wall_s + age_s, addresses={}, clients=0)
            found.update(one.cause for one in status.problems if one.severity is Severity.DOWN)
        if status.replicas[0].primary != "node2":
            world.time.call_in(10, sample)

    world.time.call_at(BEGIN_MS, sample)
    run_world(world)
    assert causes[100] - causes[10] == {
        "the demotion has taken more than 90 s",
        "the promotion has taken more than 30 s",
    }


def test_table_shows_the_lag_in_seconds(state):
    (status,) = list_replica_statuses(state)
    late = replace(status.copies[1], lag=2048, lag_s=7)
    assert "2,048 (7 s)" in format_replica_status(replace(status, copies=(late,)))


def test_table_says_secondary_on_a_terminal_and_standby_in_a_pipe(state):
    (status,) = list_replica_statuses(state)
    assert "sync secondary" in format_replica_status(status, is_brief=True)
    assert "sync standby" in format_replica_status(status)


RESTART = ServiceRequest(id="plan", operation=Operation.RESTART, service="service:s0", asked_by=1)


def test_rolling_restart_keeps_a_primary_whose_slot_would_be_lost(state):
    moves = forecast_moves(state, RESTART).moves

    assert [(move.service, move.target, move.loss) for move in moves] == [
        ("copy:s0@node2", "node2", ""),
        ("copy:s0@node1", "node1", ""),
    ]
    assert "in place" in moves[-1].because


def test_rolling_restart_predicts_the_loss_while_a_member_cannot_restart_in_place(state):
    members = tuple(replace(member, protocol=SAFE_DEFAULTS_SINCE - 1) for member in state.members)

    moves = forecast_moves(replace(state, members=members, protocol=SAFE_DEFAULTS_SINCE - 1), RESTART).moves

    assert [move.loss for move in moves if move.loss] == ["the replication slot capture would be lost"]
