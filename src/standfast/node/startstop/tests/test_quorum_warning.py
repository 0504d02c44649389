"""`standfast node stop` warns when the remaining members would lose quorum."""

from standfast.cluster.tests.test_durable_store import THREE, TWO, Cluster
from standfast.wire.control.quorum_loss import describe_quorum_loss


def test_only_the_node_that_takes_quorum_with_it_warns():
    cluster = Cluster(THREE)
    assert describe_quorum_loss(cluster.status()) == describe_quorum_loss(Cluster(*TWO).status()) == ""
    cluster.tell("dies 3")
    assert "node2 will lose quorum" in describe_quorum_loss(cluster.status())
