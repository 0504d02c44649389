"""Starts and stops the server of a copy and the agent's background processes.

Source: the PostgreSQL documentation, "Shutting Down the Server" and "Standby Server Operation".
"""

import math
import os
import pwd
import re
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    build_helper_environment,
    locate_resource_run_file,
    warn,
    write_file_atomically,
)
from standfast.agents.postgresql import history_files, layout, restore_filter, settings, slots, wal_spool
from standfast.agents.postgresql.file_settings import read_settings
from standfast.agents.postgresql.instance import (
    Instance,
    Postmaster,
    switch_user,
    update_file,
)
from standfast.agents.postgresql.left_recovery import (
    describe_left_recovery,
    has_left_recovery,
    record_following,
)
from standfast.agents.postgresql.progress import Activity, read_activity, read_stall_timeout_s
from standfast.agents.postgresql.shell_commands import read_server_variables
from standfast.agents.postgresql.sql import ROLE
from standfast.agents.postgresql.start_fallback import start_with_fallback
from standfast.agents.postgresql.summarizer import supply_final_segments
from standfast.agents.servers import postgres_8, server_agent, server_process
from standfast.agents.servers.resource_processes import resume_processes
from standfast.linux.process_table import read_proc_file, read_process_stat, scan_other_processes
from standfast.linux.waiting import wait_until
from standfast.wire.agent_calls import DEADLINE_VARIABLE
from standfast.wire.postgresql_formats import describe_unsupported_version

POLL_S = 0.005
SEND_S_MAX = 2.0  # how long WAL senders and the archiver may continue after the shutdown checkpoint
CONSUMER_S_MAX = 1.0  # how long the WAL senders of other tools may delay that checkpoint
SIGNAL_INTERVAL_S = 0.5  # for repeating the signal to those senders
QUIT_S_MAX = 7.0  # an immediate shutdown kills unresponsive children after 5 s
STALLED_STOP_S = 9.0  # the timeout for stopping a stalled server; a quarter of it is the wait after SIGKILL
ARCHIVE_HUNG_S = 5.0  # a switchover does not wait for an archive_command that is older
REACT_S_MAX = 3.0  # for a server that has failed as unresponsive to begin its shutdown
_UNRESPONSIVE = "unresponsive"  # a run file, from such a failure until the next stop
DEFERRED_MARK = "start-deferred"  # in the work directory, while an election delays the start of the server


def switch_to_root() -> AbstractContextManager[None]:
    """Regain the privileges that process records and control groups need."""
    return switch_user(pwd.getpwuid(0))


def start_standby(instance: Instance, out: TextIO) -> None:
    """Start the server read-only and detached, without waiting for its recovery."""
    control_version = instance.read_control_file().format_version
    if problem := describe_unsupported_version(instance.read_version(), control_version or None):
        raise OperationError(Exit.NOT_INSTALLED, f"{instance.data}: {problem}")
    if has_left_recovery(instance):  # a start would erase the evidence
        raise OperationError(Exit.GENERIC, describe_left_recovery(instance))
    (instance.work / DEFERRED_MARK).unlink(missing_ok=True)
    _prepare_wal(instance, out)
    settings.write_guard(instance)
    start_with_fallback(instance, out, lambda: _launch_standby(instance, out))


def _launch_standby(instance: Instance, out: TextIO) -> None:
    state = instance.state
    configured = read_settings(instance, settings.START_SETTINGS)
    state.hba_file = configured["hba_file"]
    update_file(instance.data / "standby.signal", "")
    record_following(instance)
    state.source, state.barrier, state.is_complete = "", None, False
    slots.record_primary_slots(instance)
    # If somebody promotes the server manually, its commits block.
    state.standby_names = state.loaded_standby_names = settings.format_standby_names((), 1)
    settings.write_settings(instance)
    kept = settings.list_lowered_capacities(instance, configured)
    for setting in kept:
        warn(out, f"PostgreSQL keeps {setting}, because a standby cannot start with a lower value")
    launch_server(instance, out, kept)


def launch_server(instance: Instance, out: TextIO, overrides: Sequence[str]) -> None:
    """Run postgres in the role and with the files that are on disk, and with further settings as NAME=VALUE."""
    config, user = str(instance.config), instance.account.pw_name
    words = (
        instance.find_program("postgres"),
        *settings.build_server_arguments(instance, read_settings(instance, settings.START_SETTINGS)),
        restore_filter.build_server_option(instance),
        *(f"--{setting}" for setting in overrides),
    )
    postgres_8.remove_stale_lock(instance.data, out)
    variables = read_server_variables(instance, out)

    def has_started() -> bool:
        with switch_user(instance.account):
            server = instance.find_postmaster()
        return server is not None and bool(server.status)

    with switch_to_root():
        server_agent.create_run_directory("/run/postgresql", user)
        command = server_process.Command(
            words=words,
            user=user,
            directory=str(instance.data),
            environment=(
                ("PG_OOM_ADJUST_FILE", "/proc/self/oom_score_adj"),
                *variables,
            ),
            oom_score_adjust=-900,
            output=postgres_8.locate_debian_log(config),
        )
        server_process.start_server(
            {**instance.env, "OCF_RESKEY_password": ""}, command, out, has_started, math.inf
        )


