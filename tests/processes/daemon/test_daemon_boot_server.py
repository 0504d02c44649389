"""Changes on diskless nodes, with real daemons and the boot server's follower; a script replaces `ssh`."""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.boot.cluster_conf_nodes import read_configuration, write_configuration
from standfast.boot.identity.identities import collect_node_files, is_stale, read_shared_contents
from standfast.boot.settings_store import create_site, lock_directory
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.tests.known_key import put_site_key

BIN = Path(sys.executable).parent
FOLLOW = """import sys, threading
from standfast.boot.cluster_conf_sync import follow_active_config
from standfast.boot.site.paths import boot_paths_under
follow_active_config(boot_paths_under(sys.argv[1]), print, threading.Event())
"""
SSH = """#!/bin/sh
while [ "$1" != -- ]; do host=$1; shift; done; shift
root=$(cat "${0%/*}/$host")
STANDFAST_PREFIX=${root:?} exec sh -c "$*"
"""


class BootServer:
    """The files of a boot server, and the two nodes that have booted with them."""

    def __init__(self, directory: Path, cluster: Rig, services: str = "") -> None:
        self.cluster = cluster
        self.proposed: dict[int, str] = {}
        self.paths = boot_paths_under(str(directory))
        nodes = tuple(
            BootNode(name=n.name, macs=(f"00:0c:29:10:52:d{n.nodeid}",), address=f"10.1.4.20{n.nodeid}")
            for n in cluster.nodes
        )
        self.site = Site(
            network="10.1.4.0/24",
            address="10.1.4.1",
            interface="eth0",
            domain="test",
            www=f"{directory}/www",
            nodes=nodes,
        )
        create_site(self.paths, self.site)
        put_site_key(self.paths)
        write_configuration(self.paths, cluster.conf(services))
        Path(self.paths.machine_secrets_dir).mkdir(parents=True)
        (directory / "ssh").write_text(SSH)
        (directory / "ssh").chmod(0o755)
        for entry, node in zip(nodes, cluster.nodes, strict=True):
            Path(self.paths.machine_secrets_dir, node.name).write_text("5e" * 32)
            (directory / f"root@{entry.address}").write_text(str(node.root))
        self.boot_nodes()

    def boot_nodes(self) -> None:
        """Start all nodes with the files that the server has for them."""
        shared = read_shared_contents(self.paths, self.site)
        for entry, node in zip(self.site.nodes, self.cluster.nodes, strict=True):
            for name, file in collect_node_files(self.paths, self.site, entry, shared).items():
                if name.startswith("etc/cluster/"):
                    (node.root / name).write_bytes(file.data)
        self.cluster.start(read_configuration(self.paths))

    def cut_power(self) -> None:
        """Power off all nodes, which lose their files."""
        for node in self.cluster.nodes:
            node.freeze()  # neither may fence the other
        for node in self.cluster.nodes:
            node.power_off()
            shutil.rmtree(node.state_dir)
            shutil.rmtree(node.run_dir)

    @contextmanager
    def serve(self) -> Iterator[None]:
        """Follow the nodes for the duration of the block."""
        environment = {"PATH": f"{self.paths.prefix}:{BIN}:{os.environ['PATH']}"}
        words = (sys.executable, "-c", FOLLOW, self.paths.prefix)
        with subprocess.Popen(words, env=environment, start_new_session=True) as process:
            try:
                yield
            finally:
                os.killpg(process.pid, signal.SIGKILL)

    def boots_with(self, version: int) -> bool:
        """Whether this version is in the server's cluster.conf and in every node's boot files."""
        paths, site = self.paths, self.site
        with lock_directory(paths.state_dir):  # the nodes' fence race histories keep arriving
            shared = read_shared_contents(paths, site)
            return read_configuration(paths) == self.proposed[version] and not any(
                is_stale(paths, site, node, collect_node_files(paths, site, node, shared))
                for node in site.nodes
            )

    def change(self, version: int, command: str) -> str:
        """Activate a version on the first node, and return the command's output; {} stands for the file."""
        node = self.cluster.nodes[0]
        file = node.root / "new.conf" if "{}" in command else node.conf
        text = self.cluster.conf(version=version)
        if "--full-stop" in command:  # it accepts only a change that needs a full stop
            text = text.replace('two_node="1" expected_votes="1"', "")
            text = text.replace("</clusternodes>", '<clusternode name="vapp3" nodeid="3"/></clusternodes>')
        self.proposed[version] = text
        file.write_text(text)
        done = run(node, *command.format(file).split())
        assert done.returncode == 0, done
        return done.stdout + done.stderr


