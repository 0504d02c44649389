"""Detects the exit of a resource's process immediately, without waiting for the next status check.

An agent that leaves processes running records them in a PID file (`Paths.main_process`).
Source: pidfd_open(2).

Source: proc_pid_stat(5); PIDFD_GET_INFO in <linux/pidfd.h>.
"""

import asyncio
import fcntl
import os
import signal
import struct
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from pathlib import Path

from standfast.linux.files import read_file
from standfast.linux.kernel_calls import open_pidfd
from standfast.linux.process_table import read_process_stat, read_start_time
from standfast.node.descriptor_reserve import move_descriptor_above_limit
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree
from standfast.wire.paths import paths_under

PAUSE_S = 0.5  # minimum interval between notifications per resource; some replace processes constantly

RecordedProcess = tuple[int, str]  # PID and start time
_PIDFD_INFO = struct.Struct("=Q52xi")  # the mask and the exit code of struct pidfd_info
_PIDFD_GET_INFO = 0xC040FF0B
_PIDFD_INFO_EXIT = 1 << 3


class ProcessExitWatch:
    """Watches the processes listed in the PID files of one service's resources."""

    def __init__(self, prefix: str, on_exit: Callable[[ResourceKey], None]) -> None:
        """`prefix` is the node's path prefix.

        `on_exit` is called with the resource soon after one of its processes exits.
        """
        self._paths = paths_under(prefix)
        self._pid_files: dict[str, Path] = {}
        self._on_exit = on_exit
        self._loop = asyncio.get_running_loop()
        self._descriptors: dict[tuple[ResourceKey, RecordedProcess], int] = {}
        self._ended: dict[ResourceKey, set[RecordedProcess]] = {}  # reported, and still in the PID file
        self._exits: dict[ResourceKey, int] = {}  # how the first process of each resource ended
        self._notified_at: dict[ResourceKey, float] = {}
        self._pending: dict[ResourceKey, asyncio.TimerHandle] = {}

    def watch_new_processes(self, root: ResourceNode) -> set[ResourceKey]:
        """Start watching newly recorded processes, and return the resources of which one has already exited.

        Each exit is reported once, because a status check that ignores it would otherwise be repeated forever.
        A resource without a PID file is monitored only by its regular status checks.
        """
        return {node.key for node in iter_subtree(root) if not self._watch(node)}

    def stop(self) -> None:
        """Stop watching all processes and discard pending notifications."""
        for watched in tuple(self._descriptors):
            self._unwatch(watched)
        for timer in self._pending.values():
            timer.cancel()
        self._pending = {}
        self._notified_at = {}
        self._pid_files = {}
        self._ended = {}
        self._exits = {}

    def get_returncode(self, key: ResourceKey) -> int | None:
        """Return how a process of the resource ended, as `read_returncode` does."""
        return self._exits.get(key)

    def forget_exits(self, unchecked: Collection[ResourceKey]) -> None:
        """Forget the exits that a check has dealt with; `unchecked` resources still await theirs."""
        self._exits = {
            key: how for key, how in self._exits.items() if key in unchecked or key in self._pending
        }

    def _watch(self, node: ResourceNode) -> bool:
        """Watch the processes of one resource. Return False if a new one has already exited."""
        all_alive = True
        instance = f"{node.type}:{node.name}"
        if instance not in self._pid_files:  # cached, because the path is needed after every check
            self._pid_files[instance] = Path(self._paths.get_resource_pid_file(instance))
        processes = set(read_pid_file(self._pid_files[instance]))
        ended = self._ended[node.key] = self._ended.get(node.key, set()) & processes
        for recorded in processes - ended:
            watched = (node.key, recorded)
            if watched in self._descriptors:
                continue
            try:
                descriptor = _open_pidfd(recorded)
            except OSError:
                continue
            if descriptor is None:
                ended.add(recorded)
                all_alive = False
                continue
            self._descriptors[watched] = descriptor
            self._loop.add_reader(descriptor, self._handle_exit, watched)
        return all_alive

    def _handle_exit(self, watched: tuple[ResourceKey, RecordedProcess]) -> None:
        key, recorded = watched
        if (returncode := read_returncode(self._descriptors[watched], *recorded)) is not None:
            self._exits.setdefault(key, returncode)
        self._unwatch(watched)
        self._ended[key].add(recorded)
        self.report_exit(key)

    def report_exit(self, key: ResourceKey) -> None:
        """Call `on_exit` for a resource, at most once in PAUSE_S."""
        if key not in self._pending:
            wait_s = self._notified_at.get(key, -PAUSE_S) + PAUSE_S - self._loop.time()
            if wait_s > 0:
                self._pending[key] = self._loop.call_later(wait_s, self._notify_exit, key)
            else:
                self._notify_exit(key)

    def _notify_exit(self, key: ResourceKey) -> None:
        self._pending.pop(key, None)
        self._notified_at[key] = self._loop.time()
        self._on_exit(key)

    def _unwatch(self, watched: tuple[ResourceKey, RecordedProcess]) -> None:
        descriptor = self._descriptors.pop(watched)
        self._loop.remove_reader(descriptor)
        os.close(descriptor)


def read_pid_file(pid_file: Path) -> Iterator[RecordedProcess]:
    """Yield the processes listed in a PID file, or nothing if it is unreadable."""
    try:
        lines = read_file(pid_file).decode(errors="replace").splitlines()
    except OSError:
        return
    for line in lines:
        pid, start, *_ = (*line.split(), "", "")
        if pid.isascii() and pid.isdigit():
            yield int(pid), start


def _open_pidfd(recorded: RecordedProcess) -> int | None:
    """Return a pidfd for a recorded process, or None if it has exited. Raises OSError."""
    pid, start = recorded
    try:
        descriptor = open_pidfd(pid)
    except ProcessLookupError:
        return None
    if read_start_time(pid) == start:  # otherwise the PID may have been reused
        return move_descriptor_above_limit(descriptor)
    os.close(descriptor)
    return None


def read_returncode(pidfd: int, pid: int, start: str) -> int | None:
    """Return the exit status of a process, the negated number of its signal, or None if the kernel no longer knows.

    /proc has the status until the process is reaped. After that, only Linux 6.15 and later keep it.
    """
    status = _read_zombie_status(pid, start) or _read_reaped_status(pidfd)
    if status is None:
        return None
    return -os.WTERMSIG(status) if os.WIFSIGNALED(status) else os.WEXITSTATUS(status)


def describe_exit(returncode: int) -> str:
    """Return how a process ended, such as "exited with status 3"."""
    if returncode < 0:
        return f"was killed by signal {-returncode} ({signal.strsignal(-returncode)})"
    return f"exited with status {returncode}"


def _read_zombie_status(pid: int, start: str) -> int:
    """Return the wait status, or 0 if it is unknown: /proc also shows 0 to a reader that lacks permission."""
    with suppress(OSError):
        if (stat := read_process_stat(pid)) and stat.start_time == start:
            return stat.wait_status
    return 0


def _read_reaped_status(pidfd: int) -> int | None:
    try:
        answer = fcntl.ioctl(pidfd, _PIDFD_GET_INFO, _PIDFD_INFO.pack(_PIDFD_INFO_EXIT, 0))
    except OSError:
        return None
    mask, status = _PIDFD_INFO.unpack(answer)
    return int(status) if mask & _PIDFD_INFO_EXIT else None
