"""A promotable clone on real daemons, with a small stateful agent."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster

from standfast.lab.client_protocol import DaemonAction

pytestmark = MARKS

AGENT = Path(__file__).parents[2] / "support/stateful_agent.sh"
CLONE = '<clone copies="all" primaries="1"><service name="db"><ocf.test.stateful name="r" score="5"/></service></clone>'


@pytest.fixture
def cluster() -> Iterator[OcfCluster]:
    with open_ocf_cluster(CLONE, 2) as made:
        for node in made.nodes:
            made.run(node, f"install -D {AGENT} /usr/lib/ocf/resource.d/test/stateful")
        yield made


def wait_for_calls(cluster: OcfCluster, node: str, pattern: str) -> None:
    """Wait until the agent's calls on a node, apart from monitors, end with the pattern."""

    def matches() -> bool:
        calls = [call for call in cluster.run(node, "cat /r.calls").split() if call != "monitor"]
        return bool(re.search(f"(^| ){pattern}$", " ".join(calls)))

    cluster.wait_for(matches, f"the calls {pattern} on {node}")


def test_switchover_failover_and_daemon_exit(cluster: OcfCluster) -> None:
    cluster.start()
    cluster.wait_for(lambda: len(cluster.find_copies("db")) == 2, "both copies")
    first = cluster.wait_for_primary("db")
    (second,) = set(cluster.nodes) - {first}

    cluster.run(first, f"clusvcadm -r primary:db -m {second}")
    wait_for_calls(cluster, first, "pre-demote demote post-demote pre-promote post-promote")
    wait_for_calls(cluster, second, "pre-demote post-demote pre-promote promote post-promote")

    cluster.crash(second)
    wait_for_calls(cluster, first, "post-stop pre-promote promote post-promote")
    assert cluster.run(first, "cat /r.role") == "primary"
    cluster.wait_for_primary("db", other_than=second)
    assert f"1 of 2 copies running ({first}); primary on {first}" in cluster.run(first, "standfast why db")
    assert f"the copy of service:db on {second} is stopped" in cluster.run(
        first, f"standfast why db {second}"
    )
    assert "primary:db" in cluster.run(first, "clustat -s db")

    cluster.lab.operate_daemon(first, DaemonAction.STOP)
    wait_for_calls(cluster, first, "demote (post-demote pre-stop )?stop")


def test_rg_test_demotes_before_it_stops(cluster: OcfCluster) -> None:
    cluster.run(
        "node1", "echo primary >/r.role", f"rg_test test {cluster.directory}/cluster.conf stop service db"
    )
    assert cluster.run("node1", "cat /r.calls").split() == ["monitor", "demote", "stop"]
