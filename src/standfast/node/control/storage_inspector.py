"""Accesses disks in a child process: a thread that hangs on a disk would keep the daemon from exiting or restarting."""

import asyncio
import os
import signal
import subprocess
import sys

from msgspec import json

from standfast.decoding import UnreadableError, from_json
from standfast.linux.kernel_calls import create_memfd
from standfast.node.agents.process import ChildProcess
from standfast.wire.storage_inspection import (
    GROWTH_S_MAX,
    INSPECTION_S_MAX,
    GrowStorage,
    StorageFacts,
    StorageQuestion,
)

PROGRAM = "standfast.this_machine.storage_inspection"
ANSWER_BYTES_MAX = 64 * 1024
CHILDREN_MAX = 8


class StorageInspector:
    """Runs inspections with a timeout, and limits how many may hang."""

    def __init__(self) -> None:
        self._children: list[ChildProcess] = []

    async def inspect(self, question: StorageQuestion) -> StorageFacts:
        """Return this node's answer. A failure is reported as one of its problems."""
        self._children = [child for child in self._children if not child.ended.done()]
        if len(self._children) >= CHILDREN_MAX:
            return StorageFacts(
                problems=("earlier disk checks have not finished; see the kernel log: dmesg",)
            )
        if isinstance(question, GrowStorage):
            limit_s, disk = GROWTH_S_MAX, question.path
        else:
            limit_s = INSPECTION_S_MAX
            disk = "a disk" if question.gfs2_label or not question.device else f"disk {question.device}"
        try:
            return from_json(
                await self._run_child(question, limit_s), StorageFacts, bytes_max=ANSWER_BYTES_MAX
            )
        except TimeoutError:
            problem = (
                f"the check timed out after {limit_s:.0f} s: {disk} hangs, or the node is overloaded; "
                "see dmesg and uptime there, then try again"
            )
        except (OSError, UnreadableError) as failure:
            problem = f"the disk check failed: {failure}; run on that node: standfast doctor"
        return StorageFacts(problems=(problem,))

    async def _run_child(self, question: StorageQuestion, limit_s: float) -> bytes:
        with os.fdopen(create_memfd("storage-facts"), "rb") as output:
            child = ChildProcess(
                (sys.executable, "-m", PROGRAM, json.encode(question).decode()),
                environment=tuple(os.environ.items()),
                given=subprocess.DEVNULL,
                output=output.fileno(),
            )
            self._children.append(child)
            try:
                await asyncio.wait_for(asyncio.shield(child.ended), limit_s)
            finally:
                child.signal(signal.SIGKILL)
            return os.pread(output.fileno(), ANSWER_BYTES_MAX + 1, 0)
