"""Runs agents to completion: built-in agents through the fork server, and third-party agents as child processes.

The caller sets the timeout. An agent that times out or is cancelled is terminated with its whole process group.
"""

import asyncio
import logging
import os
import signal
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from msgspec import Struct, structs

from standfast.conf.model import Arguments
from standfast.conf.redact import redact_agent_output
from standfast.linux.file_replacement import remove_file
from standfast.linux.kernel_calls import create_memfd
from standfast.node.agents.concurrency_limit import AgentSlots, compute_concurrency_limit
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agents.hung import HungAgents
from standfast.node.agents.output import FileOutput, OutputCapture, PipeOutput
from standfast.node.agents.process import (
    KILL_S_MAX,
    TERM_S,
    ChildProcess,
    Process,
    ProcessExit,
    has_group_exited,
    signal_group,
    terminate_group,
)
from standfast.node.agents.running_agents import record_pending_start, record_pid, terminate_orphaned_agents
from standfast.resources.agent_call import CANNOT_EXECUTE, STILL_HERE
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.this_machine.site_environment import merge_site_environment, read_site_environment
from standfast.wire import agent_calls
from standfast.wire.program_exit import ProgramExit, extract_program_exit

SERVED_PROGRAMS = frozenset(
    (*BUILTIN_AGENTS, *agent_calls.SERVED_FENCE_AGENTS, agent_calls.LOOK_AROUND)
)  # run by the fork server
# longest wait for a busy fork server to report an agent that has exited or not yet started
SERVER_BACKLOG_S_MAX = 30.0

logger = logging.getLogger(__name__)


class AgentCommand(Struct, frozen=True, kw_only=True):
    """A request to run one agent. `program` is a path, or the name of an agent built into the fork server.

    `stdin` is the standard input. `record` is the base name of the agent's PID file. `output_file` is set if the agent
    may leave a server running that inherits its output. `environment_file` holds the administrator's variables
    for an agent that is not built in.
    """

    program: str
    arguments: tuple[str, ...] = ()
    environment: Arguments
    stdin: bytes = b""
    timeout_ms: int
    record: str
    output_file: Path | None = None
    environment_file: Path | None = None
    on_wait: Callable[[str], None] | None = None  # told what a built-in agent is waiting for


class AgentOutcome(Struct, frozen=True, kw_only=True):
    """The result of an agent run. `exit_code` is None if any signal terminated the agent.

    `is_lost` means that the agent was terminated through no fault of its own and can be run again. `lacks_resources` means
    that the machine lacked resources for it, possibly only briefly. `warnings` are shown to the operator even after a
    success.
    """

    exit_code: int | None
    output: str = ""
    timed_out: bool = False
    cancelled: bool = False
    is_lost: bool = False
    lacks_resources: bool = False
    warnings: tuple[str, ...] = ()
    has_full_disk: bool = False  # one of the warnings reports a full disk
    is_blocked: bool = (
        False  # storage hangs, or the agent or a process that it has killed hangs in the kernel
    )
    program_exit: ProgramExit | None = None  # the fields of the error message, if that reports an exit


class AgentExecutorProtocol(Protocol):
    """The interface through which services run agents. `AgentExecutor` and the simulator implement it."""

    hung: HungAgents
    slots: AgentSlots

    async def run(self, command: AgentCommand, cancel: asyncio.Future[None]) -> AgentOutcome:
        """Run one agent until it exits, times out or is cancelled."""

    async def terminate_orphans(self) -> None:
        """Terminate the agents that an earlier daemon left running."""


