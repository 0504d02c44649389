"""The cluster promotes a replica without waiting whenever that is safe. Rule S6 checks only the converse."""

from itertools import groupby, takewhile

import pytest

from standfast.cluster.explanation.replica_status import list_replica_statuses
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.replicas.availability import list_replica_objections
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.orders import build_order
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.state import DrainRequest
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.devtools.simulation.chronicle import DaemonUp, ReplicaPromoted
from standfast.devtools.simulation.faults.fault import (
    Ask,
    Crash,
    Defect,
    EraseDisk,
    InstanceDies,
    KillAllDaemons,
    PowerCut,
    ServiceDies,
)
from standfast.devtools.simulation.run import ScenarioFamily, draw_family_scenario, run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction
from standfast.wire.operations import Operation

FAULT_MS = 40_000
LATE = 60_000


def list_steps_after_faults(nodes, *schedule):
    """Inject faults at times relative to FAULT_MS. With this seed, node 1 has the initial data."""
    scenario = Scenario(
        seed=1,
        nodes=nodes,
        two_node=nodes == 2,
        post_join_delay_s=1,
        boot_ms=(10_000, 10_000),
        replication=Replication(policy=ReplicationPolicy.DEGRADE),
        schedule=tuple(Scheduled(FAULT_MS + ms, fault) for ms, fault in schedule),
    )
    world = World(scenario)
    assert run_world(world).violations == ()
    assert next(s for s in world.chronicle if isinstance(s, ReplicaPromoted)).nodeid == 1
    assert not world.counts["replicas: force requested"]
    return [s for s in world.chronicle if isinstance(s, DaemonUp | ReplicaPromoted) and s.at_ms > FAULT_MS]


CASES = {
    "the primary of two is lost": (2, [(0, Crash(1, LATE))], 1, False),
    "the primary of three is lost": (3, [(0, Crash(1, LATE))], 1, False),
    "a majority boots without the primary": (3, [(0, PowerCut((LATE, 50, 50)))], 1, False),
    "a majority boots with the primary": (3, [(0, PowerCut((50, 50, LATE)))], 3, False),
    "a degraded primary boots alone": (2, [(-5_000, Crash(2, LATE)), (0, PowerCut((50, LATE)))], 2, False),
    "a synchronous primary boots alone": (2, [(0, PowerCut((50, LATE)))], 2, True),
    "a standby boots alone": (2, [(0, PowerCut((LATE, 50)))], 1, True),
    "the majority has lost a record": (
        3,
        [(0, PowerCut((50, 50, LATE))), (1, EraseDisk(2, 50, data=False, records=True))],
        3,
        True,
    ),
}


@pytest.mark.parametrize(("nodes", "schedule", "absent", "waits"), CASES.values(), ids=CASES)
def test_promotion_waits_only_if_the_absent_node_may_be_ahead(nodes, schedule, absent, waits):
    steps = list_steps_after_faults(nodes, *schedule)
    first = next(step for step in steps if isinstance(step, ReplicaPromoted) or step.nodeid == absent)
    assert isinstance(first, DaemonUp) == waits


@pytest.mark.parametrize("nodes", [2, 3])
def test_restarted_daemons_adopt_the_primary(nodes):
    steps = list_steps_after_faults(nodes, (0, KillAllDaemons(nodes * (100,))))
    assert not any(isinstance(step, ReplicaPromoted) for step in steps)


@pytest.mark.parametrize("broken", [(1,), (1, 2)])
def test_follower_that_cannot_start_switches_the_primary_over_once_without_loss(broken):
    faults = (Scheduled(FAULT_MS, Defect(1, broken, "start")), Scheduled(FAULT_MS + 1, ServiceDies(1)))
    world = World(
        Scenario(
            seed=1,
            nodes=2,
            two_node=True,
            replication=Replication(policy=ReplicationPolicy.DEGRADE),
            writer=True,
            schedule=faults,
        )
    )
    assert run_world(world).violations == ()
    assert [s.nodeid for s in world.chronicle if isinstance(s, ReplicaPromoted)] == [1, 2]


def test_crashed_primary_that_restarts_at_once_keeps_its_role():
    steps = list_steps_after_faults(3, (0, InstanceDies(1, 0)))
    assert [step.nodeid for step in steps] == [1]


