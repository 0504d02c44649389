"""PID files of running agents, through which a restarted daemon finds the agents that a killed daemon left.

Each running agent has one file with the line `PID START`; see standfast.wire.agent_calls. Just before the agent starts,
the file contains `- WORDS` instead, where WORDS are its arguments as a JSON list.
"""

import asyncio
import logging
import os
import signal
import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.decoding import UnreadableError, from_json
from standfast.errors import StandfastError
from standfast.linux import process_table
from standfast.linux.file_replacement import remove_file
from standfast.linux.files import read_file, replace_file_or_symlink
from standfast.linux.waiting import pause
from standfast.node.agents import process
from standfast.wire.paths import PREFIX_VARIABLE

PID_FILE_BYTES_MAX = 4 * 1024 * 1024  # more than the arguments of a process can have
PID_DIGITS_MAX = 10  # the highest possible PID has 7 digits
KILL_ALL_S_MAX = 10.0  # longest wait for killed processes to exit; survivors hang in the kernel
_SERVICE_MARK = b"OCF_RESKEY_RGMANAGER_meta_refcnt="  # every resource agent gets it: resources.operation
_PREFIX_MARK = os.fsencode(f"{PREFIX_VARIABLE}=")

logger = logging.getLogger(__name__)


def record_pending_start(path: Path, arguments: tuple[str, ...]) -> None:
    """Record in a PID file that a process with these arguments is about to start. Raises OSError."""
    replace_file_or_symlink(path, f"- {json.encode(arguments).decode()}")


def record_pid(path: Path, pid: int) -> None:
    """Write an agent's PID and start time to its PID file, unless it has already exited. Raises OSError."""
    started = process_table.read_start_time(pid)
    if started is not None:
        replace_file_or_symlink(path, f"{pid} {started}")


def record_surviving_process(path: Path, pgid: int) -> None:
    """Record one surviving member of a process group, whose leader may have exited. A failure is only logged."""
    try:
        for pid in process.list_group_members(pgid)[:1]:
            record_pid(path, pid)
    except OSError as failure:
        logger.error("agent.not-noted", extra={"agent": path.name, "reason": failure.strerror})


def find_recorded_process(path: Path) -> int | None:
    """Return the PID of the process that a PID file identifies, or None if it has exited. Raises OSError."""
    first, _, rest = read_pid_file(path).partition(" ")
    if first == "-":
        return _find_pid_by_arguments(rest)
    if not (first.isascii() and first.isdigit() and len(first) <= PID_DIGITS_MAX):
        return None
    # The start time reveals whether the PID has been reused.
    return int(first) if process_table.read_start_time(int(first)) == rest else None


def read_pid_file(path: Path) -> str:
    """Return the content of an agent's PID file, which may be stored as a symbolic link. Raises OSError."""
    if path.is_symlink():
        return str(path.readlink())
    return read_file(path, PID_FILE_BYTES_MAX).decode(errors="replace").strip()


async def terminate_orphaned_agents(pid_files: Iterable[Path]) -> None:
    """Terminate the process groups of the agents in these PID files. The files of hung agents are kept."""
    async with asyncio.TaskGroup() as tasks:
        for path in pid_files:
            tasks.create_task(_terminate_orphan(path))


def list_ancestor_service_pids(prefix: str) -> tuple[int, ...]:
    """Return the ancestors of this process that belong to services, such as an sshd through which the user logged in."""
    above: list[int] = []
    pid = os.getppid()
    while pid > 1 and (stat := process_table.read_process_stat(pid)) is not None:
        above.append(pid)
        pid = stat.parent
    found = _find_service_processes(prefix, {})
    return tuple(pid for pid in above if pid in found)


