"""What runs the agents of one daemon, in the test's own process, with a script that does what the test tells it."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from pathlib import Path

from tests.support.async_waits import written

from standfast.conf.load import load
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.installed_agents import AgentProgram
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.trees import ServiceDefinitions
from standfast.node.services.walker import SHORTAGE_S_MAX, ResourceTreeWalker, WalkContext, WalkResult
from standfast.node.tests.undying import undying
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode
from standfast.resources.walk import WalkTransition, begin_start_walk, begin_stop_walk

WAIT_S_MAX = 60.0
CONF = """<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes><rm>
<resources><script name="disk" file="{file}"/></resources>
<service name="web"><script ref="disk"/></service><service name="mail"><script ref="disk"/></service></rm></cluster>"""


class Node:
    """What runs the agents of one daemon, and a script that does what a test tells it."""

    def __init__(
        self, folder: Path, tasks: asyncio.TaskGroup, shortage_s_max: float = SHORTAGE_S_MAX
    ) -> None:
        self.folder = folder
        self.notes = folder / "agents"
        self.notes.mkdir(exist_ok=True)
        self.tasks = tasks
        self.server = ForkServer(tuple(os.environ.items()), tasks)
        self.agency = AgentExecutor(self.notes, self.server)
        programs = {kind: AgentProgram(kind, "/") for kind in ("service", "script")}
        self.walker = ResourceTreeWalker(
            self.agency,
            AgentCallGate(lambda: None),
            programs,
            output_directory=folder,
            prefix=str(folder),
            shortage_s_max=shortage_s_max,
            slow_s=0.1,
        )
        self.told: asyncio.Queue[tuple[str, str, str]] = asyncio.Queue()
        loaded = load("cluster.conf", CONF.format(file=folder / "disk").encode()).cluster
        assert loaded is not None
        self._definitions = ServiceDefinitions(BUILTIN_AGENTS)
        self._definitions.activate(loaded)

    def script(self, text: str) -> None:
        """Say what the service's script does; $1 is the operation."""
        beside = self.folder / "beside"
        beside.write_text(f"#!/bin/sh\ncd {self.folder}\n{text}\n")
        beside.chmod(0o755)
        beside.replace(self.folder / "disk")

    def tree(self, service: str) -> ResourceNode:
        found = self._definitions.get_tree(ServiceName(f"service:{service}"))
        assert found is not None
        assert found.root is not None
        return found.root

    async def walk(
        self, stepped: WalkTransition, service: str = "web", give_up: asyncio.Future[None] | None = None
    ) -> WalkResult:
        errand = WalkContext(
            service=ServiceName(f"service:{service}"),
            root=self.tree(service),
            running=tuple,
            cancel=give_up or asyncio.get_running_loop().create_future(),
            record_event=lambda *line, **_: self.told.put_nowait(line),
        )
        return await self.walker.execute(errand, stepped)

    async def stop(self) -> WalkResult:
        return await self.walk(begin_stop_walk(self.tree("web")))

    async def hanging_start(self, held: ExitStack) -> int:
        """Begin a start that hangs in the kernel until `held` is closed, and give it up."""
        self.script('[ "$1" = start ] && { echo $$ >pid; sleep 60; }; exit 0')
        give_up = asyncio.get_running_loop().create_future()
        start = self.tasks.create_task(self.walk(begin_start_walk(self.tree("web")), give_up=give_up))
        pid = int(await written(self.folder / "pid"))
        held.enter_context(undying(pid))
        give_up.set_result(None)
        assert (await start).cancelled
        return pid


def on_node(
    folder: Path, work: Callable[[Node], Awaitable[None]], shortage_s_max: float = SHORTAGE_S_MAX
) -> None:
    async def run() -> None:
        async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
            node = Node(folder, tasks, shortage_s_max)
            try:
                await work(node)
            finally:
                await node.server.close()

    asyncio.run(run())
