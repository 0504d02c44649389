"""The example of docs/operate/clones.md, with the unmodified `redis` OCF agent and real servers."""

import shutil
from pathlib import Path

import pytest
from tests.manual.pages import read_example
from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster

AGENT = Path("/usr/lib/ocf/resource.d/heartbeat/redis")
VIRTUAL_IP = "10.1.4.150"

pytestmark = [
    *MARKS,
    pytest.mark.skipif(
        not (AGENT.exists() and shutil.which("redis-server")), reason="needs Redis and resource-agents"
    ),
    pytest.mark.long,
]


def query(cluster: OcfCluster, host: str, command: str) -> str | None:
    return cluster.try_run(
        "core", f"REDISCLI_AUTH=CHOOSE-A-PASSWORD timeout 10 redis-cli -h {host} {command}"
    )


def write_and_replicate(cluster: OcfCluster, key: str, nodes: set[str]) -> str:
    """Write through the virtual IP, wait until all `nodes` have the key, and return the only primary among them."""
    cluster.wait_for(lambda: cluster.find_copies("db") == nodes, "the copies")
    cluster.wait_for(lambda: query(cluster, VIRTUAL_IP, f"set {key} 1") == "OK", f"the write of {key}")
    cluster.wait_for(lambda: all(query(cluster, node, f"get {key}") == "1" for node in nodes), "replication")
    for node in nodes:
        cluster.wait_for(
            lambda n=node: cluster.try_run(n, "standfast node attribute get master-cache"), "a score"
        )
    (primary,) = (
        node
        for node in nodes
        if "master" in cluster.wait_for(lambda n=node: query(cluster, n, "role"), "the role")
    )
    cluster.wait_for(lambda: cluster.find_primaries("db") == {primary}, "the status of the primary")
    return primary


def test_redis_keeps_its_data_through_switchover_node_loss_and_cold_start():
    services, settings = read_example("redis-services"), read_example("redis-settings")
    settings += "repl-diskless-sync-delay 0\n"
    with open_ocf_cluster(services) as cluster:
        nodes = set(cluster.nodes)
        for node in nodes:
            cluster.run(node, "rm -rf /var/lib/redis/*", f"echo '{settings}' >> /etc/redis/redis.conf")
        cluster.start()
        first = write_and_replicate(cluster, "start", nodes)

        lost = min(nodes - {first})
        assert query(cluster, lost, f"replicaof {first} 1") == "OK"  # a closed port
        for command in (f"standfast service move db {lost}", f"clusvcadm -r db -m {lost}"):
            assert "may lose writes" in cluster.run(first, f"! {command} 2>&1")
        assert query(cluster, lost, f"replicaof {first} 6379") == "OK"
        assert write_and_replicate(cluster, "repaired", nodes) == first
        cluster.run(first, f"standfast service move db {lost}")
        assert write_and_replicate(cluster, "switchover", nodes) == lost

        cluster.crash(lost)
        write_and_replicate(cluster, "failover", nodes - {lost})

        # Without the agent's record of the last primary, the cold start would choose the lowest node.
        last = max(nodes - {lost})
        cluster.run(last, f"standfast service move db {last}")
        assert write_and_replicate(cluster, "last", nodes - {lost}) == last
        cluster.power_cycle()
        cluster.start()
        assert write_and_replicate(cluster, "cold", nodes) == last
        cluster.wait_for(
            lambda: query(cluster, lost, "exists start switchover failover last") == "4", "all data"
        )

        # A shutdown cannot be refused, and here it comes before any periodic check has noticed the break.
        for node in nodes - {last}:
            assert query(cluster, node, f"replicaof {last} 1") == "OK"
        assert query(cluster, VIRTUAL_IP, "set unreplicated 1") == "OK"
        cluster.run(last, "standfast node stop --no-check")
        assert "may lack writes" in cluster.run(lost, "standfast why primary:db")
        cluster.start(last)
        assert write_and_replicate(cluster, "returned", nodes) == last
        assert query(cluster, lost, "get unreplicated") == "1"

        assert query(cluster, lost, f"replicaof {last} 1") == "OK"
        cluster.run(last, f"clusvcadm -r db -m {lost} --force")
        assert write_and_replicate(cluster, "forced", nodes) == lost

        for node in nodes - {lost}:
            assert query(cluster, node, f"replicaof {lost} 1") == "OK"
        cluster.run(lost, "standfast node stop --no-check")
        cluster.run(last, f"! standfast service move db {last}")
        cluster.run(last, f"standfast service move db {last} --force")
        assert write_and_replicate(cluster, "accepted", nodes - {lost}) == last


@pytest.mark.parametrize("is_stale", [True, False], ids=["stale copies", "hung primary"])
def test_failover_waits_for_force_only_if_the_copies_were_stale_before(is_stale):
    settings = read_example("redis-settings") + "repl-diskless-sync-delay 0\n"
    with open_ocf_cluster(read_example("redis-services")) as cluster:
        nodes = set(cluster.nodes)
        for node in nodes:
            cluster.run(node, "rm -rf /var/lib/redis/*", f"echo '{settings}' >> /etc/redis/redis.conf")
        cluster.start()
        primary = write_and_replicate(cluster, "start", nodes)
        survivors = nodes - {primary}
        survivor = min(survivors)
        if is_stale:
            for node in survivors:
                assert query(cluster, node, f"replicaof {primary} 1") == "OK"
            assert query(cluster, VIRTUAL_IP, "set unreplicated 1") == "OK"
        else:
            cluster.run(primary, "kill -STOP $(cat /run/redis/*.pid)")

        def count_failures() -> int:
            return cluster.run(survivor, "standfast status || true").count("reports stopped replication on")

        cluster.wait_for(lambda: count_failures() >= len(survivors), "the failed checks")
        if is_stale:
            stored = "grep -rqaE 'stale_copies[^0-9]{1,9}[0-9],[0-9]' /var/lib/standfast"
            cluster.wait_for(lambda: cluster.try_run(survivor, stored) is not None, "their confirmation")
        cluster.crash(primary)
        if is_stale:
            cluster.wait_for(
                lambda: "may lack writes" in cluster.run(survivor, "standfast why primary:db || true"),
                "the refusal",
            )
            assert cluster.find_primaries("db") == set()
            cluster.run(survivor, f"standfast service move db {survivor} --force")
        write_and_replicate(cluster, "failover", survivors)
