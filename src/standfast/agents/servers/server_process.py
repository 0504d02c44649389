"""Starts, finds and stops the main process of a resource.

The process has its own session and control group. Before it executes the program, it records its PID and start time
in a file that the daemon also reads, so that a reused PID is never mistaken for it.

Source: proc_pid_stat(5), pidfd_open(2).
"""

import grp
import io
import math
import os
import pwd
import signal
import subprocess
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NoReturn, TextIO

from msgspec import Struct

from standfast.agents import program_output
from standfast.agents.contract import (
    Exit,
    OperationError,
    ProgramExitedError,
    get_instance_name,
    locate_process_record,
    log_line,
    time_left_s,
    write_file_atomically,
)
from standfast.agents.program_stop import FAILED_S, ProcessStopper
from standfast.agents.servers import resource_processes
from standfast.agents.servers.control_group import join_group, make_group, remove_group
from standfast.agents.servers.default_sockets_and_pid_files import release_default_paths
from standfast.agents.servers.duplicate_processes import (
    clear_process_signature,
    find_duplicates,
    record_process_signature,
)
from standfast.agents.servers.unit_environment import apply_limits, build_environment
from standfast.linux.distribution import suggest_install
from standfast.linux.process_table import (
    ProcessToStop,
    describe_processes,
    read_process_name,
    read_start_time,
)
from standfast.linux.waiting import poll, wait_until
from standfast.resources.declaration import HANG_S
from standfast.this_machine.process_settings import Limit
from standfast.wire.program_exit import ProgramExit

LOG_WAIT_S = 5.0  # how long the processes of a failed start may take to log the cause

_POLL_S = 0.02


class Command(Struct, frozen=True, kw_only=True):
    """A program to run, without a shell. An empty `user` keeps the agent's; `environment` extends the agent's.

    `low_ports` lets any user bind ports below 1024, as systemd units can. `output` is the distribution's file for the
    program's output. `logs` are files or directories that may explain a failed start. A `umask` of -1 keeps the
    agent's. `oom_score_adjust` is ignored if the kernel refuses it, as in containers. `before_launch` is called only
    when the program is about to be executed, and not for a validation or a reload.
    """

    words: tuple[str, ...]
    user: str = ""
    directory: str = "/"
    environment: tuple[tuple[str, str], ...] = ()
    package: str = ""  # the Debian package to suggest
    low_ports: bool = False
    output: str = ""
    logs: tuple[str, ...] = ()
    limits: tuple[Limit, ...] = ()
    umask: int = -1
    oom_score_adjust: int = 0
    before_launch: Callable[[], None] = lambda: None


def find_main_pid(env: Mapping[str, str]) -> int | None:
    """Return the PID of the resource's main process, or None if it is not running."""
    try:
        number, start = locate_process_record(env).read_text().split()
    except OSError, ValueError:
        return None
    return int(number) if number.isdigit() and read_start_time(int(number)) == start else None


def has_main_process_ended(env: Mapping[str, str]) -> bool:
    """Return whether the resource's recorded main process has exited."""
    return locate_process_record(env).exists() and find_main_pid(env) is None


def record_main_process(env: Mapping[str, str], pid: int) -> None:
    """Record a main process that another program supervises, so that the daemon detects its exit immediately.

    If this fails, only the periodic checks detect the exit.
    """
    start = read_start_time(pid)
    if start is not None:
        with suppress(OSError):
            _write_pid_record(locate_process_record(env), pid, start)
        record_process_signature(env, pid)


def forget_main_process(env: Mapping[str, str]) -> None:
    """Delete the record of a stopped resource's main process."""
    clear_process_signature(env)
    with suppress(OSError):
        locate_process_record(env).unlink(missing_ok=True)


