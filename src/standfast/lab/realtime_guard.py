"""Keeps a lab's real-time processes from starving the host.

corosync runs at the highest real-time priority, and can spin on a faulty network. A real node has one corosync and
several cores; a lab has several corosyncs, which can occupy every core. They keep their priority until they spin,
because it protects their timers on a busy host.

Source: sched(7), proc_pid_stat(5).
"""

import os
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from standfast.linux.process_table import describe_process, list_process_tree, read_proc_file
from standfast.linux.programs import build_module_command

INTERVAL_S = 2.0
CORES_MAX = 0.4  # for all real-time processes of one lab, so that four labs cannot fill two cores


@contextmanager
def guard_realtime_processes() -> Iterator[None]:
    """Within the block, move this process's descendants to normal scheduling whenever they exceed CORES_MAX."""
    command = build_module_command("standfast.lab.realtime_guard")
    with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as guard:
        try:
            yield
        finally:
            guard.kill()


def main() -> None:
    """Guard the descendants of the parent process until standard input is closed."""
    with suppress(PermissionError):  # at the same priority, the guard takes turns with a spinning corosync
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(os.sched_get_priority_max(os.SCHED_RR)))
    root = os.getppid()
    before = _read_realtime_seconds(root)
    while not select.select([sys.stdin], [], [], INTERVAL_S)[0]:
        now = _read_realtime_seconds(root)
        if sum(seconds - before.get(pid, seconds) for pid, seconds in now.items()) > CORES_MAX * INTERVAL_S:
            for pid in now:
                _remove_realtime_priority(pid)
            names = ", ".join(map(describe_process, now))
            sys.stderr.write(f"removed the real-time priority of {names}, which could starve the host\n")
        before = now


def _read_realtime_seconds(root: int) -> dict[int, float]:
    """Return the CPU time of each descendant of `root` that has a real-time policy, by PID."""
    seconds = {}
    for pid in list_process_tree(root):
        with suppress(OSError):  # it has exited
            if os.sched_getparam(pid).sched_priority:
                user, system = read_proc_file(pid, "stat").rpartition(b")")[2].split()[11:13]
                seconds[pid] = (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")
    return seconds


def _remove_realtime_priority(pid: int) -> None:
    with suppress(OSError):  # the process has exited
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(ProcessLookupError):
                os.sched_setscheduler(int(thread.name), os.SCHED_OTHER, os.sched_param(0))


if __name__ == "__main__":
    main()
