"""Which groups of nodes the others can start without."""

import pytest

from standfast.conf.messaging import Messaging, QuorumDevice, QuorumDisk
from standfast.conf.model import Cluster, ClusterNode
from standfast.membership.votes import can_start_without

SERVER = Messaging(device=QuorumDevice(host="witness"))
LAST_MAN_SERVER = Messaging(device=QuorumDevice(host="witness", votes=None))


@pytest.mark.parametrize(
    ("messaging", "size", "largest_group"),
    [
        (Messaging(), 4, 0),
        (SERVER, 2, 1),
        (SERVER, 4, 2),
        (Messaging(auto_tie_breaker=True), 4, 2),
        (LAST_MAN_SERVER, 4, 3),
        (Messaging(disk=QuorumDisk(votes=1)), 3, 1),
        (Messaging(disk=QuorumDisk(votes=2)), 3, 2),
    ],
)
def test_others_start_without_groups_up_to_a_size(messaging, size, largest_group):
    nodes = tuple(ClusterNode(name=f"node{nodeid}", nodeid=nodeid) for nodeid in range(1, size + 1))
    cluster = Cluster(name="shop", config_version=1, nodes=nodes, messaging=messaging)
    sizes = [count for count in range(1, size + 1) if can_start_without(cluster, range(1, count + 1))]
    assert sizes == list(range(1, largest_group + 1))