def _prepare_wal(instance: Instance, out: TextIO) -> None:
    layout.remove_lost_and_found(instance.data)
    try:
        wal_spool.prepare_start(instance)
    except OSError as error:
        warn(out, f"WAL that is not archived yet could not be saved: {error}")
    history_files.remove_unreachable(instance)
    restore_filter.close_archive(instance)
    if any(instance.data.glob("pg_wal/summaries/*")) and not (instance.data / "backup_label").exists():
        supply_final_segments(instance)


def repair_summarizer(instance: Instance, replayed_timeline: int = 0) -> None:
    """Supply the WAL that a running summarizer lacks, and have the server replace that process.

    After an error, it returns to the oldest timeline, but still expects the end of the one on which it failed.
    """
    server = instance.find_postmaster() if (instance.data / "pg_wal/summaries").exists() else None
    if (
        server
        and list_children(server.pid, "walsummarizer")
        and supply_final_segments(instance, replayed_timeline)
    ):
        signal_children(instance, "walsummarizer", signal.SIGTERM)


def shut_down(instance: Instance, limit_s: float) -> None:
    """Request a fast shutdown, then an immediate one. Neither acknowledges a commit that waits for a standby."""

    def has_exited() -> bool:
        return instance.find_postmaster() is None

    _signal_server(instance, signal.SIGINT)
    if instance.order.is_switchover:  # the successor archives the rest
        _stop_archiver(instance)
    _await_shutdown_checkpoint(instance, limit_s)
    if (
        instance.order.is_switchover
        and not wait_until(has_exited, SEND_S_MAX / 10, POLL_S)
        and _waits_only_for_hung_archive(instance)
    ):
        _signal_server(instance, signal.SIGQUIT)
    if not wait_until(has_exited, SEND_S_MAX / 2, POLL_S):
        _stop_archiver(instance)
    if not wait_until(has_exited, SEND_S_MAX / 2, POLL_S):
        _signal_server(instance, signal.SIGQUIT)
        wait_until(has_exited, QUIT_S_MAX, POLL_S)


def retain_primary_wal(instance: Instance) -> None:
    """Keep the shutdown checkpoint of a primary that may be replaced from deleting the WAL that its rewind needs."""
    with suppress(OSError):  # the copy is then seeded
        is_primary = instance.find_postmaster() and not instance.is_standby()
        if is_primary and not instance.order.is_switchover and settings.append_wal_retention(instance):
            # The postmaster would ignore a reload that is still pending when the shutdown begins.
            signal_children(instance, "checkpointer", signal.SIGHUP)


def mark_unresponsive(instance: Instance) -> None:
    """Record that a monitor has waited for the server in vain, so that the stop does not wait as long again."""
    with switch_to_root(), suppress(OSError):
        write_file_atomically(locate_resource_run_file(instance.env, _UNRESPONSIVE), b"")


def stop_server(instance: Instance, out: TextIO, limit_s: float) -> None:
    """Stop every server process in the data directory, including those that the cluster did not start."""
    was_unresponsive = False
    with switch_to_root(), suppress(OSError):
        locate_resource_run_file(instance.env, _UNRESPONSIVE).unlink()
        was_unresponsive = True
    if server := instance.find_postmaster():
        with switch_to_root():
            server_process.record_main_process(instance.env, server.pid)
            resume_processes(instance.env)
        if not (was_unresponsive and _ignores_shutdown(instance)):
            shut_down(instance, limit_s)
    for pid in postgres_8.find_orphaned_backends(instance.data):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGQUIT)
    with switch_to_root():
        server_process.stop_server(
            instance.env, out, wait_s=QUIT_S_MAX, number=signal.SIGQUIT, owns_directory=True
        )


def kill_stalled_server(instance: Instance, out: TextIO) -> None:
    """End the recorded server without using its disk. Raises OperationError within seconds if a process remains."""
    env = {**instance.env, DEADLINE_VARIABLE: str(time.monotonic() + STALLED_STOP_S)}
    with switch_to_root():
        server_process.stop_server(env, out, wait_s=1, number=signal.SIGQUIT, owns_directory=True)


def terminate_child(instance: Instance, pid: int) -> None:
    """Send SIGTERM to a process of the server. The PID is untrusted, and the real user root may signal any process."""
    server, process = instance.find_postmaster(), read_process_stat(pid)
    if server and process and process.parent == server.pid:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
            os.kill(pid, signal.SIGCONT)


