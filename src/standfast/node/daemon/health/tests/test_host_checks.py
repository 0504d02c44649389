"""The checks for a slow disk and a wrong clock."""

import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cluster.participant_events import EntryDelivered
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.node.daemon.health.clock_watch import ClockWatch
from standfast.node.daemon.health.disk_watch import DiskHealthMonitor
from standfast.wire.health import Check
from standfast.wire.paths import paths_under

HOUR_MS = 3_600_000


@pytest.mark.parametrize(
    ("durations", "expected"), [((9,), []), ((9, 1, 9), []), ((9, 9), [Check.DISK_SLOW]), ((9, 9, 1), [])]
)
def test_disk_is_slow_after_two_slow_writes_in_a_row(tmp_path, durations, expected):
    watch = DiskHealthMonitor(paths_under(str(tmp_path)), has_corosync=False)
    for duration_s in durations:
        watch.record_write_time(Path("/state"), duration_s)
    assert [check for check, _ in watch.list_warnings(time.monotonic())] == expected


@pytest.mark.parametrize(
    ("hours", "expected"),
    [
        ((0, 0), None),
        ((0, 5.5), None),
        ((5.5, 5.5), "its clock is 5 h behind that of node2"),
        ((-5.5,), "its clock is 5 h ahead of that of node2"),
    ],
)
def test_clock_is_wrong_unless_a_majority_agrees(hours, expected):
    machines, sent = ConstrainedCluster(nodes=("",) * (len(hours) + 1)).world.machines, []
    watch = ClockWatch(sent.append)
    watch.compare_if_due(machines[1].daemon)
    watch.compare_if_due(machines[1].daemon)
    (question,) = sent
    for node, offset in enumerate(hours, 2):
        ClockWatch(sent.append).handle_event(EntryDelivered(1, question), machines[node].daemon)
        answer = replace(sent[-1], wall_ms=sent[-1].wall_ms + int(offset * HOUR_MS))
        watch.handle_event(EntryDelivered(node, answer), machines[1].daemon)
    assert (watch.warning and watch.warning.problem) == expected


def test_clocks_are_not_compared_while_a_daemon_restarts():
    cluster, sent = ConstrainedCluster(), []
    watch = ClockWatch(sent.append)
    for event, questions in (("daemon 3 dies", 0), ("daemon 3 starts", 1)):
        cluster.tell(event)
        watch.compare_if_due(cluster.world.machines[1].daemon)
        assert len(sent) == questions
