"""Impaired nodes in the status and in placement, on the complete state machine of each node."""

import pytest

from standfast.cluster.health_entries import Remark
from standfast.cluster.participant_events import HealthChecked
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_readiness import FOLLOWER, WEB, read_status
from standfast.wire.health import Check, WarningFields


def warn(cluster, node, check=Check.DISK_FAILURE, service=""):
    remark = Remark(service, "it is sick; repair it", check.value, WarningFields("it is sick", "repair it"))
    cluster.world.feed(cluster.world.machines[node], HealthChecked(remarks=(remark,)))
    cluster.tell("settle")


@pytest.mark.parametrize("services", [(WEB,), (WEB, FOLLOWER)])
@pytest.mark.parametrize(
    ("check", "nodes", "expected"),
    [(Check.DISK_FAILURE, [2], 1), (Check.DNS, [2], 2), (Check.DISK_FAILURE, [1, 2], 2)],
)
def test_impaired_node_is_the_last_choice_of_a_failover(services, check, nodes, expected):
    cluster = ConstrainedCluster(*services)
    for node in nodes:
        warn(cluster, node, check)
    cluster.tell("dies 3")
    assert set(cluster.placed.values()) == {expected}


@pytest.mark.parametrize("nodes", [[3], [1, 2, 3]])
def test_impairment_is_shown_and_moves_nothing(nodes):
    cluster = ConstrainedCluster(WEB)
    for node in nodes:
        warn(cluster, node)
    assert cluster.placed == {"web": 3}
    assert [one.nodeid for one in read_status(cluster).nodes if one.impairment == "it is sick"] == nodes


def test_preference_passes_over_an_impaired_node():
    cluster = ConstrainedCluster(WEB, '<service name="app"><colocate service="web" required="0"/></service>')
    warn(cluster, 2)
    cluster.tell("ask -r service:web by=1 on=2")
    assert cluster.placed == {"web": 2, "app": 3}
    assert "the node is impaired: it is sick" in cluster.explain_nodes("service:app")
