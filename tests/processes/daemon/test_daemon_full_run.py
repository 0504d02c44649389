"""A node whose /run has no room left: what runs there goes on, and can be stopped and started."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, rig

from standfast.ids import ServiceName
from standfast.wire.control.protocol import OperateService, ServiceOperationResult
from standfast.wire.operations import Code, Operation

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount"),
]


@contextmanager
def small_disk(folder: Path) -> Iterator[None]:
    """Mount a disk of 1 MiB."""
    folder.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "run", folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill(folder: Path) -> None:
    """Take all the room that is left."""
    with (folder / "filler").open("wb", buffering=0) as filler, suppress(OSError):
        while filler.write(bytes(4096)):
            pass


def operate(node: Node, operation: Operation) -> Code:
    answer = node.ask(OperateService(operation=operation, service=ServiceName("service:web")))
    assert isinstance(answer, ServiceOperationResult)
    return answer.code


def test_service_is_adopted_stopped_and_started_although_run_is_full() -> None:
    with rig("vapp1") as cluster, small_disk(cluster.nodes[0].run_dir):
        node = cluster.nodes[0]
        cluster.start(cluster.conf(cluster.service("web")))
        pid = cluster.owner("web").pid_of("web")
        fill(node.run_dir)
        node.kill()
        node.start()
        cluster.wait_online(node)
        cluster.owner("web")
        assert (node.runs("web"), node.pid_of("web")) == (True, pid)
        assert (operate(node, Operation.DISABLE), node.runs("web")) == (Code.SUCCESS, False)
        assert (operate(node, Operation.ENABLE), node.runs("web")) == (Code.SUCCESS, True)
