"""Processes on this machine: whether they are there, and those that a test has marked in their environment."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

from standfast.linux.kernel_calls import open_pidfd, signal_pidfd, wait_for_process_exit

END_S_MAX = 10.0  # longest end of a killed process


def is_alive(pid: int) -> bool:
    """Whether a process is there, and not only its corpse."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except FileNotFoundError, ProcessLookupError:
        return False


def marked(mark: str) -> list[int]:
    """Return the processes with this variable in their environment."""
    return [pid for pid in map(int, filter(str.isdigit, os.listdir("/proc"))) if _has(pid, mark)]  # noqa: PTH208


def kill_marked(mark: str) -> None:
    """Kill every process that was started with this variable in its environment, and wait for their ends."""
    while found := marked(mark):
        with ExitStack() as held:
            killed = [process for pid in found for process in _kill(pid, held)]
            for process in killed:
                wait_for_process_exit(process, END_S_MAX)


def _kill(pid: int, held: ExitStack) -> Iterator[int]:
    """Kill a process that may have ended; yields a descriptor of it, which is closed with `held`."""
    with suppress(ProcessLookupError):
        process = open_pidfd(pid)
        held.callback(os.close, process)
        signal_pidfd(process, signal.SIGKILL)
        yield process


def _has(pid: int, mark: str) -> bool:
    try:
        return mark.encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")
    except OSError:
        return False


def children_of(pid: int) -> list[int]:
    """Return the children of a process."""
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
