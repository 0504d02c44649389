"""The interface through which the legacy modules access a node's files and run commands.

Each command runs in its own session, so that it survives a restart of ricci.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from standfast.decoding import UnreadableError, collapse_to_line, from_json
from standfast.errors import UnreachableError
from standfast.ricci.commands import UNIT_VARIABLES
from standfast.ricci.daemon import ask_daemon
from standfast.ricci.old.call import FunctionError
from standfast.wire.control.protocol import LINE_BYTES_MAX, GetStatus, Status
from standfast.wire.paths import ASKED_BY_VARIABLE, PREFIX_VARIABLE, Paths, paths_under

WORDS_CHARS_MAX = 1000  # length limit for a failed command's message
STATUS_S_MAX = 5.0  # timeout for the daemon's response

asked_by: ContextVar[str] = ContextVar("asked_by", default="")
"""The sender of the current task's batch. Commands pass it to the event log."""

OUTPUT_BYTES_MAX = 16 * 1024 * 1024  # further output is discarded
RUN_S_MAX = 3600.0  # then it is killed: a service may take long to stop
MISSING = 127  # a shell's exit status for a missing command
_PIECE_BYTES = 64 * 1024


class CommandResult(Struct, frozen=True):
    """A command's result. `status` is 127 if the program is missing."""

    status: int
    output: str
    errors: str


class Machine(Protocol):
    """The node, as root sees it."""

    paths: Paths

    async def run(self, arguments: Sequence[str]) -> CommandResult:
        """Run one command by its argument vector, never through a shell, and wait for its end."""
        ...


class _UpDownResult(Struct):
    """The last line of `standfast node start --json` and `node stop --json`."""

    text: str = ""


async def run_checked(machine: Machine, *arguments: str) -> str:
    """Run a command and return its output. If it fails, raise FunctionError with its last message."""
    done = await machine.run(arguments)
    if done.status:
        raise FunctionError(
            collapse_to_line(_extract_error_message(done), WORDS_CHARS_MAX)
            or f"{arguments[0]} exited with status {done.status}"
        )
    return done.output


async def query_cluster_status(machine: Machine) -> Status | None:
    """Return the cluster as this node's daemon sees it; None: it does not run, or is silent."""
    try:
        answer = await ask_daemon(Path(machine.paths.control_socket), GetStatus(), STATUS_S_MAX)
    except OSError, UnreachableError:  # the former also in time-outs
        return None
    return answer if isinstance(answer, Status) else None


def _extract_error_message(done: CommandResult) -> str:
    lines = done.output.splitlines()
    if lines and lines[-1].startswith("{"):
        try:
            return from_json(lines[-1], _UpDownResult, bytes_max=LINE_BYTES_MAX).text
        except UnreadableError:
            pass
    return done.errors or done.output


class LocalMachine:
    """The local node. Under a prefix, only system programs below it are run, since others would affect the host."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._environ = {name: value for name, value in environ.items() if name not in UNIT_VARIABLES}
        self._prefix = environ.get(PREFIX_VARIABLE, "").rstrip("/")
        self.paths = paths_under(self._prefix)

    async def run(self, arguments: Sequence[str]) -> CommandResult:
        """Run one command and wait for its end."""
        program, *rest = arguments
        try:
            process = await asyncio.create_subprocess_exec(
                self._resolve_program_path(program),
                *rest,
                cwd="/",
                env={**self._environ, ASKED_BY_VARIABLE: asked_by.get()},
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
                start_new_session=True,
            )
        except (OSError, ValueError) as error:  # the latter: a NUL in an argument
            return CommandResult(MISSING, "", f"{program}: {error}")
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            async with asyncio.timeout(RUN_S_MAX):
                output, errors = await asyncio.gather(
                    _read_bounded_output(process.stdout), _read_bounded_output(process.stderr)
                )
                return CommandResult(await process.wait(), output, errors)
        except TimeoutError:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            return CommandResult(
                await process.wait(), "", f"{program} took longer than {RUN_S_MAX:g} s, and was killed"
            )

    def _resolve_program_path(self, name: str) -> str:
        """Return the path of one of our own programs, or the name of one of the system."""
        own = Path(sys.executable).with_name(name)
        return str(own) if own.exists() else f"{self._prefix}/usr/bin/{name}" if self._prefix else name


async def _read_bounded_output(stream: asyncio.StreamReader) -> str:
    kept = bytearray()
    while data := await stream.read(_PIECE_BYTES):
        kept += data[: OUTPUT_BYTES_MAX - len(kept)]
    return kept.decode(errors="replace")
