"""A node that was cut off from its storage or network gets its access back when it starts, before any service does."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from standfast.conf.model import ClusterNode
from standfast.ids import BootId
from standfast.node.fencing.devices import Done
from standfast.node.files.done_this_boot import read_note
from standfast.node.services.runner_context import Note

TRIES = 3
PAUSE_S = 3.0  # between them

Unfence = Callable[[ClusterNode, asyncio.Future[None]], Awaitable[Done]]


async def unfence_once(
    node: ClusterNode | None, unfence: Unfence, note: Note, booted: Path, boot_id: BootId
) -> None:
    """Run the node's unfence devices, unless an earlier daemon of this boot has done it.

    Where they fail the node goes on: its services then fail to start and go to other nodes.
    """
    if node is None or not node.unfence or read_note(booted, boot_id) is not None:
        return
    never: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    for number in range(1, TRIES + 1):
        done = await unfence(node, never)
        if done.ok:
            note("unfence.done", node.name, "")
            return
        note("unfence.failed", node.name, f"attempt {number}: {done.text}")
        if number < TRIES:
            await asyncio.wait((never,), timeout=PAUSE_S)
