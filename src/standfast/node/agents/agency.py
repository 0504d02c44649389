"""Running one agent to its end: our own through the warm fork server, other people's as plain processes.

Whoever asks says how long it may take; an agent that takes longer, or is given up, is ended with its whole process group.
"""

import asyncio
import logging
import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from standfast.conf.model import Arguments
from standfast.kernel_calls import open_memory
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.hung import Hung
from standfast.node.agents.output import FileOutput, Output, PipeOutput
from standfast.node.agents.process import (
    KILL_S_MAX,
    TERM_S,
    Exit,
    OwnProcess,
    Process,
    end_group,
    group_is_gone,
    signal_group,
)
from standfast.node.agents.running_agents import end_leftovers, note_intent, note_pid
from standfast.node.agents.turns import Turns, turns_here
from standfast.node.files.files import remove_file
from standfast.resources.agent_call import CANNOT_EXECUTE
from standfast.wire.agent_calls import (
    CHECKS,
    CONTAINER_AGENT,
    FULL_DISK,
    NO_ROOM,
    SERVED_PROGRAMS,
    SHORT,
    SHORTAGES,
    TARGET_VARIABLE,
    WARNING,
)

BEHIND_S_MAX = (
    30.0  # longest wait for the fork server to tell of an agent that is gone, or that it has not begun yet
)

logger = logging.getLogger(__name__)


class Order(Struct, frozen=True, kw_only=True):
    """One agent to run. `program` is a path, or the name of an agent that the fork server has.

    `given` is its standard input. `record` names the file that notes it while it runs. `output_file` is set for an agent
    that may leave a server running with its output.
    """

    program: str
    words: tuple[str, ...] = ()
    environment: Arguments
    given: bytes = b""
    limit_ms: int
    record: str
    output_file: Path | None = None


class Outcome(Struct, frozen=True, kw_only=True):
    """How an agent ended; `exit_code` is None where a signal ended it, ours or another.

    `is_lost`: it was ended for no fault of its own, and can be run once more. `is_short`: this machine lacked something for
    it, and may have that a moment later. `warnings`: what an operator has to know although it succeeded.
    """

    exit_code: int | None
    output: str = ""
    timed_out: bool = False
    given_up: bool = False
    is_lost: bool = False
    is_short: bool = False
    warnings: tuple[str, ...] = ()
    has_full_disk: bool = False  # so one of the warnings says


class AgentProcesses(Protocol):
    """What services need of the machine's processes. The daemon has an Agency; the simulator has its own."""

    hung: Hung
    turns: Turns

    async def run(self, order: Order, give_up: asyncio.Future[None]) -> Outcome:
        """Run one agent until it exits, times out or is given up."""

    async def end_leftovers(self) -> None:
        """Terminate the agents that an earlier daemon left running."""