def start_server(
    env: Mapping[str, str], command: Command, out: TextIO, is_ready: Callable[[], bool], within_s: float
) -> None:
    """Start the program unless it is running, and wait until it is ready.

    Raises OperationError if it exits first. If `within_s` or the agent's timeout expires, it is stopped and
    OperationError is raised too.
    """
    left_s = time_left_s(env)
    within_s = min(within_s, left_s - min(FAILED_S, left_s / 4))
    if find_main_pid(env) is not None and is_ready():
        return
    if find_main_pid(env) is None:
        program_output.choose_output_file(
            env, command.output, _find_log_owner(command.user) if command.output else (-1, -1)
        )
    program_output.record_log_locations(env, command.user, command.logs)
    logged = program_output.measure_log_sizes(command.logs)
    with program_output.open_output(program_output.output_path(env), out) as output:
        begins_at = output.seek(0, os.SEEK_END)
        if find_main_pid(env) is None:
            command.before_launch()
            _launch(env, command, output.fileno())
        for _ in poll(within_s, _POLL_S):
            pid = find_main_pid(env)
            if pid is None or is_ready():
                break
        else:
            cause = program_output.report_failure_output(
                env, output, begins_at, out, program_output.read_new_log_lines(command.logs, logged)
            )
            _abandon_start(env, out, f"{command.words[0]} was not ready after {within_s:.0f} s", cause)
        if pid is None:
            if command.logs:  # one of the remaining processes may still be writing its log
                wait_until(lambda: not resource_processes.list_resource_pids(env), LOG_WAIT_S, _POLL_S)
            last = program_output.report_failure_output(
                env, output, begins_at, out, program_output.read_new_log_lines(command.logs, logged)
            )
            locate_process_record(env).unlink(missing_ok=True)
            raise OperationError(
                Exit.GENERIC,
                f"{command.words[0]} exited during startup{f': {last}' if last else ''}{_describe_leftover_processes(env)}",
            )
    record_process_signature(env, pid)
    log_line(out, f"{command.words[0]} is running as process {pid}")


def _abandon_start(env: Mapping[str, str], out: TextIO, failure: str, cause: str) -> NoReturn:
    """Stop a program that has not become ready, and raise OperationError with the `cause` from its output.

    The daemon quotes the agent's last line, and may time the agent out during the stop. So the cause is written before
    the stop too, and the stop's own messages are held back until it has ended.
    """
    logged = f"; it logged: {cause}" if cause else ""
    log_line(out, f"{get_instance_name(env)}: {failure}{logged}")
    messages = io.StringIO()
    try:
        stop_server(env, messages, wait_s=FAILED_S)
    except OperationError as error:
        raise OperationError(error.status, f"{failure}{logged}; {error}") from None
    finally:
        for line in messages.getvalue().splitlines():
            log_line(out, line)
    raise OperationError(Exit.GENERIC, f"{failure} and was stopped{logged}")


def stop_server(
    env: Mapping[str, str],
    out: TextIO,
    *,
    wait_s: float = math.inf,
    number: int = signal.SIGTERM,
    hurry: int = 0,
    repeats: bool = False,
    owns_directory: bool = False,
    returns_s: float = 0,
    orphans_s: float = FAILED_S,
) -> None:
    """Stop the main process, then its remaining processes, then any duplicates, and wait until all have exited.

    Each gets the timeout of standfast.agents.program_stop, at most `wait_s`. For `owns_directory`, see `find_duplicates`.
    `returns_s` is the time to wait for a duplicate if a manual restart seems to be in progress. `orphans_s` is the
    timeout for processes left by an unclean exit. Unlike in rgmanager, a stop that has to kill succeeds, and the
    service may start elsewhere.
    """

    def find_main() -> tuple[ProcessToStop, ...]:
        pid = find_main_pid(env)
        return () if pid is None else (ProcessToStop(pid, read_process_name(pid), number),)

    def find_remaining() -> tuple[ProcessToStop, ...]:
        return tuple(
            ProcessToStop(pid, read_process_name(pid)) for pid in resource_processes.list_resource_pids(env)
        )

    def find_manual_copies() -> tuple[ProcessToStop, ...]:
        return find_duplicates(env, number, owns_directory=owns_directory)

    ending = ProcessStopper(env, out, wait_s=wait_s, hurry=hurry, repeats=repeats)
    ends_in_order = bool(find_main())
    if ends_in_order:
        resource_processes.resume_processes(env)
    while find_main():
        ending.signal_and_wait(find_main)
    if find_remaining():
        ends_in_order = ends_in_order and not ending.has_killed
        ending = ProcessStopper(
            env, out, wait_s=wait_s if ends_in_order else min(wait_s, orphans_s), hurry=hurry
        )
        while find_remaining():
            ending.signal_and_wait(find_remaining)
    wait_until(lambda: bool(find_manual_copies()), returns_s, _POLL_S)
    if find_manual_copies():
        because = "it is using the data of a service that is stopping"
        ending = ProcessStopper(env, out, wait_s=wait_s, hurry=hurry, repeats=repeats, because=because)
        while find_manual_copies():
            ending.signal_and_wait(find_manual_copies)
    forget_main_process(env)
    remove_group(env)
    release_default_paths(env)


