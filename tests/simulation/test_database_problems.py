"""The problems of a replicated database that keeps crashing, has no data, or is being replaced."""

from msgspec.structs import replace
from tests.simulation.test_replica_conditions import FAULT_MS, Run

from standfast.alerting.service_problems import find_service_problems
from standfast.devtools.simulation.faults.fault import Ask, InstanceDies, RoleActionsFail
from standfast.devtools.simulation.scenario import Scheduled
from standfast.wire.health import ProblemKind, Severity
from standfast.wire.operations import Operation
from standfast.wire.replica_agent import ReplicaReport, ReplicaState
from standfast.wire.steps.replacements import Replacement, ReplacementKind, build_journal_write


def test_crashes_of_several_copies_are_one_problem():
    crashes = [Scheduled(FAULT_MS + n * 15_000, InstanceDies(1 + n % 2, 0)) for n in range(6)]
    run = Run(2, "node2", later=crashes, at_ms=125_000, repaired_ms=130_000)
    assert sum(one.times > 1 for one in run.state.fail_counts) > 1
    assert [one.subject for one in run.status.problems if one.kind == ProblemKind.SERVICE_UNSTABLE] == ["s0"]


def test_database_that_an_unfinished_upgrade_keeps_stopped_is_down():
    enable = Scheduled(46_000, Ask(1, Operation.ENABLE, 0, None))
    status = Run(2, "node2", faults=[Ask(1, Operation.DISABLE, 0, None)], later=[enable], at_ms=45_000).status
    identity = status.replicas[0].identity
    journal = Replacement(
        kind=ReplacementKind.UPGRADE,
        node="node1",
        token="0f",
        term=1,
        timeline=2,
        old_identity=identity,
        has_stopped=True,
    )
    status = replace(status, attributes=(build_journal_write("service:s0", journal),))
    assert [one.severity for one in find_service_problems(status).problems] == [Severity.DOWN]


def test_database_without_any_data_names_the_restore():
    # The simulator spares the last copy's data, so failing promotions keep the primary role vacant instead.
    faults = [
        *(RoleActionsFail(node, "promote", 15_000) for node in (1, 2)),
        Ask(1, Operation.RELOCATE, 0, 2),
    ]
    status = Run(2, "node2", faults=faults, at_ms=40_000).status
    empty = ReplicaReport(state=ReplicaState.EMPTY)
    (replica,) = status.replicas
    copies = tuple(replace(copy, report=empty) for copy in replica.copies)
    status = replace(status, replicas=(replace(replica, copies=copies, agents=("postgresql-replica",)),))
    (problem,) = find_service_problems(status).problems
    assert (problem.severity, problem.cause) == (Severity.DOWN, "no copy has any data")
    assert "standfast replica restore s0" in problem.advice
