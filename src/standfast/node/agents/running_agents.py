"""Which agents are at work, noted on disk, so that a daemon that starts anew finds those that a killed one left.

Each agent at work has one file with the line `PID START`; see standfast.wire.agent_calls. A file without a pid says that an
agent was about to be started: `- WORDS` with its arguments as a JSON list.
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
from standfast.node.agents.process import (
    LOOK_S_MAX,
    LOOK_S_MIN,
    TERM_S,
    end_group,
    group_members,
    signal_group,
)
from standfast.node.files.files import read_file, remove_file, replace_file
from standfast.node.process_table import process_text, start_time, stat_fields
from standfast.wire.agent_calls import LINK_BYTES_MAX, NO_ROOM
from standfast.wire.paths import PREFIX_VARIABLE

NOTE_BYTES_MAX = 4 * 1024 * 1024  # more than the arguments of a process can have
PID_DIGITS_MAX = 10  # the highest number of a process has 7
KILL_ALL_S_MAX = 10.0  # longest wait for the end of killed processes; what is left hangs in the kernel
_SERVICE_MARK = b"OCF_RESKEY_RGMANAGER_meta_refcnt="  # every resource agent gets it: resources.operation
_PREFIX_MARK = os.fsencode(f"{PREFIX_VARIABLE}=")

logger = logging.getLogger(__name__)


def note_intent(path: Path, arguments: tuple[str, ...]) -> None:
    """Note that a process with these arguments is about to be started. Raises OSError."""
    _write_note(path, f"- {json.encode(arguments).decode()}")


def note_pid(path: Path, pid: int) -> None:
    """Note an agent's process; one that has ended already is not noted. Raises OSError."""
    started = start_time(pid)
    if started is not None:
        _write_note(path, f"{pid} {started}")


def note_survivor(path: Path, pgid: int) -> None:
    """Note what is left of a process group, whose leader may be gone; where that is not possible, say so."""
    try:
        for pid in group_members(pgid)[:1]:
            note_pid(path, pid)
    except OSError as failure:
        logger.error("agent.not-noted", extra={"agent": path.name, "reason": failure.strerror})


def noted_pid(path: Path) -> int | None:
    """Return the process that the file names, None where that is not alive any more. Raises OSError."""
    first, _, rest = read_note(path).partition(" ")
    if first == "-":
        return _find_by_arguments(rest)
    if not (first.isascii() and first.isdigit() and len(first) <= PID_DIGITS_MAX):
        return None
    # Another process may have the number now; it did not start at that time.
    return int(first) if start_time(int(first)) == rest else None


def read_note(path: Path) -> str:
    """Return what is noted of an agent. Raises OSError."""
    if path.is_symlink():
        return str(path.readlink())
    return read_file(path, NOTE_BYTES_MAX).decode(errors="replace").strip()


async def end_leftovers(notes: Iterable[Path]) -> None:
    """End all agents that are noted in these files, with all of their groups; the notes of those that hang are kept."""
    async with asyncio.TaskGroup() as tasks:
        for path in notes:
            tasks.create_task(_end_leftover(path))


def services_above(prefix: str) -> tuple[int, ...]:
    """Return the processes of this node's services below which this one runs: somebody may have logged in by them."""
    above: list[int] = []
    pid = os.getppid()
    while pid > 1 and (fields := stat_fields(pid)) is not None:
        above.append(pid)
        pid = int(fields[1])
    found = _of_services(prefix, {})
    return tuple(pid for pid in above if pid in found)


