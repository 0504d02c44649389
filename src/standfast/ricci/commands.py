"""Runs Standfast commands for a console, as root and without a shell, and streams their output.

If the console disconnects, read-only commands are terminated. Commands that make changes run to completion,
unless the console interrupts them.
"""

import asyncio
import codecs
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.previous_release import translate_console_call
from standfast.command_line.remote_access import (
    RemoteAccessError,
    RemoteCommand,
    RemoteUsageError,
    authorize_remote_command,
    load_remote_commands,
)
from standfast.command_line.table import MAIN_PROGRAM
from standfast.decoding import collapse_to_line
from standfast.errors import StandfastError
from standfast.node.control.caller_identity import NAME_CHARS_MAX
from standfast.wire.management.ricci import CommandExited, Output, Right, RunCommand
from standfast.wire.paths import ASKED_BY_VARIABLE
from standfast.wire.steps.node_steps import STEP_COMMAND

RUNNING_MAX = 32  # concurrent commands, including those whose console has disconnected
PIECE_BYTES = 32 * 1024  # maximum size of one Output
UNTAKEN_MAX = 16  # queued output chunks; when the queue is full, the command blocks
GIVEN_FILE = "cluster.conf"  # replaces `-`, so that messages show this name
SIGNALLED = 128  # added to the signal number, as a shell does
FINISH_S = 60.0  # how long shutdown waits for running commands

UNIT_VARIABLES = (
    *("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"),
    *("JOURNAL_STREAM", "INVOCATION_ID", "MAINPID"),
)
"""Variables from systemd that commands must not inherit."""


class RefusedCommandError(StandfastError):
    """The command is not permitted for this user, or for any user."""


class Requester(Struct, frozen=True):
    """The console user who requests a command, with the console's address and, if known, the user's `host`."""

    user: str
    host: str
    console: str


