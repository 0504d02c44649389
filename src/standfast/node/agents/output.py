"""Captures the output of agents without ever blocking them, and keeps a bounded tail of it."""

import asyncio
import os
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from standfast.decoding import collapse_to_line, strip_terminal_codes
from standfast.resources.ocf_agents import EXIT_REASON_PREFIX
from standfast.wire.agent_calls import WAITING
from standfast.wire.paths import make_failure_output_name
from standfast.wire.resource_state import STATE_PREFIX

OUTPUT_BYTES_MAX = 64 * 1024  # how much of an agent's output is kept, from its end
LINE_CHARS_MAX = 500  # longest line quoted in a message
FILE_BYTES_MAX = 1024 * 1024  # a longer output file is emptied
POLL_S = 1.0  # interval between size checks of the output file while its agent runs
_READ_BYTES = 64 * 1024


class OutputCapture(Protocol):
    """The destination of an agent's output. The agent writes to the descriptor `writable`."""

    writable: int

    def finish(self) -> str:
        """Return the tail of the output and close all descriptors. Called after the agent has exited."""


class PipeOutput:
    """Captures output through a continuously read pipe, for agents that leave no process running.

    The daemon keeps both ends open, to avoid an extra wakeup for end-of-file just before the agent exits.
    """

    def __init__(self, on_wait: Callable[[str], None] | None = None) -> None:
        """`on_wait` receives the agent's latest line if that says what it is waiting for."""
        self._on_wait = on_wait
        self._loop = asyncio.get_running_loop()
        self._readable, self.writable = os.pipe2(os.O_CLOEXEC)
        os.set_blocking(self._readable, False)
        self._tail = bytearray()
        self._loop.add_reader(self._readable, self._read)

    def finish(self) -> str:
        """Drain and close the pipe, and return the output. A process that still writes to it gets an error."""
        self._on_wait = None
        os.close(self.writable)
        self._loop.remove_reader(self._readable)
        while self._read():
            pass
        os.close(self._readable)
        return self._tail.decode(errors="replace")

    def _read(self) -> bool:
        """Read one chunk from the pipe. Return False if no data is available."""
        try:
            piece = os.read(self._readable, _READ_BYTES)
        except BlockingIOError:
            return False
        if not piece:
            return False
        self._tail += piece
        if self._on_wait is not None and piece.endswith(b"\n"):
            line = extract_last_line(piece.decode(errors="replace"))
            if line.startswith(WAITING):
                self._on_wait(line)
        if len(self._tail) > 2 * OUTPUT_BYTES_MAX:
            del self._tail[:-OUTPUT_BYTES_MAX]
        return True


class FileOutput:
    """Captures output in a file per resource, for agents that leave a server running.

    Such a server can outlive the daemon, and would die if it then wrote to the daemon's pipe.
    """

    def __init__(self, path: Path) -> None:
        """Open the output file for appending. Raises OSError."""
        self._loop = asyncio.get_running_loop()
        flags = os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW | os.O_CLOEXEC
        self.writable = os.open(path, flags, 0o600)
        self._start_offset = self._read_size()
        self._truncated_tail = b""  # the end of the output before the file was last truncated
        if self._start_offset > FILE_BYTES_MAX:
            self._truncate()
        self._timer = self._loop.call_later(POLL_S, self._enforce_size_limit)

    def finish(self) -> str:
        """Close the file, and return the tail of the output written since the agent started."""
        self._timer.cancel()
        try:
            return self._read_tail().decode(errors="replace")
        finally:
            os.close(self.writable)

    def _read_tail(self) -> bytes:
        length = self._read_size()
        start = max(self._start_offset, length - OUTPUT_BYTES_MAX) if length >= self._start_offset else 0
        return (self._truncated_tail + os.pread(self.writable, OUTPUT_BYTES_MAX, start))[-OUTPUT_BYTES_MAX:]

    def _enforce_size_limit(self) -> None:
        if self._read_size() > FILE_BYTES_MAX:
            self._truncate()
        self._timer = self._loop.call_later(POLL_S, self._enforce_size_limit)

    def _truncate(self) -> None:
        with suppress(OSError):
            tail = self._read_tail()
            os.ftruncate(self.writable, 0)
            self._start_offset, self._truncated_tail = 0, tail

    def _read_size(self) -> int:
        found = os.fstat(self.writable)
        return found.st_size if stat.S_ISREG(found.st_mode) else 0


def extract_last_line(output: str) -> str:
    """Return the last non-blank line, truncated to LINE_CHARS_MAX, or "" if there is none.

    An OCF agent's exit reasons take precedence, because the agent or its server may print more after them.
    """
    lines = [line for line in output.splitlines() if not line.startswith(STATE_PREFIX + "{")]
    reasons = [line for line in lines if line.startswith(EXIT_REASON_PREFIX)]
    texts = (line.removeprefix(EXIT_REASON_PREFIX) for line in reversed(lines + reasons))
    return collapse_to_line(next((text for text in texts if text.strip()), ""), LINE_CHARS_MAX)


def save_failure_output(directory: Path, service: str, text: str) -> None:
    """Keep the output of a service's latest failed agent call for root to read. A write error is ignored."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC
    with (
        suppress(OSError),
        os.fdopen(os.open(directory / make_failure_output_name(service), flags, 0o600), "wb") as file,
    ):
        file.write(strip_terminal_codes(text).encode(errors="replace"))
