"""Finds manually started processes that use the data of a `script` or `process` resource.

No parameter locates the data, so the written files and working directories are recorded while the resource runs. The
record survives a stop, because a duplicate may make the next start fail, and the service then fails over.

Source: proc_pid_fd(5), proc_pid_fdinfo(5), proc_pid_cwd(5).
"""

import os
import signal
import stat
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import TextIO

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.agents import contract
from standfast.agents.program_stop import HELD_S, ProcessStopper
from standfast.agents.servers.command_lines import (
    Invocation,
    has_name_in_command_line,
    is_same_invocation,
    read_executable_name,
    read_invocation,
)
from standfast.agents.servers.control_group import list_group_pids
from standfast.agents.servers.duplicate_processes import (
    collect_ancestors,
    is_service_process,
    is_started_by_agent,
    list_other_resources_main_pids,
)
from standfast.agents.servers.resource_processes import select_top_level_pids
from standfast.decoding import UnreadableError, from_json
from standfast.linux.process_table import ProcessToStop, describe_processes, list_other_pids

PROCESSES_MAX = 16  # processes recorded per resource
DESCRIPTORS_MAX = 256  # descriptors inspected per process; data files are opened before client sockets
_NOTE_BYTES_MAX = 4 * 1024 * 1024


class ProcessFiles(Struct, frozen=True, kw_only=True):
    """The files that a process writes, those it only appends to (`logs`), and its own directory, if any."""

    runs: Invocation
    folder: str
    files: tuple[str, ...]
    logs: tuple[str, ...]


class DataUseRecord(Struct, frozen=True, kw_only=True):
    """The recorded data use of a resource, valid only for the script or command in `source`."""

    source: str
    works: tuple[ProcessFiles, ...]


_NOTES = json.Decoder(
    DataUseRecord
)  # made once, in the fork server: each check would take a millisecond for it


def record_data_files(env: Mapping[str, str], mains: Collection[int]) -> None:
    """Record the files that the resource is using. `mains` are its top-level processes."""
    before = _read_recorded_files(env)
    known = {work.runs: work for work in before}
    found: dict[Invocation, ProcessFiles] = {}
    for pid in islice(dict.fromkeys((*mains, *list_group_pids(env))), PROCESSES_MAX):
        if (runs := read_invocation(pid)) is not None and runs not in found:
            work = _inspect_process_files(pid, runs)
            if not work.files and not work.logs and runs in known:  # it has just begun, or is about to end
                work = replace(work, files=known[runs].files, logs=known[runs].logs)
            work = work if pid in mains else replace(work, folder="")  # helpers such as sleep are generic
            if work.folder or work.files or work.logs:
                found[runs] = work
    earlier = [work for work in before if work.runs not in found]
    works = (*found.values(), *earlier)[:PROCESSES_MAX]
    if works != before:
        with suppress(OSError):  # duplicates then go undetected
            contract.write_file_atomically(
                _locate_data_record(env),
                json.encode(DataUseRecord(source=_build_command_fingerprint(env), works=works)),
            )


def has_unmanaged_data_users(env: Mapping[str, str]) -> bool:
    """Return whether a process that the cluster did not start is using the resource's data."""
    return bool(_find_data_users(env, signal.SIGTERM))


def stop_data_users(
    env: Mapping[str, str], out: TextIO, *, wait_s: float, number: int = signal.SIGTERM, grace_s: float = 0
) -> None:
    """Stop duplicates of the resource's program. Raises OperationError if the data remains in use.

    A duplicate has the same program, command line and user, shares a directory or file, and uses no other data. It
    gets `grace_s` to exit by itself before the common stop policy applies. A duplicate started by a unit, and any
    other process of this program that writes these files, may be unrelated: it is waited for but never signalled.
    """

    def copies() -> tuple[ProcessToStop, ...]:
        found = {process.pid: process for process, is_copy in _find_data_users(env, number) if is_copy}
        return tuple(found[pid] for pid in select_top_level_pids(found))

    ending = ProcessStopper(
        env, out, wait_s=wait_s, because="it is using the data of a service that is stopping"
    )
    ask_at = time.monotonic() + min(grace_s, ending.wait_s / 2)
    while found := copies():
        if time.monotonic() >= ask_at or not ending.wait_briefly(found):
            ending.signal_and_wait(copies)
    ending = ProcessStopper(env, out, wait_s=min(wait_s, HELD_S))
    while users := _find_data_users(env, number):
        others = tuple(process for process, _ in users)
        if not ending.wait_briefly(others):
            raise contract.OperationError(
                contract.Exit.STILL_HERE,
                f"{describe_processes(others)} still writes the files of {contract.get_instance_name(env)}, but was "
                "not started by the cluster; stop it, then disable and enable the service",
            )


