"""Finds the processes of a resource, including orphaned workers and daemonized processes.

They are in its control group. Where there is none, and for those that have left it (su and sudo open a session of their
own), two marks count: the resource's name in their environment, and its file as their output. A program can lose both.
After a script's failed start, the processes that were recorded during that start count as well.
A suspended process keeps its ports but serves no clients: it counts as hung, and a stop resumes it. One that a debugger
holds has another state, and is left alone. Source: proc_pid_stat(5), signal(7).
"""

import math
import os
import signal
from collections.abc import Collection, Mapping
from contextlib import suppress

from standfast.agents.contract import (
    Exit,
    OperationError,
    get_hang_timeout_s,
    get_instance_name,
    is_false_value,
    parameter,
)
from standfast.agents.program_output import list_exclusive_output_files
from standfast.agents.program_stop import FAILED_S
from standfast.agents.servers.control_group import list_group_pids
from standfast.agents.servers.unfinished_start import find_start_processes
from standfast.linux import process_table
from standfast.linux.waiting import wait_until
from standfast.resources.declaration import HANG_S
from standfast.wire.agent_calls import MAY_HANG_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE

_POLL_S = 0.1


def list_resource_pids(env: Mapping[str, str]) -> list[int]:
    """Return the live processes of the resource, excluding the calling agent."""
    marks = {f"OCF_RESOURCE_INSTANCE={get_instance_name(env)}".encode()}
    if prefix := env.get(PREFIX_VARIABLE, ""):
        marks.add(f"{PREFIX_VARIABLE}={prefix}".encode())
    grouped = {*list_group_pids(env), *find_start_processes(env)}
    outputs, session = list_exclusive_output_files(env), os.getsid(0)
    return [
        stat.pid
        for stat in process_table.scan_other_processes()
        if stat.is_alive
        and (
            stat.pid in grouped
            or (stat.session != session and _belongs_to_resource(stat.pid, marks, outputs))
        )
    ]


def select_top_level_pids(pids: Collection[int]) -> list[int]:
    """Return the PIDs whose parent is not among `pids`."""
    among = set(pids)
    return [
        pid for pid in pids if (stat := process_table.read_process_stat(pid)) and stat.parent not in among
    ]


def _belongs_to_resource(pid: int, marks: set[bytes], outputs: Collection[str]) -> bool:
    with suppress(OSError):
        if marks <= set(process_table.read_proc_file(pid, "environ").split(b"\0")):
            return True
    with suppress(OSError):
        return bool(outputs) and os.readlink(f"/proc/{pid}/fd/1") in outputs  # noqa: PTH115
    return False


def is_suspended(pid: int) -> bool:
    """Return whether a signal has stopped a process."""
    stat = process_table.read_process_stat(pid)
    return stat is not None and stat.state == "T"


def check_not_suspended(env: Mapping[str, str], pid: int, what: str, hang_s: float = HANG_S) -> None:
    """Raise OperationError if a process stays suspended for as long as a server may hang."""
    if not wait_until(lambda: not is_suspended(pid), get_hang_timeout_s(env, hang_s), _POLL_S):
        raise OperationError(Exit.GENERIC, f"{what} (process {pid}) is suspended by a signal")


def choose_stop_wait_s(env: Mapping[str, str], *, may_hang: bool = False) -> float:
    """Return how long a program without `shutdown_wait` may take to exit. One that hangs may ignore its signal.

    `may_hang` is the agent's own finding; the daemon passes its findings in the environment.
    """
    may_hang |= env.get(MAY_HANG_VARIABLE) == "1"
    return FAILED_S if may_hang and not is_false_value(parameter(env, "kill")) else math.inf


def resume_processes(env: Mapping[str, str]) -> None:
    """Resume all processes of the resource, because a stopping master waits for its workers."""
    suspended = set(filter(is_suspended, process_table.list_other_pids()))
    for pid in suspended.intersection(list_resource_pids(env)) if suspended else ():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)
