"""The script resource: an LSB-style script, run as `FILE start`, `FILE stop` and `FILE status`.

What the script prints goes to a file, not to the daemon's pipe: the server that it leaves running keeps that output
open, and a pipe that nobody reads any more would kill it.
"""

import errno
import math
import os
import signal
import stat
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, TextIO

from standfast.agents import program_output
from standfast.agents.contract import (
    PROGRAM_PATH,
    Exit,
    OperationError,
    build_agent_entry_point,
    get_run_directory,
    parameter,
    read_integer_parameter,
    run,
)
from standfast.agents.servers import script_processes
from standfast.agents.servers.control_group import join_group, make_group
from standfast.agents.servers.data_users import has_unmanaged_data_users, record_data_files, stop_data_users
from standfast.agents.servers.resource_processes import list_resource_pids, select_top_level_pids
from standfast.agents.servers.unfinished_start import has_unfinished_start, track_started_processes
from standfast.agents.systemd_ordering import (
    add_shutdown_ordering,
    find_init_script_unit,
    remove_shutdown_ordering,
)
from standfast.linux.process_table import ProcessToStop, describe_processes, read_process_name
from standfast.resources.initscript_status import DOES_NOT_RUN, has_status_action
from standfast.wire.paths import quote_file_name

TEXT_BYTES_MAX = 256 * 1024  # how much of a script is searched for a status action


def require_executable_file(text: str) -> None:
    """Raise OperationError unless `text` is the path of a non-empty executable file."""
    try:
        found = Path(text).stat()
    except (FileNotFoundError, NotADirectoryError):
        raise OperationError(
            Exit.NOT_INSTALLED, f"{text} does not exist on this node; install it there"
        ) from None
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{text}: {error.strerror}") from None
    if not stat.S_ISREG(found.st_mode):
        kinds = {stat.S_IFDIR: "a directory", stat.S_IFIFO: "a pipe", stat.S_IFSOCK: "a socket"}
        kind = kinds.get(stat.S_IFMT(found.st_mode), "a device")
        raise OperationError(Exit.ARGUMENT, f"{text} is {kind}, not a script; set file to the script's path")
    if not os.access(text, os.X_OK):
        raise OperationError(Exit.PRIVILEGE, f"{text} is not executable; fix it with: chmod +x {text}")
    if found.st_size == 0:
        raise OperationError(Exit.ARGUMENT, f"{text} is empty; it must implement start, stop and status")


def _run_action(env: Mapping[str, str], out: TextIO, operation: str) -> None:
    file = parameter(env, "file")
    require_executable_file(file)
    environment = {"PATH": PROGRAM_PATH, **env}
    group, path = None, _output_path(env)
    if operation == "start":  # its background processes keep this file open
        program_output.choose_output_file(env)
        group, path = make_group(env), program_output.output_path(env)
    with program_output.open_output(path, out) as output:
        begins_at = output.seek(0, os.SEEK_END)
        try:
            status = _run_script((file, operation), environment, output, group)
            if operation == "status" and status == -signal.SIGKILL:  # as by the OOM killer
                status = _run_script((file, operation), environment, output, group)
        except OSError as error:
            raise _build_exec_error(file, error) from None
        if status == 0:
            return
        reason = program_output.report_failure_output(env, output, begins_at, out)
    if operation == "status":
        knows = has_status_action(_read_script_text(file))
        if status == DOES_NOT_RUN and (knows or (knows is None and _has_proven_status_support(env))):
            raise OperationError(Exit.NOT_RUNNING, f"{file} status reports that it is not running")
        if knows is False:
            text = f"{file} has no status action, so it cannot be monitored; add one"
            raise OperationError(Exit.GENERIC, text)
    ending = f"returned {status}" if status > 0 else f"was terminated by signal {-status}"
    raise OperationError(Exit.GENERIC, ": ".join(filter(None, (f"{file} {operation} {ending}", reason))))


def _record_status_support(env: Mapping[str, str]) -> None:
    """Record that `status` succeeded after a start, which proves that the script implements it."""
    if script_processes.is_started(env) and not _has_proven_status_support(env):
        with suppress(OSError):  # exit status 3 then counts as a generic failure
            _locate_status_support_marker(env).write_text(_fingerprint_script(env))


def _has_proven_status_support(env: Mapping[str, str]) -> bool:
    with suppress(OSError, ValueError):
        return _locate_status_support_marker(env).read_text() == _fingerprint_script(env)
    return False


def _fingerprint_script(env: Mapping[str, str]) -> str:
    """Return a fingerprint that changes when the script is modified or replaced."""
    found = Path(parameter(env, "file")).stat()
    return f"{found.st_ino} {found.st_size} {found.st_mtime_ns}"


def _locate_status_support_marker(env: Mapping[str, str]) -> Path:
    return _output_path(env).with_suffix(".answered")


