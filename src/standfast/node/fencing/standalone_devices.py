"""Operates fence devices from a command, without a daemon."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from standfast.conf.fencing.fence_agent_quirks import MANUAL, agent_name
from standfast.conf.model import ClusterNode, FenceStep
from standfast.fencing.method import DeviceTask
from standfast.fencing.method_execution import IS_OFF
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog
from standfast.node.corosync.corosync_process import SBIN
from standfast.node.fencing.device_checks import ASK_MS_MAX
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.services.gate import AgentCallGate


@asynccontextmanager
async def open_fence_devices(prefix: str) -> AsyncIterator[FenceDeviceController]:
    """Yield a controller that runs fence agents on this machine."""
    with TemporaryDirectory(prefix="standfast-") as directory:
        async with asyncio.TaskGroup() as tasks:
            path = f"{os.environ.get('PATH', '')}:{SBIN}"
            server = ForkServer((("PATH", path), ("LANG", "C.UTF-8")), tasks)
            executor = AgentExecutor(Path(directory), server)
            yield FenceDeviceController(
                executor, AgentCallGate(lambda: None), FenceAgentCatalog(executor, path, prefix)
            )
            await server.close()


async def check_devices_of_running_nodes(nodes: list[ClusterNode], prefix: str) -> list[str]:
    """Query the fence devices of nodes that are known to be on, and return a message for each that fails."""
    async with open_fence_devices(prefix) as devices:
        return [
            f'the fence device "{step.device}" cannot fence {node.name}: {reason}'
            for node in nodes
            for step in dict.fromkeys(step for method in node.methods for step in method.steps)
            if agent_name(step.agent) not in MANUAL and (reason := await _query(devices, step, node.name))
        ]


async def _query(devices: FenceDeviceController, step: FenceStep, node: str) -> str:
    never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    metadata = await devices.catalog.get_metadata(devices.catalog.resolve_agent(step), never)
    action = "status" if metadata is None or "status" in metadata.actions else "monitor"
    task = DeviceTask(step=0, device=step, action="")
    answer = await devices.run_action(task, action, node, never, ASK_MS_MAX)
    if action == "status" and answer.exit_code == IS_OFF:
        return "it reports the running node as off"
    return "" if answer.exit_code == 0 else answer.reason
