"""The bounded queue through which the daemon writes its logs, so that a stalled destination cannot block it.

The files and standard error have one instance each, so that either can still record the failure of the other.
"""

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from threading import Condition, Thread

from standfast.services.defects import DefectBoundary

QUEUED_BYTES_MAX = 16 * 1024 * 1024  # further writes are dropped and counted
OVERHEAD_BYTES = 512  # of one queued write
FLUSH_S_MAX = 2.0


class LogQueue:
    """Runs writes in order in one thread. Until `start` is called, it runs them in the caller."""

    def __init__(self) -> None:
        self.lost = 0  # writes dropped so far
        self.is_started = False
        self._writes: deque[tuple[Callable[[], object], int]] = deque()  # the first one is in progress
        self._bytes = 0
        self._changed = Condition()

    def start(self) -> None:
        """Start the thread. Raises RuntimeError."""
        if not self.is_started:
            Thread(target=self._run, name="log", daemon=True).start()
            self.is_started = True

    def submit(self, write: Callable[[], object], size: int = 0) -> None:
        """Queue a write of about `size` bytes without blocking."""
        if not self.is_started:
            write()
            return
        with self._changed:
            if self._bytes >= QUEUED_BYTES_MAX:
                self.lost += 1
                return
            self._writes.append((write, size + OVERHEAD_BYTES))
            self._bytes += size + OVERHEAD_BYTES
            self._changed.notify_all()

    def flush(self, limit_s: float = FLUSH_S_MAX) -> bool:
        """Wait for the queued writes, and return False on timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._writes, limit_s)

    def _run(self) -> None:
        while True:
            with suppress(MemoryError):  # the write is repeated
                self._write_next()

    def _write_next(self) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._writes)
            write, size = self._writes[0]
        is_written = False
        with DefectBoundary("writing a log"), suppress(OSError, MemoryError):
            write()
            is_written = True
        with self._changed:
            self._writes.popleft()
            self._bytes -= size
            self.lost += not is_written
            self._changed.notify_all()


FILE_QUEUE = LogQueue()
STDERR_QUEUE = LogQueue()


def flush_logs() -> None:
    """Wait a limited time for all queued writes, before the process exits."""
    FILE_QUEUE.flush()
    STDERR_QUEUE.flush()