def list_children(server: int, kind: str) -> list[int]:
    """Return the children of the process `server` whose titles begin with the regular expression `kind`."""
    pattern = re.compile(rf"postgres: (.*: )?(?:{kind})\b".encode())
    return [pid for pid, title in _read_child_titles(server).items() if pattern.match(title)]


def signal_children(instance: Instance, kind: str, number: int) -> None:
    """Signal the processes that `list_children` finds, if the server is running."""
    server = instance.find_postmaster()
    for pid in list_children(server.pid, kind) if server else ():
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def _ignores_shutdown(instance: Instance) -> bool:
    """Request a fast shutdown, and return True if the server does not begin it."""
    _signal_server(instance, signal.SIGINT)
    return not wait_until(
        lambda: (server := instance.find_postmaster()) is None or server.status == "stopping",
        REACT_S_MAX,
        POLL_S,
    )


def _await_shutdown_checkpoint(instance: Instance, limit_s: float) -> None:
    """Wait for the checkpoint of a fast shutdown, and end what delays it.

    Give up once the checkpointer has been idle for the stall timeout, as when a session ignores the shutdown.
    """

    def has_checkpointed() -> bool:
        return instance.find_postmaster() is None or instance.read_control_file().is_shut_down

    deadline, idle_s, activities = time.monotonic() + limit_s, 0.0, list[Activity]()
    wait_s = min(limit_s, CONSUMER_S_MAX)
    while not wait_until(has_checkpointed, wait_s, POLL_S) and (server := instance.find_postmaster()):
        # Without control groups, `resume_processes` does not find the server's children.
        signal_children(instance, r"\w+", signal.SIGCONT)
        # The checkpoint begins only after every logical consumer has confirmed all changes. If one has stopped
        # reading, its sender blocks on the error message about the first signal, and needs a second one.
        signal_children(instance, f"walsender(?! {ROLE} )", signal.SIGTERM)
        before, activities = activities, list(map(read_activity, list_children(server.pid, "checkpointer")))
        is_idle = activities == before and [activity.state for activity in activities] == ["S"]
        idle_s, wait_s = idle_s + wait_s if is_idle else 0, SIGNAL_INTERVAL_S
        if idle_s >= read_stall_timeout_s(instance) or time.monotonic() >= deadline:
            return


def _signal_server(instance: Instance, number: int) -> None:
    if server := instance.find_postmaster():
        with suppress(ProcessLookupError):
            os.kill(server.pid, number)


def _stop_archiver(instance: Instance) -> None:
    """Let the server's archiver finish its file, but begin no other. A kill could leave half a file in the archive."""
    signal_children(instance, "archiver", signal.SIGTERM)


def _waits_only_for_hung_archive(instance: Instance) -> bool:
    """Return whether a server has sent all its WAL, and has been running one archive_command for ARCHIVE_HUNG_S."""
    if (server := instance.find_postmaster()) is None or list_children(server.pid, "walsender"):
        return False
    archivers = list_children(server.pid, "archiver")
    limit = (time.clock_gettime(time.CLOCK_BOOTTIME) - ARCHIVE_HUNG_S) * os.sysconf("SC_CLK_TCK")
    return any(
        process.parent in archivers and int(process.start_time) < limit for process in scan_other_processes()
    )


def _read_child_titles(server: int) -> dict[int, bytes]:
    titles = {}
    for process in scan_other_processes():
        if process.parent == server:
            with suppress(OSError):
                titles[process.pid] = read_proc_file(process.pid, "cmdline")
    return titles


def read_awaited_segment(server: Postmaster) -> str:
    """Return the WAL segment that a server's recovery has reached, or "" if it is receiving WAL or does not say."""
    titles = b"".join(_read_child_titles(server.pid).values())
    found = re.search(rb"startup (?:recovering|waiting for) [0-9A-F]{8}([0-9A-F]{16})", titles)
    return found[1].decode() if found and b"walreceiver streaming" not in titles else ""


def start_worker(instance: Instance, module: str, out: TextIO, *arguments: str) -> None:
    """Run a module of this package in the background, unless it is running."""
    command = server_process.Command(words=(sys.executable, "-m", f"{__package__}.{module}", *arguments))
    with switch_to_root():
        server_process.start_server(
            build_helper_environment(instance.env, module), command, out, lambda: True, math.inf
        )


def is_worker_running(instance: Instance, module: str) -> bool:
    """Return whether a background process is running."""
    with switch_to_root():
        return server_process.find_main_pid(build_helper_environment(instance.env, module)) is not None


def stop_worker(instance: Instance, module: str, out: TextIO) -> None:
    """Stop a background process and its children, if it was started."""
    env = build_helper_environment(instance.env, module)
    with switch_to_root():
        if server_process.find_main_pid(env) or server_process.has_main_process_ended(env):
            server_process.stop_server(env, out, wait_s=QUIT_S_MAX)