def kill_services(
    prefix: str, limit_s: float = KILL_ALL_S_MAX, *, spared: Collection[int] = frozenset()
) -> int:
    """Kill the agents of the node at `prefix` and every process that they started. Return the number killed.

    A process is recognized by the environment inherited from its agent. If it has overwritten that, as PostgreSQL's
    workers do, its parent's environment is used. Processes started by a service manager are not found, and those in
    `spared` are skipped.
    Raises StandfastError if any process remains after `limit_s`, or sooner if one remains that has already
    survived an earlier SIGKILL, because the fencing of the node waits for this.
    """
    killed: dict[int, str] = {}
    survivors: set[int] = set()
    began_s = time.monotonic()
    pause_s = process.POLL_S_MIN
    while found := {
        pid: began for pid, began in _find_service_processes(prefix, killed).items() if pid not in spared
    }:
        is_overdue = time.monotonic() >= began_s + process.KILL_S_MAX and not survivors.isdisjoint(found)
        if (time.monotonic() >= began_s + limit_s or is_overdue) and killed:
            staying = ", ".join(process_table.describe_process(pid) for pid in sorted(found))
            raise StandfastError(
                f"service processes survived SIGKILL: {staying}; they hang in the kernel, reboot the machine",
                code="processes-stay",
            )
        survivors |= {
            pid for pid in found.keys() - killed if process_table.is_signal_pending(pid, signal.SIGKILL)
        }
        killed |= found
        for pid in found:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
        pause(pause_s)
        pause_s = min(2 * pause_s, process.POLL_S_MAX)
    return len(killed)


def _find_service_processes(prefix: str, killed: Mapping[int, str]) -> dict[int, str]:
    """Return the start time by PID of every service process, and of the `killed` processes that still exist."""
    alive = {stat.pid: stat for stat in process_table.scan_other_processes() if stat.is_alive}
    environments = {pid: _read_process_environment(pid) for pid in alive}
    marked = {
        pid for pid, environment in environments.items() if _is_service_environment(environment, prefix)
    }
    return {
        pid: stat.start_time
        for pid, stat in alive.items()
        if pid in marked
        or killed.get(pid) == stat.start_time
        or (stat.parent in marked and environments[pid] == [])
    }


def _read_process_environment(pid: int) -> list[bytes] | None:
    """Return the environment of a process: empty if the process has overwritten it, None if it is unreadable."""
    try:
        return [line for line in process_table.read_proc_file(pid, "environ").split(b"\0") if line]
    except OSError:
        return None


def _is_service_environment(environment: list[bytes] | None, prefix: str) -> bool:
    if environment is None:
        return False
    prefixes = [line for line in environment if line.startswith(_PREFIX_MARK)]
    if prefixes != ([_PREFIX_MARK + os.fsencode(prefix)] if prefix else []):
        return False
    return any(line.startswith(_SERVICE_MARK) for line in environment)


async def _terminate_orphan(path: Path) -> None:
    with suppress(OSError):
        pid = find_recorded_process(path)
        stat = None if pid is None else process_table.read_process_stat(pid)
        if stat is not None:
            logger.warning("agent.left-over", extra={"agent": path.name, "pid": pid})
            pgid = stat.group  # the recorded process need not be the group leader
            process.signal_group(pgid, signal.SIGTERM)
            if not await process.terminate_group(pgid, grace_s=process.TERM_S):
                logger.error("agent.hangs", extra={"agent": path.name, "pid": pid})
                record_surviving_process(path, pgid)
                return
    remove_file(path)


def _find_pid_by_arguments(text: str) -> int | None:
    """Return the oldest process group leader whose command line ends with the JSON-encoded arguments, or None."""
    try:
        wanted = from_json(text.encode(errors="replace"), tuple[str, ...], bytes_max=PID_FILE_BYTES_MAX)
    except UnreadableError:
        return None
    suffix = b"".join(os.fsencode(word) + b"\0" for word in wanted)
    found: list[tuple[int, int]] = []
    for stat in process_table.scan_other_processes():
        if stat.group != stat.pid or not stat.is_alive:
            continue
        with suppress(OSError):
            if (b"\0" + process_table.read_proc_file(stat.pid, "cmdline")).endswith(b"\0" + suffix):
                found.append((int(stat.start_time), stat.pid))
    return min(found, default=(0, None))[1]