def kill_services(
    prefix: str, limit_s: float = KILL_ALL_S_MAX, *, spared: Collection[int] = frozenset()
) -> int:
    """Kill every process that an agent of the node below this prefix has started, the agents too; returns how many.

    A process is known by the environment that agents get and hand on, or, where it has overwritten that as PostgreSQL's
    workers do, by its parent's. What a service manager started is not found, and the `spared` are left alone.
    Raises StandfastError where some are still there after `limit_s`.
    """
    killed: dict[int, str] = {}
    deadline = time.monotonic() + limit_s
    pause_s = LOOK_S_MIN
    while found := {pid: began for pid, began in _of_services(prefix, killed).items() if pid not in spared}:
        if time.monotonic() >= deadline and killed:
            staying = ", ".join(process_text(pid) for pid in sorted(found))
            raise StandfastError(
                f"of the services, these were killed and are still there: {staying}; they hang in the kernel, restart the "
                f"machine",
                code="processes-stay",
            )
        killed |= found
        for pid in found:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, LOOK_S_MAX)
    return len(killed)


def _of_services(prefix: str, killed: Mapping[int, str]) -> dict[int, str]:
    """Return the processes of services, and those of the killed that are still there, each with its start time."""
    alive = {}
    for entry in os.scandir("/proc"):
        fields = stat_fields(entry.name) if entry.name.isdigit() else None
        if fields is not None and fields[0] not in "ZX" and entry.name != str(os.getpid()):
            alive[int(entry.name)] = fields
    environments = {pid: _environment(pid) for pid in alive}
    marked = {pid for pid, environment in environments.items() if _is_of_service(environment, prefix)}
    return {
        pid: fields[19]
        for pid, fields in alive.items()
        if pid in marked
        or killed.get(pid) == fields[19]
        or (int(fields[1]) in marked and environments[pid] == [])
    }


def _environment(pid: int) -> list[bytes] | None:
    """Return the variables of a process, none where it has overwritten them; None where nobody may know."""
    try:
        return [line for line in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0") if line]
    except OSError:
        return None


def _is_of_service(environment: list[bytes] | None, prefix: str) -> bool:
    if environment is None:
        return False
    homes = [line for line in environment if line.startswith(_PREFIX_MARK)]
    if homes != ([_PREFIX_MARK + os.fsencode(prefix)] if prefix else []):
        return False
    return any(line.startswith(_SERVICE_MARK) for line in environment)


def _write_note(path: Path, text: str) -> None:
    """Note this; on a full disk as a link, if it is short. Raises OSError."""
    try:
        replace_file(path, f"{text}\n".encode())
    except OSError as failure:
        if failure.errno not in NO_ROOM or len(os.fsencode(text)) > LINK_BYTES_MAX:
            raise
        beside = path.with_name(f".{path.name}.link")
        remove_file(beside)
        beside.symlink_to(text)
        beside.replace(path)


async def _end_leftover(path: Path) -> None:
    with suppress(OSError):
        pid = noted_pid(path)
        fields = None if pid is None else stat_fields(pid)
        if fields is not None:
            logger.warning("agent.left-over", extra={"agent": path.name, "pid": pid})
            pgid = int(fields[2])  # the leader may be gone, and another noted
            signal_group(pgid, signal.SIGTERM)
            if not await end_group(pgid, grace_s=TERM_S):
                logger.error("agent.hangs", extra={"agent": path.name, "pid": pid})
                note_survivor(path, pgid)
                return
    remove_file(path)


def _find_by_arguments(text: str) -> int | None:
    """Return the leader of a process group whose command line ends with these arguments, the oldest one."""
    try:
        wanted = from_json(text.encode(errors="replace"), tuple[str, ...], bytes_max=NOTE_BYTES_MAX)
    except UnreadableError:
        return None
    ending = b"".join(os.fsencode(word) + b"\0" for word in wanted)
    found: list[tuple[int, int]] = []
    for entry in os.scandir("/proc"):
        fields = stat_fields(entry.name) if entry.name.isdigit() else None
        if fields is None or fields[2] != entry.name or fields[0] in "ZX":
            continue
        with suppress(OSError):
            if (b"\0" + Path(entry.path, "cmdline").read_bytes()).endswith(b"\0" + ending):
                found.append((int(fields[19]), int(entry.name)))
    return min(found, default=(0, None))[1]
