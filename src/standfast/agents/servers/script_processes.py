"""Records the processes that a script leaves running, so that the daemon detects their exit immediately.

These are the top-level processes in the resource's control group. During a start the agent is also a subreaper, which
identifies them if there is no control group. If a systemd unit runs the program for the script, the unit's control
group is used.

Source: PR_SET_CHILD_SUBREAPER in prctl(2); proc_pid_stat(5).
"""

import math
import os
import signal
import subprocess
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from ctypes import CDLL
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.agents import contract
from standfast.agents.program_stop import FAILED_S, ProcessStopper
from standfast.agents.programs import run_systemctl_checked
from standfast.agents.servers.control_group import list_group_pids, remove_group
from standfast.agents.servers.resource_processes import list_resource_pids, select_top_level_pids
from standfast.agents.servers.unfinished_start import has_unfinished_start, remove_start_record
from standfast.linux.process_table import (
    ProcessToStop,
    is_signal_pending,
    list_process_tree,
    read_process_name,
    read_process_stat,
    read_start_time,
    scan_other_processes,
)
from standfast.linux.waiting import wait_until

WATCHED_MAX = 16  # top-level processes watched per script
REAP_S_MAX = 3.0  # how long to wait for a zombie to be reaped
GRACE_S = 5.0  # how long processes left by a script's stop may take to exit before they are signalled

_POLL_S = 0.005
_SET_CHILD_SUBREAPER = 36
# version 2, both, version 1
_GROUPS = ("/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd")


class RecordedProcess(Struct, frozen=True):
    """A recorded process that a script left running."""

    pid: int
    start: str
    session: str


def become_subreaper() -> None:
    """Make this process a subreaper, so that its orphaned descendants become its children."""
    CDLL(None).prctl(_SET_CHILD_SUBREAPER, 1, 0, 0, 0)  # on failure, only periodic checks detect an exit


def wait_for_child(child: subprocess.Popen[bytes]) -> int:
    """Wait for a child and return its exit status, negative for a signal.

    Adopted orphans are reaped too, because the script may be waiting for them to disappear.
    """
    while child.returncode is None:
        pid, status = os.waitpid(-1, 0)
        if pid == child.pid:
            child.returncode = os.waitstatus_to_exitcode(status)
    return child.returncode


def wait_or_kill(child: subprocess.Popen[bytes], limit_s: float) -> int:
    """Return a child's exit status. After `limit_s`, kill it and its descendants."""
    try:
        return child.wait(limit_s)
    except subprocess.TimeoutExpired:
        for pid in list_process_tree(child.pid):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return -signal.SIGKILL


def record_script_processes(env: Mapping[str, str], unit: str) -> None:
    """Record the processes that a script, or its `unit` if any, left running.

    Earlier processes are kept, since the script may have found its program already running.
    """
    _write_process_record(
        env, {*list_running_pids(env), *(_list_unit_pids(unit) if unit else _list_child_pids())}
    )


def have_all_processes_exited(env: Mapping[str, str]) -> bool:
    """Return whether all recorded processes have exited, so that any others are orphans."""
    noted = _read_process_record(env)
    return bool(noted) and len(list_exited_pids(env)) == len(noted)


def stop_remaining_processes(env: Mapping[str, str], out: TextIO, *, is_failed: bool) -> None:
    """Apply the common stop policy to processes left by the script's stop. Raises OperationError if any remain.

    Many scripts signal their program without waiting. Only top-level processes get the stop signal, because a server
    needs its workers to save its data.
    """

    at_first = (
        list_resource_pids(env)
        if _read_process_record(env) or list_group_pids(env) or has_unfinished_start(env)
        else []
    )
    # A killed process has nothing to save, and the daemon already tracks a start that hangs in the kernel.
    killed = {pid for pid in at_first if is_signal_pending(pid, signal.SIGKILL)}

    def left() -> tuple[ProcessToStop, ...]:
        return tuple(
            ProcessToStop(pid, read_process_name(pid))
            for pid in select_top_level_pids(set(list_resource_pids(env)) - killed)
        )

    if at_first:
        wait_s = contract.read_integer_parameter(env, "shutdown_wait") or (
            FAILED_S if is_failed else math.inf
        )
        because = "the script's stop action left it running"
        ending = ProcessStopper(env, out, wait_s=wait_s, because=because, report_s=GRACE_S)
        ask_at = time.monotonic() + (0 if is_failed else min(GRACE_S, ending.wait_s / 2))
        while found := left():
            if time.monotonic() >= ask_at or not ending.wait_briefly(found):
                ending.signal_and_wait(left)
    remove_group(env)
    remove_start_record(env)