def _find_data_users(env: Mapping[str, str], number: int) -> list[tuple[ProcessToStop, bool]]:
    """Return the processes that use the data, and whether each is a duplicate."""
    works = _read_recorded_files(env)
    programs = {work.runs.program for work in works}
    names = {work.runs.name for work in works}
    found = []
    for pid in list_other_pids() if works else ():
        runs = (
            read_invocation(pid)
            if read_executable_name(pid) in programs and has_name_in_command_line(pid, names)
            else None
        )
        if runs is None:
            continue
        alike = [work for work in works if (work.runs.program, work.runs.name) == (runs.program, runs.name)]
        if not alike or is_started_by_agent(pid):
            continue
        its = _inspect_process_files(pid, runs)
        is_copy = any(_is_duplicate_process(its, work) for work in alike)
        is_user = any(_may_share_data(its, work) for work in alike)
        if is_service_process(pid):  # with another command line it is meant to run beside the resource
            is_copy, is_user = False, is_copy or is_user
        else:
            is_user = is_user or any(_have_common_path(work.files, its.files) for work in alike)
        if (is_copy or is_user) and list_other_resources_main_pids(env).isdisjoint(collect_ancestors(pid)):
            found.append((ProcessToStop(pid, runs.name, number), is_copy))
    return found


def _is_duplicate_process(its: ProcessFiles, work: ProcessFiles) -> bool:
    if its.files and work.files and not _have_common_path(its.files, work.files):
        return False  # its environment selects other data
    return is_same_invocation(its.runs, work.runs) and _have_common_path(
        _list_used_paths(its), _list_used_paths(work)
    )


def _may_share_data(its: ProcessFiles, work: ProcessFiles) -> bool:
    """Return whether a process may use the same data, possibly in a later segment or a per-process file."""
    own, noted = ([file.rpartition("/")[0] for file in files.files] for files in (its, work))
    return (
        is_same_invocation(its.runs, work.runs)
        and _have_common_path(own, noted)
        and _have_common_path(_list_used_paths(its), _list_used_paths(work))
    )


def _list_used_paths(work: ProcessFiles) -> list[str]:
    return [path for path in (work.folder, *work.files, *work.logs) if path]


def _have_common_path(some: Collection[str], others: Collection[str]) -> bool:
    return not set(some).isdisjoint(others)


def _inspect_process_files(pid: int, runs: Invocation) -> ProcessFiles:
    written = sorted(set(_list_written_files(pid)))
    directory = _resolve_proc_link(Path(f"/proc/{pid}/cwd"), stat.S_IFDIR)
    return ProcessFiles(
        runs=runs,
        folder=""
        if directory in {"/", _resolve_proc_link(Path("/proc/self/cwd"), stat.S_IFDIR)}
        else directory,
        files=tuple(path for path, appends in written if not appends),
        logs=tuple(path for path, appends in written if appends),
    )


def _list_written_files(pid: int) -> Iterator[tuple[str, bool]]:
    """Yield the files that a process has open to write, except its standard output, and whether it appends."""
    links: list[Path] = []
    with suppress(OSError), os.scandir(f"/proc/{pid}/fd") as entries:
        links = [Path(entry.path) for entry in islice(entries, DESCRIPTORS_MAX) if int(entry.name) > 2]
    for link in links:
        with suppress(OSError, IndexError):
            if link.lstat().st_mode & stat.S_IWUSR and (path := _resolve_proc_link(link, stat.S_IFREG)):
                flags = Path(f"/proc/{pid}/fdinfo/{link.name}").read_text().partition("flags:")[2].split()[0]
                yield path, bool(int(flags, 8) & os.O_APPEND)


def _resolve_proc_link(link: Path, kind: int) -> str:
    """Return the target of a /proc link, or "" if its type differs or the path is another file here."""
    with suppress(OSError, UnicodeError):
        path = link.readlink()
        if path.is_absolute() and stat.S_IFMT((found := link.stat()).st_mode) == kind:
            return str(path).encode().decode() if os.path.samestat(found, path.stat()) else ""
    return ""


def _read_recorded_files(env: Mapping[str, str]) -> tuple[ProcessFiles, ...]:
    try:
        note = from_json(_locate_data_record(env).read_bytes(), _NOTES, bytes_max=_NOTE_BYTES_MAX)
    except OSError, UnreadableError:
        return ()
    return note.works if note.source == _build_command_fingerprint(env) else ()


def _build_command_fingerprint(env: Mapping[str, str]) -> str:
    return ascii([contract.parameter(env, name) for name in ("file", "command", "directory")])


def _locate_data_record(env: Mapping[str, str]) -> Path:
    return contract.locate_resource_run_file(env, "data")
