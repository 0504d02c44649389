"""Which member makes the next attempt to fence a victim."""

from standfast.cluster.tests.constrained_cluster import ConstrainedCluster


def test_leaving_member_has_the_last_turn():
    cluster = ConstrainedCluster('<service name="db"/>', setup=("fencing by hand",))
    assert cluster.placed == {"db": 1}

    assert "node 2 fences node 3, attempt 1" in cluster.tell(
        "agents by hand", "leave 1", "dies 3", "time 1000"
    )
    assert "node 1 fences node 3, attempt 2" in cluster.tell("fenced 3 by=2 failed", "time 5000")