class Agency:
    """Runs agents, any number at once."""

    def __init__(self, folder: Path, server: ForkServer) -> None:
        """`folder` holds the notes of agents at work. Who runs many agents takes one of the `turns` for each."""
        self.hung = Hung(folder)
        self.left_over = tuple(
            sorted(folder.iterdir())
        )  # notes of agents that an earlier daemon did not see end
        self._earlier_notes = frozenset(note.name for note in self.left_over)
        self.turns = Turns(turns_here())
        self._folder = folder
        self._server = server
        self._loop = asyncio.get_running_loop()
        self._last_number = 0

    async def run(self, order: Order, give_up: asyncio.Future[None]) -> Outcome:
        """Run the agent; once `give_up` is done it is ended.

        Returns when it is really gone, or hangs in the kernel and cannot be ended: then `hung` knows of it.
        """
        if order.program == CONTAINER_AGENT:
            return Outcome(exit_code=0)
        note = self._new_note(order.record)
        try:
            given = _open_input(order.given)
        except OSError as failure:
            return _not_run(order, failure)
        try:
            output = PipeOutput() if order.output_file is None else FileOutput(order.output_file)
        except OSError as failure:
            os.close(given)
            return _not_run(order, failure)
        try:
            process = self._begin(order, note, given, output)
        except OSError as failure:
            output.finish()
            remove_file(note)
            return _not_run(order, failure)
        finally:
            os.close(given)
        timed_out, given_up, is_gone = await self._attend(process, order.limit_ms, give_up)
        if not is_gone:
            text = f"{output.finish().rstrip()}\n{self.hung.add(order.record, process, note)}".lstrip()
            return Outcome(exit_code=None, output=text, timed_out=timed_out, given_up=given_up)
        end = process.ended.result()
        if order.program not in SERVED_PROGRAMS:
            remove_file(note)
        text = output.finish()
        return Outcome(
            exit_code=end.status,
            output=f"{text}{end.text}",
            timed_out=timed_out,
            given_up=given_up,
            is_lost=end.is_lost and not timed_out and not given_up,
            is_short=order.program in SERVED_PROGRAMS and end.status == SHORT,
            warnings=_warnings(text) if order.program in SERVED_PROGRAMS else (),
            has_full_disk=order.program in SERVED_PROGRAMS and FULL_DISK in text.splitlines(),
        )

    async def end_leftovers(self) -> None:
        """Terminate the agents that an earlier daemon left running."""
        await end_leftovers(self.left_over)

    def _new_note(self, record: str) -> Path:
        """Return a name that no other agent has, not even one that an earlier daemon could not end."""
        while True:
            self._last_number += 1
            name = f"{record}.{os.getpid()}.{self._last_number}"
            if name not in self._earlier_notes:
                return self._folder / name

    def _begin(self, order: Order, note: Path, given: int, output: Output) -> Process:
        if order.program in SERVED_PROGRAMS:
            return self._server.run(
                order.program,
                order.words[0] if order.words else "",
                environment=(*order.environment, *((TARGET_VARIABLE, word) for word in order.words[1:2])),
                given=given,
                output=output.writable,
                pid_file=str(note),
            )
        arguments = (order.program, *order.words)
        try:
            note_intent(note, arguments)
        except OSError:
            if CHECKS.isdisjoint(order.words):
                raise
        process = OwnProcess(arguments, environment=order.environment, given=given, output=output.writable)
        assert process.pid is not None
        with suppress(OSError):  # its arguments are noted, and it can be found by them
            note_pid(note, process.pid)
        return process

    async def _attend(
        self, process: Process, limit_ms: int, give_up: asyncio.Future[None]
    ) -> tuple[bool, bool, bool]:
        """Wait for the agent's end, or make it; returns whether it timed out, was given up, and is gone."""
        await _first_of(process.ended, give_up, timeout_s=limit_ms / 1000)
        if process.ended.done():
            is_lost = process.ended.result().is_lost
            return False, False, not is_lost or process.pid is None or group_is_gone(process.pid)
        given_up = give_up.done()
        grace_s = TERM_S if given_up else 0.0
        begun_at = self._loop.time()
        if given_up:
            process.signal(signal.SIGTERM)
            await _first_of(process.ended, timeout_s=grace_s)
        if not process.ended.done():
            await _kill(process)
        is_gone = process.ended.done()
        # The number of the group could only be another's by now if the kernel had gone through all numbers meanwhile.
        if is_gone and process.pid is not None:
            is_gone = await end_group(process.pid, grace_s=grace_s - (self._loop.time() - begun_at))
        return not given_up, given_up, is_gone


async def _kill(process: Process) -> None:
    """Kill an agent, and wait for its end. A fork server that is far behind with its work is no hang of the agent."""
    process.signal(signal.SIGKILL)
    if (pid := process.pid) is not None:
        signal_group(pid, signal.SIGKILL)
    await _first_of(process.ended, timeout_s=KILL_S_MAX)
    if not process.ended.done() and (pid is None or group_is_gone(pid)):
        await _first_of(process.ended, timeout_s=BEHIND_S_MAX)


def _warnings(text: str) -> tuple[str, ...]:
    return tuple(line.removeprefix(WARNING) for line in text.splitlines() if line.startswith(WARNING))


async def _first_of(*futures: asyncio.Future[Exit] | asyncio.Future[None], timeout_s: float) -> None:
    await asyncio.wait(futures, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)


def _open_input(text: bytes) -> int:
    """Return a descriptor from which the text can be read; it may be long, and hold a password."""
    if not text:
        return os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    descriptor = open_memory("input")
    rest = memoryview(text)
    while rest:
        rest = rest[os.write(descriptor, rest) :]
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor


def _not_run(order: Order, failure: OSError) -> Outcome:
    reason = failure.strerror or str(failure)
    is_short = failure.errno in SHORTAGES or failure.errno in NO_ROOM
    if not is_short:
        logger.error("agent.not-run", extra={"program": order.program, "reason": reason})
    where = failure.filename if isinstance(failure.filename, str) else order.program
    return Outcome(exit_code=CANNOT_EXECUTE, output=f"{where}: {reason}", is_short=is_short)