def _read_script_text(file: str) -> str:
    try:
        with Path(file).open("rb") as stream:
            return stream.read(TEXT_BYTES_MAX).decode(errors="replace")
    except OSError:
        return ""  # executable but not readable


def _run_script(
    command: tuple[str, ...], environment: Mapping[str, str], output: BinaryIO, group: Path | None
) -> int:
    """Run the script and return its exit status, negative for a signal."""
    try:
        return script_processes.wait_for_child(_spawn_script(command, environment, output, group))
    except OSError as error:
        if error.errno != errno.ENOEXEC:
            raise
    # Like rgmanager, run a script without a #! line in a shell.
    return script_processes.wait_for_child(_spawn_script(("/bin/sh", *command), environment, output, group))


def _spawn_script(
    command: tuple[str, ...], environment: Mapping[str, str], output: BinaryIO, group: Path | None
) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=subprocess.STDOUT,
        env=environment,
        preexec_fn=partial(join_group, group) if group else None,  # noqa: PLW1509 - an agent has one thread
    )


def _output_path(env: Mapping[str, str]) -> Path:
    name = parameter(env, "name") or parameter(env, "file")
    return Path(get_run_directory(env), "scripts", f"{quote_file_name(name)}.out")


def _build_exec_error(file: str, error: OSError) -> OperationError:
    if isinstance(error, FileNotFoundError):
        return OperationError(
            Exit.NOT_INSTALLED, f"the interpreter of {file} does not exist; fix its #! line"
        )
    return OperationError(Exit.GENERIC, f"{file} cannot be run: {error.strerror}")


def _start(env: Mapping[str, str], out: TextIO) -> None:
    script_processes.become_subreaper()
    with track_started_processes(env):
        _run_action(env, out, "start")
        unit = find_init_script_unit(Path(parameter(env, "file")))
        script_processes.record_script_processes(env, unit)
    record_data_files(env, script_processes.list_running_pids(env))
    if unit:
        add_shutdown_ordering(unit)


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    if unit := find_init_script_unit(Path(parameter(env, "file"))):
        remove_shutdown_ordering(unit)
    is_failed = script_processes.have_all_processes_exited(env)
    record_data_files(env, script_processes.list_running_pids(env))
    try:
        _run_action(env, out, "stop")
    except OperationError:
        # The following status check may report "not running" based on the PID file alone.
        if not script_processes.list_running_pids(env) or _reports_not_running(env, out):
            _stop_leftover_processes(env, out, is_failed=is_failed)
        raise
    _stop_leftover_processes(env, out, is_failed=is_failed)
    script_processes.clear_script_processes(env)


def _reports_not_running(env: Mapping[str, str], out: TextIO) -> bool:
    try:
        _run_action(env, out, "status")
    except OperationError as error:
        return error.status is Exit.NOT_RUNNING
    return False


def _stop_leftover_processes(env: Mapping[str, str], out: TextIO, *, is_failed: bool) -> None:
    if parameter(env, "RGMANAGER_meta_refcnt") in {"", "0"}:  # else another service has started it, too
        script_processes.stop_remaining_processes(env, out, is_failed=is_failed)
        if has_unmanaged_data_users(env):
            stop_data_users(
                env,
                out,
                wait_s=read_integer_parameter(env, "shutdown_wait") or math.inf,
                grace_s=script_processes.GRACE_S,
            )


def _status(env: Mapping[str, str], out: TextIO) -> None:
    ended = script_processes.list_exited_pids(env)
    program_output.truncate_large_output(env)
    _run_verified_status(env, out)
    if script_processes.wait_until_reaped(ended):
        _run_verified_status(env, out)
    if ended:
        script_processes.record_replacement_processes(
            env, find_init_script_unit(Path(parameter(env, "file")))
        )
    _record_status_support(env)
    record_data_files(env, script_processes.list_running_pids(env))


def _run_verified_status(env: Mapping[str, str], out: TextIO) -> None:
    """Run `status` and verify a NOT_RUNNING result, which permits a failover after a failed stop."""
    try:
        _run_action(env, out, "status")
    except OperationError as error:
        if error.status is not Exit.NOT_RUNNING:
            raise
        may_run = script_processes.is_started(env) or has_unfinished_start(env)
        if left := script_processes.list_running_pids(env) or (
            select_top_level_pids(list_resource_pids(env)) if may_run else ()
        ):
            names = describe_processes([ProcessToStop(pid, read_process_name(pid)) for pid in left])
            raise OperationError(Exit.GENERIC, f"{error}, but {names} is still running") from None
        if has_unmanaged_data_users(env):
            raise OperationError(Exit.GENERIC, f"{error}, but its program is still using its data") from None
        raise


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    require_executable_file(parameter(env, "file"))


main = build_agent_entry_point("script", _start, _stop, _status, _validate)


if __name__ == "__main__":
    run(main)
