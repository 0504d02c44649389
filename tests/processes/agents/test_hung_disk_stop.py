"""The stop of a file system gives up on a hung disk long before its timeout, and the unmount stays known to the daemon."""

import asyncio
import os
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.support.waiting import eventually

from standfast.agents.storage.hung_disk import read_uncached
from standfast.ids import ServiceName
from standfast.lab.shared_disk import SharedDisk
from standfast.linux.block_device import is_in_use
from standfast.node.agents.executor import AgentCommand, AgentOutcome
from standfast.node.tests.small_node import Node, on_node
from standfast.resources.agent_call import STILL_HERE
from standfast.wire.agent_calls import DEADLINE_VARIABLE, NODE_VARIABLE

pytestmark = [pytest.mark.system, pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")]

STOP_TIMEOUT_S = 600
UUTILS = "/usr/lib/cargo/bin/coreutils"  # Ubuntu's; a direct read of its dd can fail at once with EINVAL


async def run_fs_agent(node: Node, operation: str, device: str) -> AgentOutcome:
    environment = {
        "PATH": f"{UUTILS}:{os.environ['PATH']}",
        "OCF_RESOURCE_INSTANCE": "fs:data",
        "OCF_RESKEY_device": device,
        "OCF_RESKEY_mountpoint": str(node.folder / "data"),
        "STANDFAST_PREFIX": str(node.folder),
        NODE_VARIABLE: "vapp1",
        DEADLINE_VARIABLE: str(time.monotonic() + STOP_TIMEOUT_S),
    }
    command = AgentCommand(
        program="fs",
        arguments=(operation,),
        environment=tuple(environment.items()),
        timeout_ms=STOP_TIMEOUT_S * 1000,
        record=f"db.{operation}",
    )
    return await node.agency.run(command, asyncio.get_running_loop().create_future())


def test_device_that_refuses_direct_io_is_still_read() -> None:
    with pytest.raises(OSError, match="Invalid argument"):
        os.open("/dev/zero", os.O_RDONLY | os.O_DIRECT)
    read_uncached("/dev/zero")


@pytest.mark.parametrize("has_private_mount", [False, True])
def test_stop_on_a_hung_disk_fails_with_a_remedy_and_succeeds_after_the_repair(
    tmp_path: Path, has_private_mount: bool
) -> None:
    async def work(node: Node) -> None:
        with SharedDisk(tmp_path, ["vapp1"], size=16 << 20) as disk, ExitStack() as stack:
            device = disk.devices["vapp1"]
            await asyncio.to_thread(subprocess.run, ("mkfs.ext4", "-q", device), check=True)
            assert (await run_fs_agent(node, "start", device)).exit_code == 0
            (tmp_path / "data/unwritten").write_text("row")
            if has_private_mount:
                words = ("unshare", "--mount", "sh", "-c", "echo; exec cat")
                holder = stack.enter_context(
                    subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                )
                stack.callback(disk.recover, "vapp1")
                holder.stdout.readline()
            disk.hang("vapp1")

            stopped = await run_fs_agent(node, "stop", device)

            assert (stopped.exit_code, stopped.is_blocked) == (STILL_HERE, True)
            assert stopped.output.endswith("or fail over with: standfast fence node vapp1\n")
            assert node.agency.hung.describe_for_service(ServiceName("db"))
            disk.recover("vapp1")
            eventually(lambda: not node.agency.hung.describe_for_service(ServiceName("db")))
            assert (await run_fs_agent(node, "stop", device)).exit_code == 0
            assert not is_in_use(device)

    on_node(tmp_path, work)
