"""Watches a service's file systems while its programs stop.

A program that writes its data on exit cannot finish while its storage hangs, and would use the whole stop timeout. Its
stop is then given up, so that the walk reaches the file system, whose own stop shows whether the storage still hangs.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from standfast.node.agents.executor import AgentOutcome
from standfast.resources.agent_call import STILL_HERE, AgentOperation, find_action
from standfast.resources.resource import ResourceNode
from standfast.resources.walk import RunAgent

WATCHED_AGENTS = frozenset(("fs", "netfs"))  # built-in agents whose stop and monitor reach the storage
PROBE_INTERVAL_S = 5.0  # also the delay of the first probe, so a quick stop runs none
PROBE_DEPTH = 10  # a monitor of this depth reads, and writes nothing
PROBE_S_MIN = 30

RunCall = Callable[[RunAgent, asyncio.Future[None]], Awaitable[AgentOutcome | None]]
"""Runs an agent until the future is done. Returns None if that happened before the agent began."""


async def stop_unless_storage_hangs(
    stop: RunAgent,
    file_systems: Sequence[ResourceNode],
    cancel: asyncio.Future[None],
    *,
    run_stop: RunCall,
    run_probe: RunCall,
) -> AgentOutcome | None:
    """Run a stop, and make it fail as soon as a monitor of one of the file systems times out."""
    ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def end(_: object = None) -> None:
        if not ended.done():
            ended.set_result(None)

    async def watch() -> ResourceNode | None:
        hung = await _find_hung_file_system(file_systems, ended, run_probe)
        end()
        return hung

    if cancel.done():
        return None
    cancel.add_done_callback(end)
    try:
        async with asyncio.TaskGroup() as tasks:
            watching = tasks.create_task(watch())
            outcome = await run_stop(stop, ended)
            end()
    finally:
        cancel.remove_done_callback(end)
    hung = watching.result()
    if hung is None or cancel.done() or not (outcome is None or outcome.cancelled):
        return outcome
    text = f"it cannot stop while {hung.get('mountpoint')} does not respond"
    return replace(
        outcome or AgentOutcome(exit_code=None), exit_code=STILL_HERE, output=text, cancelled=False
    )


async def _find_hung_file_system(
    file_systems: Sequence[ResourceNode], ended: asyncio.Future[None], run_probe: RunCall
) -> ResourceNode | None:
    while not (await asyncio.wait((ended,), timeout=PROBE_INTERVAL_S))[0]:
        for node in file_systems:
            outcome = await run_probe(_build_probe(node), ended)
            if outcome is not None and outcome.timed_out:
                return node
    return None


def _build_probe(node: ResourceNode) -> RunAgent:
    """Return a monitor with its declared or configured timeout, which the periodic monitor would extend."""
    action = find_action(node, AgentOperation.STATUS, PROBE_DEPTH)
    return RunAgent(
        key=node.key,
        agent=node.type,
        name=node.name,
        operation=AgentOperation.STATUS,
        depth=PROBE_DEPTH,
        timeout_s=max(PROBE_S_MIN, action.timeout_s if action else 0),
    )
