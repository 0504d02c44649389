"""Finds the daemon's process and calls its control socket, for `standfast node start` and `standfast node stop`."""

import os
import socket
import time
from collections.abc import Callable
from pathlib import Path
from struct import Struct as Layout

from standfast.errors import StandfastError, UnreachableError
from standfast.linux.control_client import connect_to_daemon, make_protocol_error, send_daemon_request
from standfast.linux.kernel_calls import open_pidfd
from standfast.node.agents.running_agents import find_recorded_process
from standfast.node.files.lock import ProcessHandle
from standfast.node.files.node_paths import NodePaths
from standfast.node.startstop.steps import StepRunner
from standfast.wire.control.protocol import (
    Acknowledged,
    Answer,
    Call,
    Failure,
    GetStatus,
    Status,
    SwitchManager,
)

# Startup timeout; on corosync the daemon first waits 1.5 token timeouts for other nodes.
DAEMON_READY_S_MAX = 120.0
POLL_S = 0.1  # polling interval for a daemon that another program started
STATUS_S_MAX = 10.0  # response timeout for a running daemon
LEAVING_S_MAX = 60.0  # the same while it leaves: a stall must not abandon a stop that is under way
_CREDENTIALS = Layout("3i")  # pid, uid, gid
MEMBERSHIP_UNIT = "cman.service"
MANAGER_UNIT = "rgmanager.service"


def find_daemon(path: Path) -> ProcessHandle | None:
    """Return the process that listens on the socket, or None if there is none. Raises UnreachableError."""
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connect_to_daemon(connection, str(path), time.monotonic() + STATUS_S_MAX)
            raw = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
            pid, _, _ = _CREDENTIALS.unpack(raw)
            return ProcessHandle(pid, open_pidfd(pid))
    except FileNotFoundError, ConnectionError, ProcessLookupError:
        return None
    except TimeoutError as failure:
        raise _build_timeout_error(path) from failure
    except OSError as failure:
        raise UnreachableError(
            f"{path}: {failure.strerror or failure}; cannot query the daemon", code="daemon-down"
        ) from failure


def find_lock_holder(lock: Path) -> ProcessHandle | None:
    """Return the daemon that last acquired the lock if it is alive, even if it is restarting or not listening.

    The lock itself is not tested, because that could make a starting daemon fail to acquire it. Raises OSError.
    """
    try:
        pid = find_recorded_process(lock)
        if pid is None:
            return None
        process = open_pidfd(pid)
    except FileNotFoundError, ProcessLookupError:
        return None
    if find_recorded_process(lock) == pid:
        return ProcessHandle(pid, process)
    os.close(process)  # the daemon exited in the meantime
    return None


def await_running_daemon(
    paths: NodePaths, steps: StepRunner, limit_s: float = DAEMON_READY_S_MAX
) -> ProcessHandle | None:
    """Return the listening daemon, or None if there is none. Waits for a daemon that is starting or exiting.

    Raises UnreachableError after `limit_s`, or OSError.
    """
    daemon = find_daemon(paths.control_socket)
    silent = find_lock_holder(paths.lock) if daemon is None else None
    if silent is None:
        return daemon
    with silent, steps.step("daemon-found", f"Waiting for standfastd, process {silent.pid}") as step:
        deadline = time.monotonic() + limit_s
        while not silent.has_exited(POLL_S):
            daemon = find_daemon(paths.control_socket)
            if daemon is not None:
                step.result = "it has started and is listening"
                return daemon
            if time.monotonic() >= deadline:
                raise UnreachableError(
                    f"standfastd, process {silent.pid}, is running but not listening after {limit_s:.0f} s; "
                    "see its log, or kill it with: standfast node stop --force",
                    code="daemon-stays",
                )
        step.result = "it has exited"
    return None


def await_leaving_daemon(paths: NodePaths, steps: StepRunner) -> None:
    """Wait until a leaving daemon has exited or its leave is cancelled. Raises UnreachableError."""
    daemon = find_daemon(paths.control_socket)
    if daemon is None:
        return
    with daemon:
        if is_leaving(fetch_daemon_status(paths.control_socket)):
            with steps.step("daemon-leaves", f"Waiting for standfastd, process {daemon.pid}, to leave"):
                while not daemon.has_exited(1.0) and is_leaving(
                    fetch_daemon_status(paths.control_socket, LEAVING_S_MAX)
                ):
                    pass


def is_leaving(status: Status | None) -> bool:
    """Whether `status` shows that the daemon is leaving the cluster."""
    return status is not None and status.election is not None and status.election.leaving


def fetch_daemon_status(path: Path, limit_s: float = STATUS_S_MAX) -> Status | None:
    """Return the daemon's status, or None if no daemon is listening. Raises UnreachableError if the daemon hangs."""
    try:
        answer = call_daemon(path, GetStatus(local=True), limit_s=limit_s)
    except FileNotFoundError, ConnectionError:
        return None
    if not isinstance(answer, Status):
        raise make_protocol_error("expected a status", str(path))
    return answer


def call_daemon(
    path: Path,
    call: Call,
    *,
    limit_s: float | None = None,
    progress: Callable[[str], None] = lambda _text: None,
    on_poll: Callable[[], None] = lambda: None,
) -> Answer:
    """Send a call to the daemon and return its answer, calling `on_poll` after each second without data.

    Raises UnreachableError on timeout, and FileNotFoundError or ConnectionError if the daemon is absent or disconnects.
    """
    try:
        return send_daemon_request(
            call, socket_path=str(path), timeout_s=limit_s, progress=progress, on_idle=on_poll
        )
    except UnreachableError as error:
        if isinstance(error.__cause__, TimeoutError):
            raise _build_timeout_error(path) from error
        if isinstance(error.__cause__, OSError):
            raise error.__cause__ from None
        raise


def describe_call_failure(answer: Answer) -> str:
    """Return the error message for a failed or unexpected answer."""
    return answer.text if isinstance(answer, Failure) else f"unexpected answer {type(answer).__name__}"


def _build_timeout_error(path: Path) -> UnreachableError:
    return UnreachableError(
        f"{path}: the daemon is not responding; it is suspended or overloaded, check its log and the system "
        "load, or kill it with: standfast node stop --force",
        code="daemon-timeout",
    )


def start_or_stop_rgmanager(paths: NodePaths, *, stopped: bool) -> None:
    """Ask the daemon to stop or start its service manager. Raises StandfastError."""
    verb = "stop" if stopped else "start"
    try:
        answer = call_daemon(paths.control_socket, SwitchManager(stopped=stopped), limit_s=STATUS_S_MAX)
    except (ConnectionError, FileNotFoundError) as error:
        raise UnreachableError(
            f"cannot {verb} rgmanager: standfastd is not running or is restarting; try again",
            code="daemon-down",
        ) from error
    if not isinstance(answer, Acknowledged):
        raise StandfastError(
            f"cannot {verb} rgmanager on this node: {describe_call_failure(answer)}", code="request-failed"
        )


def has_manager_stopped(status: Status) -> bool:
    """Whether the cluster assigns no service to this node any more. Without quorum it assigns none at all."""
    me = next((node for node in status.nodes if node.local), None)
    if me is None or not status.quorate:
        return True
    if status.services is None or not me.manager_stopped:
        return False
    return all(service.owner != me.name for service in status.services)
