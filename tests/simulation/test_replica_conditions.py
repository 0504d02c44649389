"""The conditions that copies report reach the status, and affect failovers and switchovers. node1 is the first primary."""

from functools import partial

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.replicas.orders import build_assignment
from standfast.cluster.replicas.replica_state import apply_replica_report, is_report_needed
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.simulation.chronicle import OperatorRequestAnswered, ReplicaPromoted
from standfast.simulation.fault import Ask, Crash
from standfast.simulation.run import run_world
from standfast.simulation.scenario import Scenario, Scheduled
from standfast.simulation.world import World
from standfast.wire.health import Severity
from standfast.wire.operations import Code, Operation
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition

IMPAIRED_MS, OBSERVED_MS, FAULT_MS, REPAIRED_MS = 20_000, 28_000, 30_000, 50_000
PAUSED = ReplicaCondition(
    kind=ConditionKind.REPLAY_PAUSED, text="it was paused", remedy="resume it", prevents_promotion=True
)


class Run:
    """A scenario in which one copy is impaired for a while. `state` and `status` are as of `at_ms`."""

    def __init__(
        self, nodes, node, *conditions, lag=0, faults=(), later=(), policy="degrade", at_ms=OBSERVED_MS
    ):
        world = World(
            Scenario(
                seed=1,
                nodes=nodes,
                two_node=nodes == 2,
                replication=Replication(policy=ReplicationPolicy(policy)),
                schedule=(
                    *(Scheduled(FAULT_MS, one) for one in faults),
                    *later,
                ),
                faults_end_ms=REPAIRED_MS + 1,
            )
        )
        impair = world.agents.database.impair
        world.time.call_at(IMPAIRED_MS, partial(impair, node, *conditions, replay_lag=lag))
        world.time.call_at(REPAIRED_MS, partial(impair, node))
        world.time.call_at(at_ms, partial(self._observe, world))
        assert run_world(world).violations == ()
        self.promoted = [step.nodeid for step in world.chronicle if isinstance(step, ReplicaPromoted)]
        self.answers = [step for step in world.chronicle if isinstance(step, OperatorRequestAnswered)]

    def _observe(self, world):
        node = next(one.daemon.participant for one in world.machines.values() if one.daemon)
        self.state = node.session.state
        self.status = build_cluster_status(node, self.state.wall_s, addresses={}, clients=0)
        self.problems = [one for one in self.status.problems if one.kind == "replication"]


def test_only_standby_that_cannot_be_promoted_is_one_problem_and_no_switchover_target():
    run = Run(2, "node2", PAUSED, faults=[Ask(1, Operation.RELOCATE, 0, 2)])
    (problem,), (replica,) = run.problems, run.status.replicas
    assert (problem.severity, problem.headline) == (Severity.DANGER, "s0: replay is paused on node2")
    assert (problem.advice, problem.risk) == ("resume it", "no failover is possible")
    assert problem.since_s
    assert (replica.failover, replica.copies[1].is_eligible) == ("unavailable", False)
    assert replica.copies[1].is_synchronous
    assert run.promoted == [1]


def test_standby_that_cannot_be_promoted_is_still_tried_if_no_other_has_the_data():
    assert Run(2, "node2", PAUSED, faults=[Crash(1, 60_000)]).promoted == [1, 2]


@pytest.mark.parametrize(("impaired", "other"), [(2, 3), (3, 2)])
def test_commits_and_failover_rely_on_the_other_standby(impaired, other):
    run = Run(3, f"node{impaired}", PAUSED, faults=[Crash(1, 60_000)])
    (replica,) = run.status.replicas
    assert replica.failover == "safe"
    assert [copy.node for copy in replica.copies if copy.is_synchronous] == [f"node{other}"]
    assert run.promoted == [1, other]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, [Severity.DANGER]),
        ({"is_advisory": True}, [Severity.HINT]),
        ({"blocks_writes": True}, [Severity.DOWN]),
        ({"grace_s": 4}, [Severity.DANGER]),
        ({"grace_s": 20}, []),
    ],
)
def test_severity_of_a_condition_of_any_kind(changes, expected):
    run = Run(2, "node1", ReplicaCondition(kind="new", text="it is wrong", **changes))
    assert [one.severity for one in run.problems] == expected
    assert run.status.replicas[0].failover == "safe"


def test_strict_policy_without_a_standby_is_an_outage():
    run = Run(2, "node2", faults=[Crash(2, 60_000)], policy="strict", at_ms=REPAIRED_MS)
    assert [(one.severity, one.state) for one in run.problems] == [(Severity.DOWN, "writes are blocked")]


def test_rolling_restart_ends_at_a_standby_that_does_not_catch_up():
    run = Run(3, "node2", PAUSED, faults=[Ask(1, Operation.RESTART, 0, None)])
    (answer,) = run.answers
    assert (answer.code, answer.at_ms < REPAIRED_MS, run.promoted) == (Code.FAIL, True, [1])


def test_frozen_primary_that_loses_its_standby_is_an_outage():
    faults = [Ask(1, Operation.FREEZE, 0, None)]
    later = [Scheduled(32_000, Crash(2, 60_000)), Scheduled(REPAIRED_MS, Ask(1, Operation.UNFREEZE, 0, None))]
    run = Run(2, "node2", faults=faults, later=later, at_ms=REPAIRED_MS - 1)
    assert [(one.severity, one.state) for one in run.problems] == [(Severity.DOWN, "writes are blocked")]


def test_only_a_standby_that_the_primary_does_not_use_is_told_that_it_is_dropped():
    state = Run(3, "node2", PAUSED).state
    orders = [build_assignment(state, "service:s0", nodeid).order for nodeid in (1, 2, 3)]
    assert [order.is_dropped for order in orders] == [False, True, False]


def test_earlier_protocol_keeps_only_the_text():
    state = Run(2, "node2", PAUSED).state
    fact = state.replicas["service:s0"].reports["node2"]
    state = reset_newer_protocol_fields(replace(state, protocol=3), 3)
    report = state.replicas["service:s0"].reports["node2"].report
    assert (report.conditions, report.problem) == ((), "it was paused")
    assert not is_report_needed(state, fact, 2)
    state = apply_replica_report(state, replace(fact, lost=("node1",)), 2)
    assert state.replicas["service:s0"].reports["node2"].report == report