class CommandRunner:
    """Runs commands for consoles. Each command belongs to `tasks`, so it can outlive the connection."""

    def __init__(self, tasks: asyncio.TaskGroup, environ: Mapping[str, str], directory: Path) -> None:
        """Use `directory`, which nothing else may use, to store the files that consoles send."""
        self._tasks = tasks
        self._environ = {name: value for name, value in environ.items() if name not in UNIT_VARIABLES}
        self._directory = directory
        self._running = 0
        self._changing: set[asyncio.Task[None]] = set()  # commands that are not read-only
        shutil.rmtree(directory, ignore_errors=True)  # left over if the agent was killed
        load_remote_commands()

    async def start_command(self, call: RunCommand, asker: Requester) -> RunningCommand:
        """Start a command. Raises RefusedCommandError, OSError."""
        if call.arguments[:1] == (MAIN_PROGRAM,):
            call = replace(call, arguments=(MAIN_PROGRAM, *translate_console_call(call.arguments[1:])))
        command = _authorize_command(call)
        if self._running >= RUNNING_MAX:
            text = f"{RUNNING_MAX} console commands are already running on this node; try again later"
            raise RefusedCommandError(text, code="ricci-busy")
        program, *arguments = call.arguments
        directory: Path | None = None
        self._running += 1
        try:
            if command.reads_file:
                directory = self._create_private_directory()
                (directory / GIVEN_FILE).write_text(call.stdin, encoding="utf-8")
                arguments = [GIVEN_FILE if word == "-" else word for word in arguments]
            process = await asyncio.create_subprocess_exec(
                Path(sys.executable).with_name(program),
                *arguments,
                cwd=directory or "/",
                env={**self._environ, **build_requester_environment(asker)},
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
                start_new_session=True,
            )
        except BaseException:
            self._release_slot(directory)
            raise
        running = RunningCommand(process, only_looks=command.right is Right.VIEW)
        text = "" if directory is not None else call.stdin
        task = self._tasks.create_task(self._relay_io_and_release_slot(running, text.encode(), directory))
        if command.right is not Right.VIEW:
            self._changing.add(task)
            task.add_done_callback(self._changing.discard)
        return running

    async def await_running_commands(self) -> None:
        """Wait a limited time at shutdown for the commands that make changes to complete."""
        if self._changing:
            await asyncio.wait(self._changing, timeout=FINISH_S)

    async def _relay_io_and_release_slot(
        self, running: RunningCommand, given: bytes, directory: Path | None
    ) -> None:
        try:
            await running.relay_io(given)
        finally:
            self._release_slot(directory)

    def _create_private_directory(self) -> Path:
        """Create an empty directory that only root can access."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        return Path(tempfile.mkdtemp(dir=self._directory))

    def _release_slot(self, directory: Path | None) -> None:
        self._running -= 1
        if directory is not None:
            shutil.rmtree(directory, ignore_errors=True)


class RunningCommand:
    """A running command."""

    def __init__(self, process: asyncio.subprocess.Process, *, only_looks: bool) -> None:
        self._process = process
        self._is_read_only = only_looks
        self._output_queue: asyncio.Queue[Output | CommandExited] = asyncio.Queue(UNTAKEN_MAX)
        self._is_left = False

    async def stream_output(self) -> AsyncIterator[Output | CommandExited]:
        """Yield the command's output, then its exit status."""
        while True:
            piece = await self._output_queue.get()
            yield piece
            if isinstance(piece, CommandExited):
                return

    def detach_client(self) -> None:
        """Detach the client from the command."""
        self._is_left = True
        while not self._output_queue.empty():
            self._output_queue.get_nowait()
        if self._is_read_only:
            self.interrupt()

    def interrupt(self) -> None:
        """Ask the command to stop."""
        self._signal(signal.SIGTERM)

    async def relay_io(self, given: bytes) -> None:
        """Write the command's input and forward its output until it exits."""
        process = self._process
        assert process.stdout is not None
        assert process.stderr is not None
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._write_stdin(given))
            tasks.create_task(self._read_output_stream(process.stdout, is_error=False))
            tasks.create_task(self._read_output_stream(process.stderr, is_error=True))
        status = await process.wait()
        await self._queue_output(CommandExited(status if status >= 0 else SIGNALLED - status))

    async def _write_stdin(self, given: bytes) -> None:
        assert self._process.stdin is not None
        with suppress(OSError):  # the command may not read its input
            self._process.stdin.write(given)
            await self._process.stdin.drain()
        self._process.stdin.close()

    async def _read_output_stream(self, stream: asyncio.StreamReader, *, is_error: bool) -> None:
        decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")
        is_over = False
        while not is_over:
            data = await stream.read(PIECE_BYTES)
            is_over = not data
            if text := decoder.decode(data, final=is_over):
                await self._queue_output(Output(text, is_error))

    async def _queue_output(self, piece: Output | CommandExited) -> None:
        if not self._is_left:
            await self._output_queue.put(piece)

    def _signal(self, number: signal.Signals) -> None:
        if self._process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, number)


def build_requester_environment(asker: Requester) -> dict[str, str]:
    """Return the environment variables that identify the requester in the daemon's event log."""
    user, host = (
        collapse_to_line(asker.user, NAME_CHARS_MAX) or "somebody",
        collapse_to_line(asker.host, NAME_CHARS_MAX),
    )
    where = f" from {host}" if host else ""
    return {ASKED_BY_VARIABLE: f"{user}{where} by the console at {asker.console}"}


def _authorize_command(call: RunCommand) -> RemoteCommand:
    """Check that the command line is permitted, and that the user has its permission. Raises RefusedCommandError."""
    words = call.arguments
    if words == STEP_COMMAND and call.rights == frozenset(
        Right
    ):  # for paired nodes; consoles do not offer it
        return RemoteCommand(right=Right.MEMBERSHIP, reads_file=False, dry_run_option="")
    shown = " ".join(words[:2])[:60]
    try:
        command = authorize_remote_command(words)
    except RemoteUsageError as error:
        raise RefusedCommandError(str(error), code="ricci-command") from error
    except RemoteAccessError as error:
        text = f'"{shown}" cannot be run from a console: {error}; run it on the node'
        raise RefusedCommandError(text, code="ricci-command") from error
    if command.right not in call.rights:
        text = (
            f'{call.user or "this user"} lacks the "{command.right}" permission for "{shown}"; ask a console '
            "administrator"
        )
        raise RefusedCommandError(text, code="ricci-right")
    return command
