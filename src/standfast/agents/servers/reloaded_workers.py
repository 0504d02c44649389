"""Verifies a reload of nginx or HAProxy, which keep their old workers and configuration if they cannot apply the new one.

Source: nginx's documentation, "Controlling nginx"; HAProxy's management guide, "Stopping and restarting HAProxy".
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from standfast.agents.contract import Exit, OperationError
from standfast.linux.process_table import read_process_name, read_process_stat, scan_other_processes
from standfast.linux.waiting import poll

IDLE_S_MAX = 5.0  # for a master that does nothing; nginx retries a port that is in use for 2.5 s
RELOAD_S_MAX = 40.0  # for one that is busy with a large configuration


@contextmanager
def require_new_workers(pid: int) -> Iterator[None]:
    """Raise OperationError if a process is the master of such a server, and starts no worker after the enclosed reload."""
    name = read_process_name(pid)
    before = _list_workers(pid, name) if name in ("nginx", "haproxy") else set()
    begun_at = time.monotonic()
    yield
    if not before:
        return
    idle_s, polled_at = 0.0, time.monotonic()
    limit_s = IDLE_S_MAX + 2 * (
        polled_at - begun_at
    )  # the master repeats the name look-ups of the syntax check
    for _ in poll(RELOAD_S_MAX, 0.1):
        if (
            _list_workers(pid, name) - before
            or (master := read_process_stat(pid)) is None
            or not master.is_alive
        ):
            return  # the caller reports an exit
        idle_s += time.monotonic() - polled_at if master.state == "S" else 0
        polled_at = time.monotonic()
        if idle_s > limit_s:
            break
    raise OperationError(
        Exit.GENERIC,
        f"{name} still serves its old configuration; fix the error in its log, or apply a changed listen address with: "
        "standfast service restart",
    )


def _list_workers(pid: int, name: str) -> set[int]:
    children = (process.pid for process in scan_other_processes() if process.parent == pid)
    return {child for child in children if read_process_name(child) == name}
