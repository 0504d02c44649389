"""The lock file that allows only one daemon per node, and a handle for the process that holds a lock."""

import fcntl
import os
from contextlib import suppress
from pathlib import Path
from typing import Self

from standfast.errors import RefusedError
from standfast.linux.kernel_calls import signal_pidfd, wait_for_process_exit
from standfast.linux.process_table import read_start_time

LINE_BYTES = 64  # fixed size, padded with spaces


class ProcessHandle:
    """A pidfd handle for a process; a context manager that closes it."""

    def __init__(self, pid: int, descriptor: int) -> None:
        self.pid = pid
        self._descriptor = descriptor

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._descriptor)

    def has_exited(self, within_s: float = 0.0) -> bool:
        """Whether the process has exited, waiting up to `within_s` for that."""
        return wait_for_process_exit(self._descriptor, within_s)

    def signal(self, number: int) -> None:
        """Send a signal to the process, unless it has exited."""
        with suppress(ProcessLookupError):
            signal_pidfd(self._descriptor, number)


def take_lock(path: Path) -> int:
    """Lock the file and return its descriptor. Closing it or exiting releases the lock. Raises RefusedError, OSError."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o644)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        pid = os.pread(descriptor, 64, 0).decode(errors="replace").partition(" ")[0].strip() or "unknown"
        os.close(descriptor)
        raise RefusedError(
            f"another daemon is already running on this node, as process {pid} (it holds {path}); stop it "
            "first with: standfast node stop",
            code="daemon-running",
        ) from None
    # The start time survives a re-exec of the daemon, but differs if the PID is reused.
    text = f"{os.getpid()} {read_start_time(os.getpid())}"
    # Overwrite before truncating, so that the file keeps its space on a full /run.
    os.pwrite(descriptor, f"{text:<{LINE_BYTES - 1}}\n".encode(), 0)
    os.ftruncate(descriptor, LINE_BYTES)
    return descriptor