def is_started(env: Mapping[str, str]) -> bool:
    """Return whether the script was started here, and not stopped since."""
    return contract.locate_process_record(env).exists()


def list_running_pids(env: Mapping[str, str]) -> list[int]:
    """Return the recorded processes that are still running."""
    return [left.pid for left in _read_process_record(env) if read_start_time(left.pid) == left.start]


def clear_script_processes(env: Mapping[str, str]) -> None:
    """Delete the record of the script's processes, because they have exited or are unknown."""
    with suppress(OSError):
        contract.locate_process_record(env).unlink(missing_ok=True)


def list_exited_pids(env: Mapping[str, str]) -> list[int]:
    """Return the recorded processes that have exited."""
    return [left.pid for left in _read_process_record(env) if read_start_time(left.pid) != left.start]


def wait_until_reaped(ended: Collection[int]) -> bool:
    """Wait until exited processes have been reaped. Return False if they already were.

    Until then, a script that tests the PID would conclude that its program is running.
    """
    if not any(map(_is_zombie, ended)):
        return False
    wait_until(lambda: not any(map(_is_zombie, ended)), REAP_S_MAX, _POLL_S)
    return True


def record_replacement_processes(env: Mapping[str, str], unit: str) -> None:
    """Record the replacement processes when a process has exited but the script's status still succeeds.

    Without a control group they are known by the sessions of those that were there before.
    """
    sessions = {left.session for left in _read_process_record(env)}
    _write_process_record(
        env,
        _list_unit_pids(unit)
        if unit
        else select_top_level_pids(list_group_pids(env) or _list_session_pids(sessions)),
    )


def _list_child_pids() -> list[int]:
    """Return the live children of this process. All PIDs are scanned, because they may have wrapped."""
    return [stat.pid for stat in scan_other_processes() if stat.parent == os.getpid() and stat.is_alive]


def _list_session_pids(sessions: Collection[str]) -> list[int]:
    return [stat.pid for stat in scan_other_processes() if str(stat.session) in sessions and stat.is_alive]


def _list_unit_pids(unit: str) -> list[int]:
    """Return the top-level processes of a unit's control group."""
    with suppress(contract.OperationError):
        group = run_systemctl_checked("show", "--property=ControlGroup", "--value", "--", unit).strip()
        for place in _GROUPS if group else ():
            with suppress(OSError):
                return select_top_level_pids(
                    [int(line) for line in Path(f"{place}{group}/cgroup.procs").read_text().split()]
                )
    return []


def _is_zombie(pid: int) -> bool:
    stat = read_process_stat(pid)
    return stat is not None and not stat.is_alive


def _write_process_record(env: Mapping[str, str], pids: Collection[int]) -> None:
    found = map(read_process_stat, sorted(pids)[:WATCHED_MAX])
    text = "".join(f"{stat.pid} {stat.start_time} {stat.session}\n" for stat in found if stat)
    with suppress(OSError):  # only periodic checks then detect an exit
        contract.write_file_atomically(contract.locate_process_record(env), text.encode())


def _read_process_record(env: Mapping[str, str]) -> list[RecordedProcess]:
    try:
        lines = [line.split() for line in contract.locate_process_record(env).read_text().splitlines()]
    except OSError, ValueError:
        return []
    return [
        RecordedProcess(int(words[0]), words[1], words[2])
        for words in lines
        if len(words) == 3 and words[0].isdigit()
    ]
