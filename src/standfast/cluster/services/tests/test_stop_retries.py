"""A failed stop is repeated with a backoff, on the complete state machine of each node."""

import pytest

from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_constraints import define
from standfast.cluster.tests.test_fence_deferral import switch_maintenance
from standfast.cluster.tests.test_roles import Database

WEB = "service:web"
MOVE = f"ask -r {WEB} by=1"


def fail_stop(command=MOVE, options=""):
    cluster = ConstrainedCluster(define("web", options=options))
    cluster.tell(f"stop_fails {WEB} 1,2,3", command)
    assert cluster.state.service(WEB).state == "failed"
    return cluster


def count_tasks(cluster, ms):
    cluster.world.agents.tasks.clear()
    cluster.tell(f"time {ms}")
    return len(cluster.world.agents.tasks)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (MOVE, "started"),
        (f"check {WEB} failed", "started"),
        (f"ask -d {WEB} by=1", "disabled"),
        (f"ask -s {WEB} by=1", "stopped"),
    ],
)
def test_successful_retry_reaches_the_goal_of_the_stop(command, expected):
    cluster = fail_stop(command)
    cluster.tell(f"works {WEB}", "time 31000")
    assert cluster.state.service(WEB).state == expected


def test_delay_doubles_up_to_a_limit_and_is_reset_by_a_success():
    cluster = fail_stop()
    failed = cluster.state.service(WEB)
    for delay_s in (30, 60, 120, 240, 300, 300):
        assert [count_tasks(cluster, ms) for ms in (delay_s * 1000 - 1000, 1000)] == [0, 1]
    assert cluster.state.service(WEB) == failed
    cluster.tell(f"works {WEB}", "time 300000", f"stop_fails {WEB} 1,2,3", MOVE)
    assert count_tasks(cluster, 31_000) == 1


@pytest.mark.parametrize(
    ("options", "command"), [('on_fail="block"', "settle"), ("", f"ask -d {WEB} by=1"), ("", "lock by=1")]
)
def test_operator_can_prevent_retries(options, command):
    cluster = fail_stop(options=options)
    cluster.tell(command)
    assert count_tasks(cluster, 600_000) == 0


def test_primary_returns_after_a_failed_stop_that_may_fence_no_node():
    db = Database(10, 5, 1)
    db.run("leave 3", "stop_fails copy:db@node1 1", "stop_fails primary:db 1", "check copy:db@node1 failed")
    assert db.state.service("copy:db@node1").state == "failed"
    db.run("works copy:db@node1", "works primary:db", "time 31000")
    assert (db.state.service("primary:db").state, db.state.fence.history) == ("started", ())


def test_retry_waits_for_the_end_of_node_maintenance():
    cluster = fail_stop()
    switch_maintenance(cluster, is_on=True)
    cluster.tell(f"works {WEB}")
    assert count_tasks(cluster, 600_000) == 0
    switch_maintenance(cluster, is_on=False)
    assert cluster.state.service(WEB).state == "started"
