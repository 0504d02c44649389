"""Clones of real processes in the lab, operated with the commands that an administrator uses."""

import pytest
from tests.processes.agents.ocf_cluster import MARKS, OcfCluster, open_ocf_cluster

pytestmark = MARKS

SERVICE = '<service name="web"><process name="web" command="/bin/sleep 7001" startup_wait="1"/></service>'


def list_processes(cluster: OcfCluster) -> list[str]:
    """Return the PID and command of the service's process on each node, or ""."""
    return [cluster.try_run(node, "pgrep -af '^/bin/sleep 700'") or "" for node in cluster.nodes]


def expect_copies(cluster: OcfCluster, *numbers: int) -> None:
    nodes = {f"node{number}" for number in numbers}
    cluster.wait_for(lambda: cluster.find_copies("web") == nodes, f"copies on {nodes}")
    assert [bool(line) for line in list_processes(cluster)] == [node in nodes for node in cluster.nodes]


def edit_config(cluster: OcfCluster, expression: str) -> None:
    edit = f"sed '{expression}' /etc/cluster/cluster.conf >/run/new"
    cluster.run("node1", edit, "ccs -f /run/new --incversion", "ccs_tool update /run/new")


def is_explained(cluster: OcfCluster, text: str) -> bool:
    return any(text in one.because for one in cluster.list_services())


def test_operating_two_copies_on_three_nodes() -> None:
    with open_ocf_cluster(f'<clone copies="2">{SERVICE}</clone>') as cluster:
        cluster.start()
        expect_copies(cluster, 1, 2)
        assert "copy:web@node3 is now running" in cluster.run(
            "node1", "standfast service move copy:web@node2 node3"
        )
        expect_copies(cluster, 1, 3)
        assert "the clone continues on node1, node2" in cluster.run(
            "node1", "standfast node standby node3 --yes"
        )
        expect_copies(cluster, 1, 2)
        cluster.run("node1", "standfast node unstandby node3 --yes")
        expect_copies(cluster, 1, 3)

        before = set(list_processes(cluster))
        cluster.run("node2", "clusvcadm -R web")
        assert before & set(list_processes(cluster)) == {""}
        cluster.run("node2", "standfast cluster rollout --settle 0 -- /bin/true")
        expect_copies(cluster, 1, 3)

        cluster.run("node2", "standfast service disable web")
        expect_copies(cluster)
        assert "copy:web@node3 is enabled" in cluster.run("node2", "standfast service enable web -m node3")
        cluster.run("node2", "clusvcadm -e web")
        expect_copies(cluster, 1, 3)
        assert "it is a spare" in cluster.run("node2", "clusvcadm -e web -m node2 2>&1")
        cluster.crash("node3")
        expect_copies(cluster, 1, 2)


@pytest.mark.long
def test_converting_and_changing_a_clone() -> None:
    with open_ocf_cluster(SERVICE, 2) as cluster:
        cluster.start()
        cluster.wait_for(
            lambda: any(one.state == "started" for one in cluster.list_services()), "the service"
        )
        edit_config(cluster, "s|<service |<clone>&|; s|</service>|&</clone>|")
        expect_copies(cluster, 1, 2)

        survivor = list_processes(cluster)[1]
        edit_config(cluster, "s|sleep 7001|sleep never|")
        cluster.wait_for(lambda: is_explained(cluster, "it will be retried"), "the failure of the first copy")
        cluster.run("node2", "standfast node restart-daemon")
        cluster.wait_for(lambda: is_explained(cluster, "copy:web@node1 failed with the new one"), "the pause")
        assert list_processes(cluster) == ["", survivor]

        edit_config(cluster, "s|sleep never|sleep 7002|")
        cluster.wait_for(lambda: all("7002" in line for line in list_processes(cluster)), "the new command")

        edit_config(cluster, "s|</*clone>||g")
        expected = [("service:web", "started")]
        cluster.wait_for(
            lambda: [(s.name, s.state) for s in cluster.list_services()] == expected, "one service"
        )
        assert list_processes(cluster).count("") == 1