def check_main_process_running(env: Mapping[str, str], what: str, hang_s: float = HANG_S) -> None:
    """Raise OperationError if the resource's main process does not run, or stays suspended for `hang_s`."""
    pid = find_main_pid(env)
    if pid is None:
        if not has_main_process_ended(env):
            raise OperationError(Exit.NOT_RUNNING, f"{what} is not running")
        line, left = program_output.read_exit_reason(env), _describe_leftover_processes(env)
        raise ProgramExitedError(ProgramExit(program=what, last_line=line, leftovers=left))
    resource_processes.check_not_suspended(env, pid, what, hang_s)
    record_process_signature(env, pid)
    program_output.truncate_large_output(env)


def _describe_leftover_processes(env: Mapping[str, str]) -> str:
    """Return a clause that lists the processes which outlived the main process."""
    left = resource_processes.select_top_level_pids(resource_processes.list_resource_pids(env))
    if not left:
        return ""
    text = (
        f"it left behind {describe_processes([ProcessToStop(pid, read_process_name(pid)) for pid in left])}"
    )
    if env.get("OCF_RESOURCE_TYPE") != "process":
        return text
    return f"{text}; if it daemonizes, add the option that keeps it in the foreground"


def _find_log_owner(user: str) -> tuple[int, int]:
    """Return the UID and GID for a server's log file: its user and the group adm."""
    with suppress(LookupError):
        return pwd.getpwnam(user).pw_uid, grp.getgrnam("adm").gr_gid
    return -1, -1


def _launch(env: Mapping[str, str], command: Command, output: int) -> None:
    note = locate_process_record(env)
    identity = _look_up_user_ids(command.user)
    environment = build_environment(env, command.user, command.environment)
    words = command.words
    group = make_group(env)
    if identity is not None and command.low_ports:
        words = (*_build_setpriv_prefix(identity), *words)
        identity = None

    def prepare_child() -> None:
        """Prepare the child process before exec."""
        start = read_start_time(os.getpid())
        assert start is not None
        _write_pid_record(note, os.getpid(), start)
        join_group(group)
        if command.oom_score_adjust:
            with suppress(OSError):
                Path("/proc/self/oom_score_adj").write_text(str(command.oom_score_adjust))
        if command.umask >= 0:
            os.umask(command.umask)
        apply_limits(command.limits)
        if identity is not None:
            uid, gid, groups = identity
            os.setgroups(groups)
            os.setgid(gid)
            os.setuid(uid)

    try:
        subprocess.Popen(
            words,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd=command.directory,
            env=environment,
            start_new_session=True,
            preexec_fn=prepare_child,  # noqa: PLW1509 - an agent has one thread
        )
    except FileNotFoundError as error:
        note.unlink(missing_ok=True)
        missing = error.filename or command.words[0]
        advice = f"; {suggest_install(command.package, 'install it with: ')}" if command.package else ""
        raise OperationError(Exit.NOT_INSTALLED, f"{missing} does not exist on this node{advice}") from None
    except (OSError, subprocess.SubprocessError) as error:
        note.unlink(missing_ok=True)
        reason = error.strerror if isinstance(error, OSError) else f"no space for {note}, or not root"
        raise OperationError(Exit.GENERIC, f"{command.words[0]} cannot be run: {reason}") from None


def require_user(user: str) -> pwd.struct_passwd:
    """Return a user's account. Raises OperationError if this node has none."""
    try:
        return pwd.getpwnam(user)
    except KeyError:
        raise OperationError(
            Exit.NOT_INSTALLED, f'there is no user "{user}" on this node; create it, or specify another'
        ) from None


def _look_up_user_ids(user: str) -> tuple[int, int, list[int]] | None:
    if not user:
        return None
    found = require_user(user)
    if found.pw_uid == os.geteuid():
        return None
    groups = [group.gr_gid for group in grp.getgrall() if user in group.gr_mem]
    return found.pw_uid, found.pw_gid, [found.pw_gid, *groups]


def _build_setpriv_prefix(identity: tuple[int, int, list[int]]) -> tuple[str, ...]:
    """Return the setpriv(1) prefix that switches user and allows binding to privileged ports."""
    uid, gid, groups = identity
    return (
        "setpriv",
        f"--reuid={uid}",
        f"--regid={gid}",
        f"--groups={','.join(map(str, groups))}",
        "--inh-caps=+net_bind_service",
        "--ambient-caps=+net_bind_service",
    )


def _write_pid_record(note: Path, pid: int, start: str) -> None:
    write_file_atomically(note, f"{pid} {start}\n".encode())