@pytest.mark.parametrize(("suspect", "other"), [(2, 3), (3, 2)])
def test_requested_reseed_outlasts_a_failover_to_another_copy(suspect, other):
    policy = Replication(policy=ReplicationPolicy.DEGRADE)
    world = World(
        Scenario(seed=1, nodes=3, replication=policy, schedule=(Scheduled(FAULT_MS, Crash(1, LATE)),))
    )
    machine, node, orders = world.machines[suspect], f"node{suspect}", []

    def request_reseed():
        data_id = machine.daemon.participant.session.state.replicas["service:s0"].reports[node].report.data_id
        change = ChangeReplica(action=ReplicaAction.RESEED, service="service:s0", node=node, data_id=data_id)
        world.send_operator_request(machine, ReplicaRequest(id="reseed", asked_by=suspect, change=change))

    def read_order():
        state = machine.daemon.participant.session.state
        orders.append(build_order(state, CloneView(state, "service:s0"), suspect))

    world.time.call_at(FAULT_MS - 5_000, request_reseed)
    world.time.call_at(FAULT_MS + 30_000, read_order)
    run_world(world)  # the simulated agent never replaces data that are in sync
    assert [step.nodeid for step in world.chronicle if isinstance(step, ReplicaPromoted)][:2] == [1, other]
    assert (orders[0].source, bool(orders[0].discard)) == (f"node{other}", True)


def sample_states(nodes, *schedule, policy=ReplicationPolicy.DEGRADE, observer=2):
    """Return one node's state every 20 ms from just before FAULT_MS on, in a cluster with a service beside a standby."""
    scenario = Scenario(
        seed=1,
        nodes=nodes,
        two_node=nodes == 2,
        replication=Replication(policy=policy),
        reader=True,
        schedule=tuple(Scheduled(FAULT_MS + ms, fault) for ms, fault in schedule),
        faults_end_ms=FAULT_MS + 40_000,
    )
    world, states = World(scenario), []

    def sample():
        daemon = world.machines[observer].daemon
        if daemon is not None and (state := daemon.participant.session.state) is not None:
            states.append(state)

    for at_ms in range(FAULT_MS - 20, scenario.faults_end_ms, 20):
        world.time.call_at(at_ms, sample)
    assert run_world(world).violations == ()
    return states


def list_reader_nodes(states):
    """Return the successive owners of the service that follows a standby."""
    return [owner for owner, _ in groupby(state.service("service:s1").owner for state in states)]


def get_copy_state(state, node):
    report = list_replica_statuses(state)[0].copies[node - 1].report
    return report and report.state


def test_service_beside_a_standby_waits_until_a_new_copy_has_caught_up():
    states = sample_states(2, (0, EraseDisk(2, 5_000, data=True, records=False)), observer=1)
    assert list_reader_nodes(states) == [2, None, 2]
    returned = next(one for one in reversed(states) if one.service("service:s1").owner is None)
    assert returned.service("copy:s0@node2").state == "started"
    for state in states[states.index(returned) :]:
        assert state.service("service:s1").owner is None or get_copy_state(state, 2) == "streaming"


def test_service_beside_a_standby_stays_stopped_while_the_database_has_never_had_a_primary():
    scenario = Scenario(
        seed=100,
        nodes=3,
        post_join_delay_s=0,
        boot_ms=(500, 7_000),
        replication=Replication(policy=ReplicationPolicy.DEGRADE),
        reader=True,
        schedule=(Scheduled(9_546, Defect(service=0, nodeids=(2, 3), action="start")),),
    )
    world, states = World(scenario), []
    world.time.call_at(50_000, lambda: states.append(world.machines[1].daemon.participant.session.state))
    assert run_world(world).violations == ()
    assert [states[0].service(name).owner for name in ("copy:s0@node1", "primary:s0", "service:s1")] == [
        1,
        None,
        None,
    ]


def test_service_beside_a_standby_changes_places_with_the_primary():
    # At this moment, the standby has none of its random stalls, which would fail the switchover.
    states = sample_states(2, (3_000, Ask(1, Operation.RELOCATE, 0, 2)))
    assert [node for node in list_reader_nodes(states) if node] == [2, 1]
    (status,) = list_replica_statuses(states[-1])
    assert [(one.term, one.node, one.is_forced) for one in status.promotions] == [
        (1, "node1", False),
        (2, "node2", False),
    ]
    assert status.promotions[0].position < status.promotions[1].position


def test_service_beside_a_standby_that_crashes_waits_until_it_has_caught_up_again():
    assert run_world(World(draw_family_scenario(250, ScenarioFamily.REPLICATION))).violations == ()
    states = sample_states(2, (0, InstanceDies(2, 0)), observer=1)
    assert list_reader_nodes(states) == [2, None, 2]


def test_service_beside_a_standby_is_not_restarted_with_the_daemons():
    states = sample_states(3, (0, KillAllDaemons((100, 300, 900))))
    first, last = (state.service("service:s1") for state in (states[0], states[-1]))
    assert (last.owner, last.because.code.name) == (first.owner, "FOUND_RUNNING")


