"""The DLM fence proxy and `service clvmd|gfs2` against real daemons. Needs no kernel module."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.processes.daemon.rig import WAIT_S_MAX, Node, rig
from tests.support.waiting import eventually

from standfast.ids import NodeId
from standfast.wire.control.fencing import ConfirmFenced
from standfast.wire.control.protocol import Acknowledged, AcknowledgeFencing, Failure

pytestmark = pytest.mark.lab


@contextmanager
def run_proxy(node: Node, request: str = "node=2\nfail_time=1\n") -> Iterator[subprocess.Popen[str]]:
    command = (sys.executable, "-m", "standfast.agents.dlm.fence_proxy")
    with subprocess.Popen(
        command, env=node.environment, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as proxy:
        try:
            proxy.stdin.write(request)
            proxy.stdin.close()
            yield proxy
        finally:
            proxy.kill()


def run_storage_status(node: Node, *options: str) -> subprocess.CompletedProcess[str]:
    command = (Path(sys.executable).with_name("standfast"), "storage", "status", *options)
    return subprocess.run(command, env=node.environment, capture_output=True, text=True, check=False)


def test_proxy_waits_for_the_clusters_fencing() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(daemon='post_fail_delay="-1"', join_s=300))
        first, second = cluster.nodes
        assert "is a member" in first.ask(ConfirmFenced(NodeId(2))).text
        second.power_off()
        eventually(lambda: (seen := first.sees("vapp2")) and seen.victim)
        with run_proxy(first) as proxy:
            assert "vapp2 has not been fenced yet" in proxy.stderr.readline()
            first.kill()
            assert proxy.wait(WAIT_S_MAX) == 1
        first.start()
        eventually(lambda: (seen := first.sees("vapp2")) and seen.victim)
        assert isinstance(first.ask(ConfirmFenced(NodeId(2))), Failure)
        with run_proxy(first) as proxy:
            eventually(lambda: isinstance(first.ask(AcknowledgeFencing("vapp2")), Acknowledged))
            assert proxy.wait(WAIT_S_MAX) == 0
        assert cluster.power.power["vapp2"] == "on"  # the proxy never uses a fence device
        with run_proxy(first, "node=vapp2\n") as proxy:
            assert proxy.wait(WAIT_S_MAX) == 1


def test_node_without_a_working_lock_manager_runs_services_and_leaves_cleanly() -> None:
    with rig() as cluster:
        cluster.start(
            cluster.conf(cluster.service("web"), join_s=300).replace("<rm", '<dlm enabled="1"/><rm')
        )
        first, second = cluster.nodes
        cluster.owner("web")
        eventually(lambda: "the lock manager needs corosync" in str(first.status()))
        eventually(lambda: isinstance(first.ask(ConfirmFenced(NodeId(2))), Acknowledged))
        command = (sys.executable, "-m", "standfast.agents.dlm.init_service", "gfs", "restart")
        assert subprocess.run(command, env=first.environment, check=False).returncode == 2
        eventually(
            lambda: (
                "needs corosync"
                in str(json.loads(run_storage_status(first, "--json").stdout or "{}").get("items"))
            )
        )
        assert second.end() == 0
        offline = run_storage_status(second)
        assert (offline.returncode, "not running" in offline.stderr) == (1, True), offline.stderr
        assert "Traceback" not in offline.stderr
        eventually(lambda: (seen := first.sees("vapp2")) and not seen.manager)
        eventually(lambda: isinstance(first.ask(ConfirmFenced(NodeId(2))), Acknowledged))
        assert not first.has_seen_a_fencing()