class AgentExecutor:
    """Runs any number of agents concurrently, and enforces their timeouts."""

    def __init__(self, directory: Path, server: ForkServer) -> None:
        """`directory` holds the PID files of running agents.

        Callers that run many agents take a slot from `slots` for each.
        """
        self.hung = HungAgents(directory)
        self.orphan_pid_files = tuple(sorted(directory.iterdir()))  # PID files left by an earlier daemon
        self._earlier_pid_files = frozenset(pid_file.name for pid_file in self.orphan_pid_files)
        self.slots = AgentSlots(compute_concurrency_limit())
        self._directory = directory
        self._server = server
        self._loop = asyncio.get_running_loop()
        self._last_number = 0
        self._environment_error = ""  # the last one that was logged

    async def run(self, command: AgentCommand, cancel: asyncio.Future[None]) -> AgentOutcome:
        """Run an agent, and terminate it when it times out or `cancel` is done.

        The call returns once the agent has exited. An agent that hangs in the kernel and cannot be killed is added to
        `hung` instead.
        """
        if command.program == agent_calls.CONTAINER_AGENT:
            return AgentOutcome(exit_code=0)
        if command.environment_file is None or command.program in SERVED_PROGRAMS:
            return await self._run_command(command, cancel)
        site = self._read_environment_file(command.environment_file)
        environment = merge_site_environment(command.environment, site)
        outcome = await self._run_command(structs.replace(command, environment=environment), cancel)
        return structs.replace(outcome, output=redact_agent_output(outcome.output, site, ""))

    def _read_environment_file(self, path: Path) -> Arguments:
        """Return a file's variables. An unusable file is logged and ignored: it must not prevent a stop or a fencing."""
        try:
            variables = read_site_environment(path)
        except ValueError as error:
            text = f"{path} is ignored: {error}"
            if text != self._environment_error:
                logger.warning("agents.environment-ignored", extra={"text": text})
            self._environment_error = text
            return ()
        self._environment_error = ""
        return variables

    async def _run_command(self, command: AgentCommand, cancel: asyncio.Future[None]) -> AgentOutcome:
        pid_file = self._allocate_pid_file(command.record)
        try:
            given = _create_stdin_memfd(command.stdin)
        except OSError as failure:
            return _report_spawn_failure(command, failure)
        try:
            output = (
                PipeOutput(command.on_wait)
                if command.output_file is None
                else FileOutput(command.output_file)
            )
        except OSError as failure:
            os.close(given)
            return _report_spawn_failure(command, failure)
        try:
            process = self._start_process(command, pid_file, given, output)
        except OSError as failure:
            output.finish()
            remove_file(pid_file)
            return _report_spawn_failure(command, failure)
        finally:
            os.close(given)
        timed_out, cancelled, is_gone = await self._supervise_process(process, command.timeout_ms, cancel)
        if not is_gone:
            text = f"{output.finish().rstrip()}\n{self.hung.add(command.record, process, pid_file)}".lstrip()
            return AgentOutcome(
                exit_code=None, output=text, timed_out=timed_out, cancelled=cancelled, is_blocked=True
            )
        end = process.ended.result()
        if command.program not in SERVED_PROGRAMS:
            remove_file(pid_file)
        elif end.status == STILL_HERE and process.pid is not None and not has_group_exited(process.pid):
            self.hung.add(command.record, process, pid_file)  # such as an unmount that the agent has given up
        text, program_exit = output.finish(), None
        if end.status and command.program in SERVED_PROGRAMS:
            program_exit, text = extract_program_exit(text)
        return AgentOutcome(
            exit_code=end.status,
            output=f"{text}{end.text}",
            timed_out=timed_out,
            cancelled=cancelled,
            is_lost=end.is_lost and not timed_out and not cancelled,
            lacks_resources=command.program in SERVED_PROGRAMS and end.status == agent_calls.SHORT,
            warnings=extract_warnings(text) if command.program in SERVED_PROGRAMS else (),
            has_full_disk=command.program in SERVED_PROGRAMS and agent_calls.FULL_DISK in text.splitlines(),
            is_blocked=command.program in SERVED_PROGRAMS and agent_calls.BLOCKED in text.splitlines(),
            program_exit=program_exit,
        )

    async def terminate_orphans(self) -> None:
        """Terminate the agents that an earlier daemon left running."""
        await terminate_orphaned_agents(self.orphan_pid_files)

    def _allocate_pid_file(self, record: str) -> Path:
        """Return a unique PID file path, which also differs from those that an earlier daemon left."""
        while True:
            self._last_number += 1
            name = f"{record}.{os.getpid()}.{self._last_number}"
            if name not in self._earlier_pid_files:
                return self._directory / name

    def _start_process(
        self, command: AgentCommand, pid_file: Path, given: int, output: OutputCapture
    ) -> Process:
        if command.program in SERVED_PROGRAMS:
            return self._server.run(
                command.program,
                command.arguments[0] if command.arguments else "",
                environment=(
                    *command.environment,
                    *((agent_calls.TARGET_VARIABLE, word) for word in command.arguments[1:2]),
                ),
                given=given,
                output=output.writable,
                pid_file=str(pid_file),
            )
        arguments = (command.program, *command.arguments)
        try:
            record_pending_start(pid_file, arguments)
        except OSError:
            if agent_calls.CHECKS.isdisjoint(command.arguments):
                raise
        process = ChildProcess(
            arguments, environment=command.environment, given=given, output=output.writable
        )
        assert process.pid is not None
        with suppress(OSError):  # the process can still be found by its recorded arguments
            record_pid(pid_file, process.pid)
        return process

    async def _supervise_process(
        self, process: Process, limit_ms: int, cancel: asyncio.Future[None]
    ) -> tuple[bool, bool, bool]:
        """Wait for the agent to exit, or terminate it. Return whether it timed out, was cancelled, and has exited."""
        await _wait_for_first(process.ended, cancel, timeout_s=limit_ms / 1000)
        if process.ended.done():
            is_lost = process.ended.result().is_lost
            return False, False, not is_lost or process.pid is None or has_group_exited(process.pid)
        cancelled = cancel.done()
        grace_s = TERM_S if cancelled else 0.0
        begun_at = self._loop.time()
        if cancelled:
            process.signal(signal.SIGTERM)
            await _wait_for_first(process.ended, timeout_s=grace_s)
        if not process.ended.done():
            await _kill(process)
        is_gone = process.ended.done()
        # The process group id could have been reused only if the kernel's PIDs had wrapped around meanwhile.
        if is_gone and process.pid is not None:
            is_gone = await terminate_group(process.pid, grace_s=grace_s - (self._loop.time() - begun_at))
        return not cancelled, cancelled, is_gone