def list_objections(states, node):
    """Return the successive objections to stopping a node."""
    texts = ("".join(one.text for one in list_replica_objections(state, node)) for state in states)
    return [text for text, _ in groupby(texts)]


def test_nodes_are_needed_until_a_returning_standby_has_caught_up():
    states = sample_states(3, (0, EraseDisk(3, 5_000, data=True, records=False)))
    assert list_objections(states, 2)[-2:] == ["the copy on node3 has not caught up", ""]
    assert list_objections(states[:1], 1) == list_objections(states[:1], 2) == [""]


def test_only_standby_is_needed_under_the_strict_policy():
    assert list_objections(sample_states(2)[:1], 2) == [""]
    (text,) = list_objections(sample_states(2, policy=ReplicationPolicy.STRICT)[:1], 2)
    assert "writes would block" in text


def test_drain_of_the_primary_is_refused_until_a_standby_has_caught_up():
    states = sample_states(2, (0, EraseDisk(2, 5_000, data=True, records=False)), observer=1)
    drain = DrainRequest(id="drain", asked_by=1, nodeid=1, drained=True)
    behind = next(
        one
        for one in states[300:]
        if get_copy_state(one, 2) and not one.replicas["service:s0"].scores.get("node2")
    )
    assert "no standby of service:s0 has caught up" in forecast_moves(behind, drain).refusal
    moves = {move.service: move.target for move in forecast_moves(states[-1], drain).moves}
    assert moves["primary:s0"] == "node2"


def test_rolling_restart_stops_the_primary_only_when_the_restarted_standby_can_take_over():
    states = sample_states(2, (0, Ask(1, Operation.RESTART, 0, None)))
    stopping = next(state for state in states if state.service("copy:s0@node1").state == "stopping")
    assert [copy.node for copy in stopping.replicas["service:s0"].record.standbys] == ["node2"]
    assert states[-1].service("primary:s0").owner == 2


def test_rolling_restart_switches_over_even_if_the_former_primary_is_back_before_the_election():
    restart = Scheduled(FAULT_MS, Ask(1, Operation.RESTART, 0, None))
    policy = Replication(policy=ReplicationPolicy.DEGRADE)
    world = World(Scenario(seed=1, nodes=2, two_node=True, replication=policy, schedule=(restart,)))

    def delay_standby():
        """Withhold its position from the demotion until the other copy starts again."""
        state = world.machines[1].daemon.participant.session.state
        if state.service("copy:s0@node1").state != "starting":
            world.time.call_in(1, delay_standby)
            if state.service("primary:s0").state != "started":
                world.agents.database._servers["node2"].ready_ms = world.time.now_ms + 2

    world.time.call_at(FAULT_MS, delay_standby)
    assert run_world(world).violations == ()
    assert [step.nodeid for step in world.chronicle if isinstance(step, ReplicaPromoted)] == [1, 2]


def test_rolling_restart_keeps_a_synchronous_standby_until_the_primary_restarts():
    states = sample_states(3, (0, Ask(1, Operation.RESTART, 0, None)))
    before = list(takewhile(lambda state: state.service("primary:s0").state == "started", states))
    assert {one.name for state in before for one in state.services if one.state == "stopping"} >= {
        "copy:s0@node2",
        "copy:s0@node3",
    }
    assert all(state.replicas["service:s0"].record.guaranteed for state in before)
    assert len(before) < len(states)


def test_forced_promotion_is_a_cause_for_moving_the_reader_beside_that_copy():
    schedule = tuple(Scheduled(15_000, EraseDisk(nodeid, 50, data=True, records=False)) for nodeid in (1, 2))
    policy = Replication(policy=ReplicationPolicy.DEGRADE)
    world = World(
        Scenario(seed=2, nodes=3, reader=True, replication=policy, schedule=schedule, faults_end_ms=16_000)
    )

    assert run_world(world).violations == ()
    assert world.counts["replicas: force requested"] == 1
    assert [step.nodeid for step in world.chronicle if isinstance(step, ReplicaPromoted)] == [1, 3]
    assert "service:s1" not in world.machines[3].services


@pytest.mark.parametrize("policy", [ReplicationPolicy.DEGRADE, ReplicationPolicy.ASYNC])
def test_crashed_primary_may_postpone_its_recovery_only_if_the_others_have_every_write(policy):
    states = sample_states(2, (0, InstanceDies(1, 0)), policy=policy)
    orders = [build_order(state, CloneView(state, "service:s0"), 1) for state in states]
    assert any(one and one.is_replaceable for one in orders) == (policy is ReplicationPolicy.DEGRADE)
    assert not orders[0].is_replaceable
    assert not orders[-1].is_replaceable
