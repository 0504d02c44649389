"""The console's transport for multi-node operations: each node is reached through its paired management agent.

An operation blocks, so it runs in a thread, and the connections are made on the console's event loop.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from concurrent.futures import CancelledError, Future
from threading import Event, Lock
from typing import Any, cast

from standfast.console.http_errors import NodeError
from standfast.console.nodes.agent_client import AgentClient
from standfast.operations.cluster.transport import CommandOutput, NodeCommand
from standfast.wire.management.ricci import ClusterFiles
from standfast.wire.steps import node_steps

CommandObserver = Callable[[str, NodeCommand, CommandOutput | None], Awaitable[None]]
"""Is told of a command on a node: with None when it begins, and with its output when it has ended."""


class AgentTransport:
    """The connections of one operation. Create it on the event loop, and use it from other threads."""

    def __init__(self, agents: Iterable[AgentClient], coordinator: str, observe: CommandObserver) -> None:
        """`coordinator` names the node through which the operation runs."""
        self._agents = {agent.node.name.lower(): agent for agent in agents}
        self._coordinator, self._observe = coordinator, observe
        self._loop = asyncio.get_running_loop()
        self._lock = Lock()
        self._pending: set[Future[object]] = set()
        self._is_closed = False

    def is_local(self, node: str) -> bool:
        """Return True for the coordinator."""
        return node.lower() == self._coordinator.lower()

    def list_reachable(self, nodes: Sequence[str]) -> list[str]:
        """Return the nodes that are paired and respond."""
        errors = self.try_connect(nodes)
        return [node for node in nodes if node not in errors]

    def try_connect(self, nodes: Sequence[str]) -> dict[str, str]:
        """Return an error for each node that is not paired or does not respond."""
        errors: dict[str, str] = {}

        async def probe(node: str) -> None:
            try:
                await self._get_agent(node).fetch_greeting()
            except NodeError as error:
                errors[node] = f"{node}: {error}"

        async def probe_all() -> None:
            async with asyncio.TaskGroup() as tasks:
                for node in nodes:
                    tasks.create_task(probe(node))

        self.await_on_loop(probe_all())
        return {node: errors[node] for node in nodes if node in errors}

    def run_command(self, node: str, command: NodeCommand, _interrupted: Event, /) -> CommandOutput:
        """Run a command. Only `close` interrupts it."""
        return self.await_on_loop(self._run_observed_command(node, command))

    def read_files(self, node: str, version: int | None = None) -> ClusterFiles:
        """Return a node's cluster.conf, or its archived `version`. Raises NodeError."""
        return self.await_on_loop(self._get_agent(node).read_files(version))

    def await_on_loop[T](self, work: Coroutine[object, object, T]) -> T:
        """Run a coroutine on the event loop and return its result. Raises CancelledError after `close`."""
        with self._lock:
            if self._is_closed:
                work.close()
                raise CancelledError
            future: Future[Any] = asyncio.run_coroutine_threadsafe(work, self._loop)
            self._pending.add(future)
        try:
            return cast("T", future.result())
        finally:
            with self._lock:
                self._pending.discard(future)

    def close(self) -> None:
        """End the operation where it is, without a rollback, so that it can be repeated. Commands on nodes continue."""
        with self._lock:
            self._is_closed = True
            for future in self._pending:
                future.cancel()

    def _get_agent(self, node: str) -> AgentClient:
        if (agent := self._agents.get(node.lower())) is None:
            text = 'it is not paired with this console; pair it with the code from "standfast node pair"'
            raise NodeError(text, code="node-not-paired")
        return agent

    async def _run_observed_command(self, node: str, command: NodeCommand) -> CommandOutput:
        await self._observe(node, command, None)
        try:
            output = await self._get_agent(node).run_command(command)
        except NodeError as error:
            output = CommandOutput(node_steps.CONNECTION_FAILED, stderr=str(error))
        await self._observe(node, command, output)
        return output
