"""Starting some nodes of a stopped cluster needs consent only if it gets the others fenced."""

import pytest
from msgspec.structs import replace

from standfast.cluster.tests.constrained_cluster import load_config
from standfast.conf.messaging import Messaging, QuorumDevice
from standfast.conf.model import FenceDaemon
from standfast.operations.cluster.single_nodes import predict_startup_victims


@pytest.mark.parametrize(
    ("size", "settings", "present", "victims"),
    [
        (2, {"two_node": True}, "2", "1"),
        (2, {"two_node": True}, "12", ""),
        (2, {"two_node": True, "messaging": Messaging(wait_for_all=True)}, "2", ""),
        (2, {"two_node": True, "fence_daemon": FenceDaemon(clean_start=True)}, "2", ""),
        (2, {"two_node": True, "fence_daemon": FenceDaemon(post_join_delay_s=None)}, "2", ""),
        (2, {"messaging": Messaging(device=QuorumDevice(host="arbiter"))}, "2", "1"),
        (3, {}, "2", ""),
        (3, {}, "23", "1"),
        (3, {"messaging": Messaging(device=QuorumDevice(host="arbiter", votes=None))}, "2", "13"),
        (4, {"messaging": Messaging(auto_tie_breaker=True)}, "12", "34"),
        (4, {"messaging": Messaging(auto_tie_breaker=True)}, "34", ""),
    ],
)
def test_absent_nodes_are_fenced_once_the_others_have_quorum(size, settings, present, victims):
    cluster = replace(load_config("", ("",) * size).cluster, **settings)
    assert predict_startup_victims(cluster, [f"node{n}" for n in present]) == [f"node{n}" for n in victims]