async def _kill(process: Process) -> None:
    """Kill an agent and wait for its exit. A backlog in the fork server is not mistaken for a hung agent."""
    process.signal(signal.SIGKILL)
    if (pid := process.pid) is not None:
        signal_group(pid, signal.SIGKILL)
    await _wait_for_first(process.ended, timeout_s=KILL_S_MAX)
    if not process.ended.done() and (pid is None or has_group_exited(pid)):
        await _wait_for_first(process.ended, timeout_s=SERVER_BACKLOG_S_MAX)


def extract_warnings(text: str) -> tuple[str, ...]:
    """Return the warnings in the output of a built-in agent."""
    return tuple(
        line.removeprefix(agent_calls.WARNING)
        for line in text.splitlines()
        if line.startswith(agent_calls.WARNING)
    )


async def _wait_for_first(
    *futures: asyncio.Future[ProcessExit] | asyncio.Future[None], timeout_s: float
) -> None:
    await asyncio.wait(futures, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)


def _create_stdin_memfd(text: bytes) -> int:
    """Return a descriptor that reads `text` from memory. The text may be long and may contain a password."""
    if not text:
        return os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    descriptor = create_memfd("input")
    rest = memoryview(text)
    while rest:
        rest = rest[os.write(descriptor, rest) :]
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor


def _report_spawn_failure(command: AgentCommand, failure: OSError) -> AgentOutcome:
    reason = failure.strerror or str(failure)
    is_short = failure.errno in agent_calls.SHORTAGES or failure.errno in agent_calls.NO_ROOM
    if not is_short:
        logger.error("agent.not-run", extra={"program": command.program, "reason": reason})
    where = failure.filename if isinstance(failure.filename, str) else command.program
    return AgentOutcome(exit_code=CANNOT_EXECUTE, output=f"{where}: {reason}", lacks_resources=is_short)
