"""A stop that waits for a process names it while it waits."""

import os
import subprocess

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import run
from tests.support.waiting import eventually

from standfast.errors import UnreachableError
from standfast.operations.daemon_client import make_daemon_client
from standfast.wire.control.protocol import OperateService
from standfast.wire.operations import Operation


@pytest.mark.timeout(600)
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")
def test_process_that_blocks_an_unmount_is_named_on_every_node():
    with rig() as cluster:
        (node, other), source, point = cluster.nodes, cluster.folder / "source", cluster.folder / "point"
        source.mkdir()
        point.mkdir()
        mount = f'<bind-mount name="data" source="{source}" mountpoint="{point}" force_unmount="0"/>'
        cluster.start(cluster.conf(f'<service name="web" autostart="0">{mount}</service>', join_s=120))
        try:
            run(node, f"service enable web --node {node.name}")
            with subprocess.Popen(["cat"], stdin=subprocess.PIPE, cwd=point) as user:
                disable = OperateService(operation=Operation.DISABLE, service="service:web")
                with pytest.raises(UnreachableError):
                    make_daemon_client(node.environment)(disable, timeout_s=1)
                text = f"the stop is waiting for cat (process {user.pid}) to exit"
                eventually(lambda: any(text in one.text for one in other.status().problems))
                assert text in run(other, "why web")
                assert any(text in line.text for line in node.history())
            eventually(lambda: other.service("web").state == "disabled" and text not in str(other.status()))
        finally:
            subprocess.run(["umount", "--quiet", point], check=False)
