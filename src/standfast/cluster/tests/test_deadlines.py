"""A deadline that has passed hides no later one from the coordinator."""

from standfast.cluster.tests.constrained_cluster import ConstrainedCluster


def start_with_overdue_retry():
    """Return a cluster in which a frozen service has missed the retry of its start."""
    cluster = ConstrainedCluster('<service name="a"/><service name="b"/>')
    cluster.world.agents.start_fails["service:a"] = {1, 2, 3}
    cluster.tell("check service:a failed", "ask -Z service:a by=1", "time 70000")
    assert cluster.state.service("service:a").retry_at_ms is not None
    return cluster


def test_node_without_a_daemon_is_fenced_in_time():
    cluster = start_with_overdue_retry()
    cluster.tell("daemon 3 dies", "time 11000")
    assert cluster.state.member(3) is None


def test_start_of_another_service_is_retried_in_time():
    cluster = start_with_overdue_retry()
    cluster.world.agents.start_fails["service:b"] = {1, 2, 3}
    cluster.tell("check service:b failed")
    cluster.world.agents.start_fails.clear()
    cluster.tell("time 61000")
    assert list(cluster.placed) == ["b"]
