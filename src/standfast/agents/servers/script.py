"""The script resource: an LSB-style script, run as `FILE start`, `FILE stop` and `FILE status`.

What the script prints goes to a file, not to the daemon's pipe: the server that it leaves running keeps that output
open, and a pipe that nobody reads any more would kill it.
"""

import errno
import io
import math
import os
import signal
import stat
import subprocess
import time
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
    get_operation_timeout_s,
    get_run_directory,
    get_start_depth,
    parameter,
    read_integer_parameter,
    run,
    time_left_s,
    warn,
)
from standfast.agents.servers import script_copy, script_processes
from standfast.agents.servers.control_group import join_group, list_group_pids, make_group
from standfast.agents.servers.data_users import has_unmanaged_data_users, record_data_files, stop_data_users
from standfast.agents.servers.resource_processes import list_resource_pids, select_top_level_pids
from standfast.agents.servers.unfinished_start import has_unfinished_start, track_started_processes
from standfast.agents.servers.unit_permits import permit_unit, revoke_permit
from standfast.agents.systemd_ordering import (
    add_shutdown_ordering,
    find_init_script_unit,
    remove_shutdown_ordering,
)
from standfast.linux.process_table import ProcessToStop, describe_processes, read_process_name
from standfast.linux.waiting import pause
from standfast.resources.initscript_status import DOES_NOT_RUN, has_status_action
from standfast.resources.managed_units import find_own_unit
from standfast.wire.boot_receipt import RECEIPT_PATH
from standfast.wire.paths import PREFIX_VARIABLE, quote_file_name

TEXT_BYTES_MAX = 256 * 1024  # how much of a script is searched for a status action
READY_S = 30  # how long a start waits for `status`, unless start.timeout is configured

_READY_PAUSE_S = 0.25


def require_executable_file(env: Mapping[str, str]) -> None:
    """Raise OperationError unless the resource's script is a non-empty executable file."""
    text = parameter(env, "file")
    try:
        found = Path(text).stat()
    except FileNotFoundError, NotADirectoryError:
        remedy = _suggest_script_remedy(text, env.get(PREFIX_VARIABLE, ""))
        raise OperationError(Exit.NOT_INSTALLED, f"{text} does not exist on this node; {remedy}") from None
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


def _suggest_script_remedy(file: str, prefix: str) -> str:
    """Return what to do about a missing script."""
    if Path(file).name == "httpd" and (apache := Path(file).with_name("apache2")).exists():
        return f"Debian's name for it is {apache}, so set file to that"
    if Path(prefix or "/", RECEIPT_PATH).exists():  # a diskless node would lose it at its next boot
        return "add its package to boot.toml on the boot server, and run there: standfast boot image build"
    return "install it there"


def _run_action(env: Mapping[str, str], out: TextIO, operation: str, limit_s: float | None = None) -> None:
    file = parameter(env, "file")
    if operation == "stop" and (command := script_copy.build_fallback_command(env)):
        warn(out, f"{file} cannot be read, so the stop runs a saved copy")
    else:
        require_executable_file(env)
        command = (file,)
    environment = {"PATH": PROGRAM_PATH, **env}
    group, path = None, _output_path(env)
    if operation == "start":  # its background processes keep this file open
        program_output.choose_output_file(env)
        group, path = make_group(env), program_output.output_path(env)
    with program_output.open_output(path, out) as output:
        begins_at = output.seek(0, os.SEEK_END)
        try:
            launch = partial(_launch_script, (*command, operation), environment, output, group)
            if limit_s is not None:
                status = script_processes.wait_or_kill(launch(), limit_s)
            else:
                status = script_processes.wait_for_child(launch())
                if operation == "status" and status == -signal.SIGKILL:  # as by the OOM killer
                    status = script_processes.wait_for_child(launch())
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


def _launch_script(
    command: tuple[str, ...], environment: Mapping[str, str], output: BinaryIO, group: Path | None
) -> subprocess.Popen[bytes]:
    try:
        return _spawn_script(command, environment, output, group)
    except OSError as error:
        if error.errno != errno.ENOEXEC:
            raise
    # Like rgmanager, run a script without a #! line in a shell.
    return _spawn_script(("/bin/sh", *command), environment, output, group)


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
    require_executable_file(env)
    script_copy.save_script_copy(env)
    permit_unit(env, find_own_unit("script", {"file": parameter(env, "file")}))
    with track_started_processes(env):
        _run_action(env, out, "start")
        unit = find_init_script_unit(Path(parameter(env, "file")))
        script_processes.record_script_processes(env, unit)
    record_data_files(env, script_processes.list_running_pids(env))
    if unit:
        add_shutdown_ordering(unit)
    _await_status(env, out)


def _await_status(env: Mapping[str, str], out: TextIO) -> None:
    """Wait until `status` succeeds, if the start has left processes. Raises OperationError if they all exit first.

    A timeout is only a warning, because `status` may test a resource that starts after the script.
    """

    def has_processes() -> bool:
        return bool(script_processes.list_running_pids(env) or list_group_pids(env))

    if get_start_depth("script", env) < 0 or not has_processes():
        return
    if has_status_action(_read_script_text(parameter(env, "file"))) is False:
        return
    limit_s = min(get_operation_timeout_s(env) or READY_S, time_left_s(env) - 2 * _READY_PAUSE_S)
    deadline = time.monotonic() + limit_s
    while (left_s := deadline - time.monotonic()) > 0:
        may_become_ready = has_processes()
        try:
            _run_action(env, io.StringIO(), "status", left_s)
        except OperationError as error:
            if not may_become_ready:
                raise OperationError(Exit.GENERIC, f"the program exited after its start: {error}") from error
            pause(_READY_PAUSE_S)
        else:
            return
    warn(
        out,
        f"{parameter(env, 'file')} status has not succeeded since the start; if the program needs more time, "
        "raise start.timeout with: standfast resource set",
    )


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    revoke_permit(env, find_own_unit("script", {"file": parameter(env, "file")}))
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
    if not read_integer_parameter(env, "RGMANAGER_meta_refcnt"):
        script_copy.remove_script_copy(env)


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
    if script_processes.is_started(env):
        script_copy.save_script_copy(env)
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
    require_executable_file(env)


main = build_agent_entry_point("script", _start, _stop, _status, _validate)


if __name__ == "__main__":
    run(main)
