"""Runs a resource operation from a configuration file on this machine, without a cluster or daemon."""

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import InstalledAgents
from standfast.node.files.node_paths import prepare_output_directory
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.walker import ResourceTreeWalker, WalkContext, WalkResult
from standfast.resources.agent_call import AgentOperation
from standfast.resources.resource import ResourceNode
from standfast.resources.rg_test_operation import begin_test_operation
from standfast.resources.roles import begin_clone_walk
from standfast.wire.paths import AGENT_OUTPUT, PREFIX_VARIABLE, paths_under


class AgentContext(Struct, frozen=True, kw_only=True):
    """The available agents, the prefix of their files, and the program search path of the built-in agents."""

    agents: InstalledAgents
    prefix: str
    path: str
    nodename: str = ""


async def run_offline_operation(
    context: AgentContext,
    trees: Sequence[tuple[ResourceNode, ResourceNode]],
    operation: AgentOperation,
    target: str | None,
) -> list[WalkResult]:
    """Run `operation` on each subtree in sequence. `trees` contains pairs of a service's root and a subtree.

    `target` is the destination node of a migration.
    """
    with TemporaryDirectory(prefix="rg_test-") as directory:
        async with asyncio.TaskGroup() as tasks:
            server = ForkServer(_build_environment(context), tasks)
            walker = ResourceTreeWalker(
                AgentExecutor(Path(directory), server),
                AgentCallGate(lambda: None),
                context.agents.programs,
                output_directory=_open_output_directory(context.prefix) or Path(directory),
                prefix=context.prefix,
                nodename=context.nodename,
            )
            never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            walked = []
            for root, subtree in trees:
                errand = WalkContext(
                    service=ServiceName(f"{root.type}:{root.name}"),
                    root=root,
                    running=tuple,
                    cancel=never,
                    target=target,
                )
                if operation is AgentOperation.STOP and await walker.find_promoted(errand, subtree):
                    await walker.execute(errand, begin_clone_walk(subtree, AgentOperation.DEMOTE))
                walked.append(await walker.execute(errand, begin_test_operation(subtree, operation)))
            await server.close()
    return walked


def _open_output_directory(prefix: str) -> Path | None:
    """Return the daemon's agent output directory if it is writable, so that an agent's files last from start to stop."""
    directory = Path(paths_under(prefix).run_dir, AGENT_OUTPUT)
    try:
        prepare_output_directory(directory)
    except OSError:
        return None
    return directory if os.access(directory, os.W_OK) else None


def _build_environment(context: AgentContext) -> tuple[tuple[str, str], ...]:
    prefix = ((PREFIX_VARIABLE, context.prefix),) if context.prefix else ()
    return (("PATH", context.path), ("LANG", "C.UTF-8"), *prefix)
