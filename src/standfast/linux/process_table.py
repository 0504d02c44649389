"""Reads the local process table from /proc.

Source: proc_pid_stat(5), proc_pid_status(5).
"""

import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import suppress

from msgspec import Struct

_CHUNK_BYTES = 16 * 1024
_LISTED_MAX = 5  # processes that one message names


class ProcessToStop(Struct, frozen=True):
    """A process and the signal that stops it."""

    pid: int
    name: str
    signal: int = signal.SIGTERM


class ProcessStat(Struct, frozen=True, kw_only=True):
    """The fields of /proc/PID/stat that Standfast uses."""

    pid: int
    name: str
    state: str
    parent: int
    group: int
    session: int
    has_terminal: bool
    start_time: str  # clock ticks since boot, as in PID files; distinguishes processes that reuse a PID
    wait_status: int  # of a zombie; 0 if the reader lacks permission

    @property
    def is_alive(self) -> bool:
        """Whether the process is neither a zombie nor dead."""
        return self.state not in "ZX"


def read_proc_file(pid: int, name: str) -> bytes:
    """Return the contents of /proc/PID/NAME. Raises OSError."""
    return _read_file(f"/proc/{pid}/{name}")


def read_process_stat(pid: int) -> ProcessStat | None:
    """Parse /proc/PID/stat. Return None if the process does not exist; raises OSError for other failures."""
    try:
        head, _, tail = read_proc_file(pid, "stat").decode(errors="replace").rpartition(")")
    except FileNotFoundError, ProcessLookupError:
        return None
    fields = tail.split()
    return ProcessStat(
        pid=pid,
        name=head.partition("(")[2],
        state=fields[0],
        parent=int(fields[1]),
        group=int(fields[2]),
        session=int(fields[3]),
        has_terminal=fields[4] != "0",
        start_time=fields[19],
        wait_status=int(fields[49]) if len(fields) > 49 else 0,
    )


def read_start_time(pid: int) -> str | None:
    """Return the start time of a process in clock ticks since boot, or None if it does not exist or is a zombie."""
    stat = read_process_stat(pid)
    return stat.start_time if stat and stat.is_alive else None


def list_other_pids() -> list[int]:
    """Return the PIDs of all processes except the caller."""
    own = str(os.getpid())
    return [int(entry.name) for entry in os.scandir("/proc") if entry.name.isdigit() and entry.name != own]


def scan_other_processes() -> Iterator[ProcessStat]:
    """Yield all processes except the caller, including zombies. Raises OSError."""
    return filter(None, map(read_process_stat, list_other_pids()))


def list_process_tree(*roots: int) -> tuple[int, ...]:
    """Return the given PIDs, followed by those of all their descendants."""
    children: dict[int, list[int]] = {}
    for stat in scan_other_processes() if roots else ():
        children.setdefault(stat.parent, []).append(stat.pid)
    found = list(roots)
    for pid in found:  # the list grows
        found += children.pop(pid, ())
    return tuple(found)


def list_pids_newest_first() -> list[int]:
    """Return the PIDs of all other processes, approximately newest first, allowing for PID wraparound."""
    last = int(_read_file("/proc/loadavg").split()[-1])  # the most recently assigned PID
    return sorted(list_other_pids(), key=lambda pid: (pid > last, -pid))


def read_process_name(pid: int, default: str = "?") -> str:
    """Return the name of a process, or `default` if it has exited."""
    try:
        return read_proc_file(pid, "comm").decode(errors="replace").strip()
    except OSError:
        return default


def describe_process(pid: int) -> str:
    """Return the name and PID of a process, for messages."""
    name = read_process_name(pid, default="")
    return f"{name} (process {pid})" if name else f"process {pid}"


def describe_processes(processes: Sequence[ProcessToStop]) -> str:
    """Return the names and PIDs of the first few processes, for messages."""
    shown = ", ".join(f"{process.name} (process {process.pid})" for process in processes[:_LISTED_MAX])
    return shown if len(processes) <= _LISTED_MAX else f"{shown} and {len(processes) - _LISTED_MAX} more"


def choose_stop_signal(process: ProcessToStop) -> int:
    """Return a signal that actually terminates the process.

    An interactive shell ignores SIGTERM but exits on SIGHUP. The kernel discards SIGTERM for a container's init process
    that has no handler; SIGKILL ends it as abruptly as SIGTERM would end any other process.
    """
    if process.signal != signal.SIGTERM:
        return process.signal
    with suppress(OSError):
        status = _read_status(process.pid)
        if _is_signal_in_mask(status, "SigIgn"):
            stat = read_process_stat(process.pid)
            return signal.SIGHUP if stat and stat.has_terminal else signal.SIGTERM
        if status.get("NSpid", "").split()[1:][-1:] == ["1"] and not _is_signal_in_mask(status, "SigCgt"):
            return signal.SIGKILL
    return signal.SIGTERM


def is_signal_pending(pid: int, number: int) -> bool:
    """Whether a signal was sent to a process and not yet delivered, usually because it is blocked in the kernel."""
    with suppress(OSError):
        status = _read_status(pid)
        return _is_signal_in_mask(status, "ShdPnd", number) or _is_signal_in_mask(status, "SigPnd", number)
    return False


def is_unkillable(pid: int) -> bool:
    """Whether a process has been sent SIGKILL, and one of its threads is in uninterruptible sleep."""
    with suppress(OSError):
        if is_signal_pending(pid, signal.SIGKILL):
            threads = (read_process_stat(int(name)) for name in os.listdir(f"/proc/{pid}/task"))  # noqa: PTH208
            return any(thread is not None and thread.state == "D" for thread in threads)
    return False


def _read_file(path: str) -> bytes:
    """Read a file without a file object, which would triple the cost of scanning all processes."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return b"".join(iter(lambda: os.read(descriptor, _CHUNK_BYTES), b""))
    finally:
        os.close(descriptor)


def _read_status(pid: int) -> dict[str, str]:
    lines = read_proc_file(pid, "status").decode(errors="replace").splitlines()
    return dict(line.split(":\t", 1) for line in lines if ":\t" in line)


def _is_signal_in_mask(status: dict[str, str], mask: str, number: int = signal.SIGTERM) -> bool:
    return bool(int(status.get(mask, "0"), 16) >> (number - 1) & 1)
