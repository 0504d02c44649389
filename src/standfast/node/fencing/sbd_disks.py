"""Read the disks of fence_sbd with the `sbd` program, to verify a fencing or to check the device."""

import asyncio
import os
import shlex
import shutil
from pathlib import Path
from typing import Any

from standfast.fencing.sbd import FATAL_MESSAGES, SbdTarget, parse_msgwait_s, parse_slot_message
from standfast.linux.files import read_file
from standfast.node.agents.executor import AgentCommand, AgentExecutor, AgentOutcome
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog

READ_MS_MAX = 15_000
POLL_S = 0.5  # between two reads of a slot; much shorter than a reboot
NO_DISKS = 'its disks are unknown; set devices="..." in cluster.conf'


class SbdDisks:
    """The disks through which one node is fenced."""

    def __init__(self, target: SbdTarget, executor: AgentExecutor, catalog: FenceAgentCatalog) -> None:
        self._target = target
        self._executor = executor
        self._catalog = catalog

    async def run_and_verify(
        self, agent: AgentCommand, cancel: asyncio.Future[None]
    ) -> tuple[AgentOutcome, str]:
        """Run the agent while watching the disks; return its outcome, and why the fencing is unproven or "".

        It is proven msgwait after the message was seen on a majority of the disks.
        Reading only afterwards would fence a node repeatedly if it reboots within msgwait, since it then clears its slot.
        """
        loop = asyncio.get_running_loop()
        ended: asyncio.Future[None] = loop.create_future()
        stop: asyncio.Future[None] = loop.create_future()
        async with asyncio.TaskGroup() as tasks:
            watches = [
                tasks.create_task(self._verify_message_delivery(disk, ended, stop))
                for disk in self._target.disks
            ]
            outcome = await self._executor.run(agent, cancel)
            ended.set_result(None)
            while True:
                results = [watch.result() for watch in watches if watch.done()]
                is_proven = results.count("") >= self._target.majority
                if is_proven or len(results) == len(watches) or cancel.done() or outcome.exit_code != 0:
                    break
                pending: list[asyncio.Future[Any]] = [cancel, *(w for w in watches if not w.done())]
                await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            stop.set_result(None)
        if is_proven:
            return outcome, ""
        return outcome, "; ".join(filter(None, results)) or ("it was not verified" if watches else NO_DISKS)

    async def find_disk_problem(self, cancel: asyncio.Future[None]) -> str:
        """Return why a message could not be delivered through one of the disks, or "" if reading shows no reason."""
        for disk in self._target.disks:
            listing = await self._run_sbd_command(disk, "list", cancel)
            if listing is None:
                return f"sbd cannot read {disk}; check the disk and sbd_path"
            if _is_read_only(disk):
                return f"{disk} is read-only; give this node write access to it"
            for slot in self._target.slots:
                if not parse_slot_message(listing, slot):
                    return f"{disk} has no slot for {slot}; start the sbd daemon on that node"
        return "" if self._target.disks else NO_DISKS

    async def _verify_message_delivery(
        self, disk: str, ended: asyncio.Future[None], stop: asyncio.Future[None]
    ) -> str:
        """Return "" msgwait after the message was seen on a disk, or why it was not there when the agent had `ended`."""
        missing = list(self._target.slots)
        while True:
            is_last = ended.done()
            listing = await self._run_sbd_command(disk, "list", stop)
            missing = [
                slot for slot in missing if parse_slot_message(listing or "", slot) not in FATAL_MESSAGES
            ]
            if not missing:
                break
            if is_last and listing is None:
                return f"sbd cannot read {disk}"
            if is_last:
                return f"the message for {', '.join(missing)} is not on {disk}"
            await asyncio.wait((ended,), timeout=POLL_S)
        msgwait_s = parse_msgwait_s(await self._run_sbd_command(disk, "dump", stop) or "")
        if msgwait_s is None:
            return f"sbd cannot read msgwait from {disk}"
        await asyncio.wait((stop,), timeout=msgwait_s)
        return ""

    async def _run_sbd_command(self, disk: str, command: str, cancel: asyncio.Future[None]) -> str | None:
        """Return the output of an sbd command, or None if it fails."""
        try:
            program, *options = shlex.split(self._target.command)  # as the agent does
        except ValueError:
            return None
        path = shutil.which(program, path=self._catalog.path)
        if path is None or cancel.done():
            return None
        order = AgentCommand(
            program=path,
            arguments=(*options, "-d", disk, command),
            environment=self._catalog.environment,
            timeout_ms=READ_MS_MAX,
            record="fence.sbd",
        )
        outcome = await self._executor.run(order, cancel)
        return outcome.output if outcome.exit_code == 0 else None


def _is_read_only(disk: str) -> bool:
    try:
        number = Path(disk).stat().st_rdev
        return read_file(Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}/ro")).strip() == b"1"
    except OSError:
        return False
