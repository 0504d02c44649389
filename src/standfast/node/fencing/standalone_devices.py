"""Operates fence devices from a command, without a daemon."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from standfast.conf.fencing.self_fencing import is_self_fencing
from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing.metadata import AgentMetadata
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog, build_agent_search_path
from standfast.node.fencing.device_checks import explain_why_fence_may_fail, query_device
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.services.gate import AgentCallGate
from standfast.wire.control.fencing import FencePath, Proof, build_skipped_result


@asynccontextmanager
async def open_fence_devices(prefix: str) -> AsyncIterator[FenceDeviceController]:
    """Yield a controller that runs fence agents on this machine."""
    with TemporaryDirectory(prefix="standfast-") as directory:
        async with asyncio.TaskGroup() as tasks:
            path = build_agent_search_path(os.environ.get("PATH", ""))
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
            f'the fence device "{step.device}" cannot fence {node.name}: {text}'
            for node in nodes
            for step in dict.fromkeys(step for method in node.methods for step in method.steps)
            for proof, text in [await _query(devices, node, step, nodes, may_be_off=lambda _: False)]
            if proof is Proof.FAILED
        ]


async def check_inactive_device(
    devices: FenceDeviceController,
    node: ClusterNode,
    method: FenceMethod,
    step: FenceStep,
    nodes: Sequence[ClusterNode],
    *,
    may_be_off: bool,
) -> FencePath:
    """Check one of a node's devices in a configuration that need not be active. Nothing is switched."""
    begun_at = time.monotonic()
    # A fabric device reports every node as off until the active configuration has unfenced it.
    proof, text = await _query(
        devices, node, step, nodes, may_be_off=lambda agent: may_be_off or agent.is_fabric_fencing
    )
    ms = int((time.monotonic() - begun_at) * 1000)
    if proof is not Proof.FAILED and not is_self_fencing(step):
        never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        proof, text = await explain_why_fence_may_fail(devices, node, method, step, never) or (proof, text)
    return FencePath(
        victim=node.nodeid,
        method=method.name,
        device=step.device,
        agent=step.agent,
        proof=proof,
        text=text,
        ms=ms,
    )


async def _query(
    devices: FenceDeviceController,
    node: ClusterNode,
    step: FenceStep,
    nodes: Sequence[ClusterNode],
    *,
    may_be_off: Callable[[AgentMetadata], bool],
) -> tuple[Proof, str]:
    if is_self_fencing(step):
        return build_skipped_result("self-fencing can be checked only after activation")

    async def is_plausible(agent: AgentMetadata, is_off: bool) -> bool:
        return not is_off or may_be_off(agent)

    never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    others = tuple(other.name for other in nodes if other.name != node.name)
    return await query_device(devices, node, step, others, never, is_plausible=is_plausible)