def run(node: Node, program: str, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        (BIN / program, *words), env=node.environment, capture_output=True, text=True, check=False
    )


def list_alerts(node: Node) -> list[str]:
    return [
        problem.about
        for problem in node.status().problems or ()
        if "only in RAM" in problem.text
        for _node in problem.subjects
    ]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[BootServer]:
    with rig() as cluster:
        yield BootServer(tmp_path, cluster)


def test_warning_lasts_until_a_boot_server_returns_and_then_changes_wait_for_it(server: BootServer) -> None:
    other = server.cluster.nodes[1]
    assert "Warning: version 2 of cluster.conf exists only in RAM" in server.change(2, "ccs_tool update {}")
    eventually(lambda: len(list_alerts(other)) == 2)
    assert len(set(list_alerts(other))) == 1  # one alert for the cluster
    assert "only in RAM" in run(other, "standfast", "status").stdout
    with server.serve():
        eventually(lambda: not list_alerts(other))
        assert server.boots_with(2)
        for version, command in enumerate(
            ("ccs_tool update {}", "standfast config apply --full-stop --yes {}"), 3
        ):
            assert "RAM" not in server.change(version, command)
            assert server.boots_with(version)


def test_other_commands_warn_without_a_boot_server(server: BootServer) -> None:
    commands = (
        "standfast config apply --yes {}",
        "cman_tool version -r 3",
        "standfast config apply --full-stop --yes {}",
    )
    for version, command in enumerate(commands, 2):
        assert f"Warning: version {version} of cluster.conf exists only in RAM" in server.change(
            version, command
        )


def test_running_nodes_get_host_entries_and_keep_their_own(server: BootServer) -> None:
    node = server.cluster.nodes[0]
    name = "0x7f000009"  # spelled like a host name, but the daemons resolve it without a name server
    hosts, proposal = node.root / "etc/hosts", node.root / "new.conf"
    hosts.write_text(f"192.0.2.7 added-by-hand\n192.0.2.8 {name}\n")
    Path(server.paths.prefix, "etc/hosts").write_text(f"192.0.2.9 {name}\n192.0.2.10 unrelated\n")
    text = server.cluster.conf(version=2)
    device = f'<fencedevice name="pdu" agent="fence_dummy" ipaddr="{name}"/>'
    text = text.replace("</fencedevices>", f"{device}</fencedevices>")
    proposal.write_text(
        text.replace("</fence>", '<method name="pdu"><device name="pdu"/></method></fence>', 1)
    )
    done = run(node, "ccs_tool", "update", str(proposal))
    assert done.returncode == 0, done
    with server.serve():
        eventually(lambda: "192.0.2.9" in hosts.read_text())
    entries = [line for line in hosts.read_text().splitlines() if line.startswith("192.")]
    assert entries == [f"192.0.2.9 {name}", "192.0.2.7 added-by-hand"]


def test_decisions_survive_an_outage_once_a_boot_server_has_stored_them(tmp_path: Path) -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        server = BootServer(tmp_path, cluster, cluster.service("web") + cluster.service("db"))
        first, _second, third = cluster.nodes

        def decide(command: str) -> str:
            done = run(first, "standfast", *command.split())
            assert done.returncode == 0, done
            return done.stdout + done.stderr

        assert "decision exists only in RAM" in decide("service disable web")
        eventually(lambda: len(list_alerts(third)) == 3)
        with server.serve():
            eventually(lambda: not list_alerts(third))
            assert "RAM" not in decide("node standby --yes vapp1") + decide("service ban --yes db vapp2")
        server.cut_power()
        server.boot_nodes()
        assert cluster.owner("db") is third
        assert first.service("web").state == "disabled"
        with server.serve():
            decide("service enable web")  # in an epoch with a lower number than before
            eventually(lambda: not list_alerts(first))
        server.cut_power()
        server.boot_nodes()
        assert cluster.owner("web") is not first
