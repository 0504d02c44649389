"""When a secondary that is behind counts as stalled."""

import pytest

from standfast.cluster.replicas.catch_up import (
    LAGGING_S,
    UNMEASURED_S,
    CatchUp,
    find_lagging_condition,
    measure_backlog,
    track_catch_up,
)
from standfast.cluster.replicas.replica_set import ReplicaReported, ReplicaSet
from standfast.wire.replica_agent import Branch, ReplicaOrder, ReplicaReport, ReplicaState, StandbyLink

HISTORY = (Branch("1", 0),)
STREAMING = ReplicaReport(state=ReplicaState.STREAMING, history=HISTORY)
DETACHED = ReplicaReport(state=ReplicaState.STANDBY, history=HISTORY, problem="not connected to its peer")
RECOVERING = ReplicaReport(state=ReplicaState.RECOVERING)
SEEDING = ReplicaReport(state=ReplicaState.SEEDING)


def list_stalls(*steps, interval_s=LAGGING_S // 2):
    """Return "x" for each (report, backlog) after which the copy has stalled, and "." for the others."""
    progress, marks = CatchUp(), ""
    for number, (report, backlog) in enumerate(steps):
        progress = track_catch_up(progress, report, backlog, number * interval_s)
        marks += "x" if find_lagging_condition(progress, report, number * interval_s) else "."
    return marks


@pytest.mark.parametrize(
    ("backlogs", "expected"),
    [
        ([90, 89, 88, 87, 86], "....."),
        ([90, 90, 90, 89, 89], "..x.."),
        ([90, 200, 400, 1000, 950, 890], "..xxx."),
        ([90, 95, 91, 95], "..xx"),
        ([90, 90, None, 90, 90, 90], ".....x"),
    ],
)
def test_streaming_copy_stalls_unless_its_lag_decreases(backlogs, expected):
    assert list_stalls(*((STREAMING, backlog) for backlog in backlogs)) == expected


def test_alternating_states_are_no_progress():
    assert list_stalls(*[(STREAMING, 9), (DETACHED, 9)] * 3) == "...xxx"


@pytest.mark.parametrize("report", [SEEDING, RECOVERING])
def test_copy_without_a_position_has_the_longer_limit(report):
    assert list_stalls(*[(report, 50)] * 3, interval_s=UNMEASURED_S // 2) == "..x"


def test_first_seed_is_progress_but_a_repeated_one_is_not():
    attempt = [(SEEDING, 100), (SEEDING, 1), (STREAMING, 500)]
    assert list_stalls((STREAMING, 9), *attempt * 2, interval_s=UNMEASURED_S // 2) == ".....xx"


def test_cause_is_the_problem_that_the_agent_reports():
    condition = find_lagging_condition(track_catch_up(CatchUp(), DETACHED, 0, 0), DETACHED, LAGGING_S)
    assert condition.text == "not connected to its peer"


@pytest.mark.parametrize(
    ("node", "report", "expected"),
    [
        ("eligible", STREAMING, None),
        ("linked", ReplicaReport(position=10, replay_lag=3), 8),
        ("other", ReplicaReport(position=10, replay_lag=3), 93),
        ("other", ReplicaReport(state=ReplicaState.SEEDING, progress=30), 70),
        ("other", ReplicaReport(state=ReplicaState.SEEDING, history=HISTORY, position=60), 40),
    ],
)
def test_backlog_is_what_remains_to_copy_receive_and_replay(node, report, expected):
    primary = ReplicaReport(position=100, links=(StandbyLink("linked", 5),))
    replicas = ReplicaSet(
        reports={"a": ReplicaReported(service="service:db", key="", report=primary)}, scores={"eligible": 1}
    )
    assert (
        measure_backlog(replicas, ReplicaOrder(node=node, source="a", may_rebuild=True), report) == expected
    )
    assert measure_backlog(replicas, ReplicaOrder(node=node), report) is None
