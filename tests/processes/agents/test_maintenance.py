"""Maintenance mode with real daemons and agents: manual changes, a stopped stack and a lost node."""

import json

from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster

pytestmark = MARKS

SERVICES = """
<service name="web"><ip address="10.1.4.150"/></service>
<clone primaries="1"><service name="db"><ocf.heartbeat.Stateful name="db" state="/run/db"/></service></clone>
"""
ADD, DELETE = (f"ip address {verb} 10.1.4.150/24 dev eth0" for verb in ("add", "delete"))


def find_address(cluster: OcfCluster) -> list[str]:
    return [node for node in cluster.nodes if "10.1.4.150" in cluster.run(node, "ip -brief address")]


def wait_until_started(cluster: OcfCluster) -> None:
    def list_states() -> set[tuple]:
        return {(one.state, one.unconfirmed_on, one.under_way) for one in cluster.list_services()}

    cluster.wait_for(lambda: list_states() == {("started", (), False)}, "all services")


def run_refused(cluster: OcfCluster, node: str, command: str) -> str:
    return cluster.run(node, f"! {command} 2>&1 </dev/null")


def test_manual_changes_are_shown_and_adopted() -> None:
    with open_ocf_cluster(SERVICES, 2) as cluster:
        cluster.start()
        wait_until_started(cluster)
        (owner,), primary = find_address(cluster), cluster.wait_for_primary("db")
        (other,), (secondary,) = set(cluster.nodes) - {owner}, set(cluster.nodes) - {primary}
        promoted, unpromoted = (cluster.run(node, "cat /run/db") for node in (primary, secondary))

        cluster.run(owner, "standfast cluster maintenance on")
        assert "maintenance mode" in run_refused(cluster, other, "clusvcadm -r web")
        for node in cluster.nodes:
            assert "services are left running" in cluster.run(node, "standfast node stop --keep-services")
        cluster.start()
        wait_until_started(cluster)
        assert "maintenance mode: services are not monitored" in cluster.run(other, "standfast status")

        cluster.run(other, ADD)
        cluster.run(secondary, f"echo {promoted} >/run/db")
        assert "is promoted on node1 and node2" in run_refused(
            cluster, owner, "standfast cluster maintenance off --yes --force"
        )
        cluster.run(primary, f"echo {unpromoted} >/run/db")
        assert "runs on several nodes" in run_refused(
            cluster, owner, "standfast cluster maintenance off --yes"
        )
        cluster.run(owner, DELETE)
        assert f"service:web has moved from {owner} to {other}" in run_refused(
            cluster, owner, "standfast cluster maintenance off"
        )

        written = cluster.run(secondary, "stat -c %y /run/db")
        result = json.loads(cluster.run(owner, "standfast cluster maintenance off --yes --json"))
        assert [(one["kind"], one["subject"]) for one in result["differences"]] == [
            ("moved", "primary:db"),
            ("moved", "service:web"),
        ]
        wait_until_started(cluster)
        assert (find_address(cluster), cluster.find_primaries("db")) == ([other], {secondary})
        assert cluster.run(secondary, "stat -c %y /run/db") == written
        report = cluster.run(owner, "standfast report")
        assert "maintenance mode, so not monitored" in report

        cluster.run(owner, "standfast service freeze db")
        cluster.run(primary, f"echo {promoted} >/run/db")
        assert "it stays frozen" in run_refused(cluster, owner, "standfast service unfreeze db")
        cluster.run(secondary, f"echo {unpromoted} >/run/db")
        written = [cluster.run(node, "stat -c %y /run/db") for node in cluster.nodes]
        cluster.run(owner, "standfast service unfreeze db")
        wait_until_started(cluster)
        assert cluster.find_primaries("db") == {primary}
        assert [cluster.run(node, "stat -c %y /run/db") for node in cluster.nodes] == written

        cluster.run(owner, "standfast cluster maintenance on")
        cluster.run(other, "standfast node stop")
        assert f"{other} could not be probed" in run_refused(
            cluster, owner, "standfast cluster maintenance off --yes"
        )
        assert find_address(cluster) == [other]
        assert f"start service:web on {owner}" in cluster.run(
            owner, "standfast cluster maintenance off --yes --force"
        )
        cluster.wait_for(lambda: "10.1.4.150" in cluster.run(owner, "ip -brief address"), "the failover")
        assert other in cluster.run(owner, "standfast fence history")
