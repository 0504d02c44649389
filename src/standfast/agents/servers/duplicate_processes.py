"""Finds duplicates of a resource's program that were started manually on the same data.

If an operator restarts a database with its own tool, the cluster considers it dead. The new process uses the same
files, which a second node must not open at the same time. A duplicate is recognized by its program and working
directory, which are recorded while the resource runs.

Source: proc_pid_cwd(5), proc_pid_exe(5).
"""

import os
import signal
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct, json

from standfast.agents.contract import (
    is_precautionary_stop,
    locate_process_record,
    locate_resource_run_file,
    write_file_atomically,
)
from standfast.agents.file_identity import read_file_identity
from standfast.agents.servers.control_group import DIRECTORY
from standfast.agents.servers.second_instances import (
    RunningProgram,
    SecondInstance,
    find_second_instances,
    list_running_programs,
)
from standfast.decoding import UnreadableError, from_json
from standfast.linux.process_table import (
    ProcessToStop,
    list_other_pids,
    list_process_tree,
    read_process_name,
    read_process_stat,
)

_NOTE_BYTES_MAX = 4 * 1024 * 1024  # the longest command line that Linux takes is half of it


class ProcessSignature(Struct, frozen=True, kw_only=True):
    """The signature of a process. `folder` is the device and inode of its working directory, or "" for /."""

    program: str
    folder: str
    words: str


def record_process_signature(env: Mapping[str, str], pid: int) -> None:
    """Record the program, arguments and working directory of the resource's main process."""
    found = _read_process_signature(pid)
    if found is None or found == _read_recorded_signature(env):
        return
    with suppress(OSError):  # duplicates then go undetected
        write_file_atomically(_locate_signature_record(env), json.encode(found))


def clear_process_signature(env: Mapping[str, str]) -> None:
    """Delete the recorded program and working directory after the resource and its duplicates have stopped."""
    with suppress(OSError):
        _locate_signature_record(env).unlink(missing_ok=True)


def find_duplicates(
    env: Mapping[str, str], number: int, *, owns_directory: bool
) -> tuple[ProcessToStop, ...]:
    """Return the duplicates of the resource's program, each with its stop signal.

    With `owns_directory`, any instance of the program in the directory counts, regardless of its arguments. Processes
    left by such a server get SIGTERM, since `number` is for the main process. Processes of other resources are
    excluded, as are systemd units if the directory may be shared.

    A precautionary stop has no record, and finds the program by the resource's parameters.
    """
    noted = _read_recorded_signature(env)
    if noted is None and is_precautionary_stop(env):
        return _find_unrecorded_duplicates(env, number)
    if noted is None or not noted.folder:
        return ()
    parents = {}
    for pid in list_other_pids():
        found = _read_process_signature(pid)
        if found is not None and (
            found == noted or (owns_directory and _has_same_program_and_directory(found, noted))
        ):
            stat = read_process_stat(pid)
            if stat is not None and stat.is_alive:
                parents[pid] = stat.parent
    others = list_other_resources_main_pids(env)
    leaders = [pid for pid, parent in parents.items() if parent not in parents]
    return tuple(
        ProcessToStop(
            pid,
            read_process_name(pid),
            signal.SIGTERM if owns_directory and pid not in parents.values() else number,
        )
        for pid in leaders
        if others.isdisjoint(collect_ancestors(pid))
        and not is_started_by_agent(pid)
        and (owns_directory or not is_service_process(pid))
    )


def list_unmanaged_instances(
    env: Mapping[str, str], programs: Iterable[RunningProgram]
) -> list[SecondInstance]:
    """Return the instances of a resource's program that do not belong to any resource of the cluster."""
    found = find_second_instances(env, programs)
    others = list_other_resources_main_pids(env) if found else set()
    return [
        instance
        for instance in found
        if others.isdisjoint(collect_ancestors(instance.pid))
        and not is_started_by_agent(instance.pid)
        and f"/{DIRECTORY}/" not in _read_control_groups(instance.pid)
    ]


def _find_unrecorded_duplicates(env: Mapping[str, str], number: int) -> tuple[ProcessToStop, ...]:
    """Return the instances that a person has started. A server stops its own workers; another program may not."""
    pids = [
        instance.pid
        for instance in list_unmanaged_instances(env, list_running_programs())
        if instance.is_certain and not is_service_process(instance.pid)
    ]
    if pids and env.get("OCF_RESOURCE_TYPE") == "process":
        pids = list(list_process_tree(*pids))
    return tuple(ProcessToStop(pid, read_process_name(pid), number) for pid in pids)


def _read_process_signature(pid: int) -> ProcessSignature | None:
    """Return the signature of a process, or None if it has exited or is a kernel thread."""
    try:
        program = Path(os.readlink(f"/proc/{pid}/exe")).name.removesuffix(" (deleted)")  # noqa: PTH115
        words = Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0 ")
        directory, root = read_file_identity(f"/proc/{pid}/cwd"), read_file_identity(f"/proc/{pid}/root")
    except OSError:
        return None
    where = "" if directory == root else f"{directory.device}:{directory.inode}"
    return ProcessSignature(program=program, folder=where, words=words.decode(errors="replace"))


def _has_same_program_and_directory(signature: ProcessSignature, other: ProcessSignature) -> bool:
    return (signature.program, signature.folder) == (other.program, other.folder)


def is_started_by_agent(pid: int) -> bool:
    """Return whether an agent has started a process: of another resource, or another node on this machine."""
    with suppress(OSError):
        return b"\0OCF_RESOURCE_INSTANCE=" in b"\0" + Path(f"/proc/{pid}/environ").read_bytes()
    return False


def is_service_process(pid: int) -> bool:
    """Return whether systemd or the cluster has started a process as a service, and not a person."""
    groups = _read_control_groups(pid)
    return ".service" in groups.rpartition("/")[2] or f"/{DIRECTORY}/" in groups


def is_in_unit(pid: int, units: Iterable[str]) -> bool:
    """Return whether a process belongs to one of these systemd units."""
    groups = _read_control_groups(pid)
    return any(f"/{unit}\n" in groups for unit in units)


def _read_control_groups(pid: int) -> str:
    with suppress(OSError):
        return Path(f"/proc/{pid}/cgroup").read_text(errors="replace")
    return ""


def collect_ancestors(pid: int) -> set[int]:
    """Return a process and those that it descends from."""
    found = set[int]()
    while pid > 1 and pid not in found:
        found.add(pid)
        stat = read_process_stat(pid)
        pid = 0 if stat is None else stat.parent
    return found


def list_other_resources_main_pids(env: Mapping[str, str]) -> set[int]:
    """Return the recorded main PIDs of the other resources on this node."""
    own = locate_process_record(env)
    found = set[int]()
    for note in own.parent.glob("*"):
        if note != own:
            with suppress(OSError, ValueError, IndexError):
                found.add(int(note.read_text().split()[0]))
    return found


def _read_recorded_signature(env: Mapping[str, str]) -> ProcessSignature | None:
    try:
        return from_json(
            _locate_signature_record(env).read_bytes(), ProcessSignature, bytes_max=_NOTE_BYTES_MAX
        )
    except OSError, UnreadableError:
        return None


def _locate_signature_record(env: Mapping[str, str]) -> Path:
    return locate_resource_run_file(env, "workplaces")
