"""Moves a daemon that was started outside systemd into its systemd unit.

If the unit's daemon finds another daemon running, it asks that one to restart and takes its lock. A daemon that
restarts outside the unit starts the unit and exits. In both cases, services keep running and are adopted.
"""

import logging
import os
import signal
import time
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from pathlib import Path

from standfast.conf.load import load
from standfast.conf.own_node import find_own_node
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import EngineError, RefusedError, UnreachableError
from standfast.linux.files import read_file
from standfast.linux.systemd import COROSYNC_UNIT, DAEMON_UNIT, START_S_MAX, find_systemd
from standfast.linux.waiting import pause
from standfast.linux.watchdog import WATCHDOG_VARIABLE
from standfast.node.agents.running_agents import find_recorded_process
from standfast.node.corosync.running_corosync import find_corosync_process, read_corosync_identity
from standfast.node.files.lock import take_lock
from standfast.node.files.node_paths import NodePaths
from standfast.node.startstop.daemon_call import call_daemon, find_lock_holder
from standfast.this_machine.node_settings import DEFAULTS, NAME_VARIABLE, read_setting
from standfast.wire.control.daemon import DaemonReport, GetDaemon, RestartDaemon
from standfast.wire.control.protocol import Acknowledged, GetStatus, Status

ANSWER_S_MAX = 10.0  # timeout for each answer from the other daemon
RETRY_S = 0.2  # retry interval while the other daemon is starting or has a service operation in progress
EXAMPLE_S_MAX = 100.0  # timeout for stopping the example corosync
LOCK_POLL_S = 0.01  # lock polling interval during the restart; an older release retakes the lock in 0.2 s

_CGROUP = Path("/proc/self/cgroup")

logger = logging.getLogger(__name__)


def is_in_unit(cgroup: Path = _CGROUP) -> bool:
    """Whether systemd has started this process as the daemon's unit. Source: cgroups(7), systemd.slice(5)."""
    return any(line.endswith(f"/{DAEMON_UNIT}") for line in cgroup.read_text().splitlines())


def acquire_daemon_lock(paths: NodePaths, is_exit_requested: Callable[[], bool]) -> None:
    """Acquire the daemon lock. The unit's daemon takes it over from a running daemon. Raises RefusedError, OSError."""
    try:
        take_lock(paths.lock)
    except RefusedError:
        if not is_in_unit():
            raise
        _take_over_lock(paths, is_exit_requested)


def hand_over_to_unit(paths: NodePaths, name: str, watchdog: Path | None) -> bool:
    """Start the systemd unit in place of this daemon if it is restarting outside the unit. Return True on success.

    `name` is the explicitly configured node name, or "". `watchdog` is the device that this daemon uses.
    """
    manager = None if paths.prefix else find_systemd()
    if manager is None or not _is_restarting(paths) or is_in_unit() or not manager.is_installed(DAEMON_UNIT):
        return False
    reason = _describe_unit_mismatch(paths, name, "" if watchdog is None else str(watchdog))
    if not reason:
        try:
            manager.start(DAEMON_UNIT)
        except EngineError as failure:
            reason = str(failure)
            manager.stop(DAEMON_UNIT)  # systemd would retry the unit, which would displace this daemon
        else:
            return True
    logger.warning("daemon.not-handed-over", extra={"reason": reason})
    return False


async def replace_example_corosync(paths: NodePaths, cluster: str) -> None:
    """Replace a corosync that runs its package's example configuration with the cluster's. Raises EngineError.

    Debian's package starts such a single-node corosync on installation.
    """
    manager = None if paths.prefix else find_systemd()
    if manager is not None and await call_in_thread_with_timeout(
        partial(_stop_example_corosync, cluster), EXAMPLE_S_MAX
    ):
        await call_in_thread_with_timeout(partial(manager.start, COROSYNC_UNIT), 2 * START_S_MAX)


def _stop_example_corosync(cluster: str) -> bool:
    """Stop the example corosync and return whether it was running. Raises EngineError if it does not exit, or OSError."""
    running = find_corosync_process()
    if running is None:
        return False
    with running:
        try:
            found = read_corosync_identity(running)
        except EngineError:
            return False  # the next connection attempt reports the error
        if not found.is_example or found.cluster == cluster:
            return False
        logger.info("corosync.example-ended", extra={"cluster": found.cluster})
        running.terminate()  # directly, because stopping its unit would also stop the daemon's unit
    return True


def _take_over_lock(paths: NodePaths, is_exit_requested: Callable[[], bool]) -> None:
    """Make the running daemon release the lock, and acquire it. Raises RefusedError on failure, or OSError."""
    deadline = time.monotonic() + START_S_MAX
    other = find_lock_holder(paths.lock)
    has_agreed = False
    with other or nullcontext():
        while True:
            has_agreed = has_agreed or _request_restart(paths)
            pause(LOCK_POLL_S if has_agreed else RETRY_S)
            try:
                take_lock(paths.lock)
                break
            except RefusedError:
                if is_exit_requested() or time.monotonic() > deadline:
                    raise
        if other is not None:
            other.signal(signal.SIGKILL)  # without the lock, it would only try to restart


def _is_restarting(paths: NodePaths) -> bool:
    try:
        return find_recorded_process(paths.lock) == os.getpid()
    except FileNotFoundError:
        return False


def _request_restart(paths: NodePaths) -> bool:
    """Ask the running daemon to restart; return whether it agreed. Raises RefusedError if the unit's settings differ."""
    ask = partial(call_daemon, paths.control_socket, limit_s=ANSWER_S_MAX)
    try:
        status, report = ask(GetStatus(local=True)), ask(GetDaemon())
        if isinstance(status, Status) and isinstance(report, DaemonReport):
            name = next((node.name for node in status.nodes if node.local), "")
            if reason := _describe_unit_mismatch(paths, name, report.watchdog):
                raise RefusedError(reason, code="unit-other-node")
        return isinstance(ask(RestartDaemon()), Acknowledged)
    except FileNotFoundError, ConnectionError, UnreachableError:
        return False  # the daemon is not listening yet, or is exiting


def _describe_unit_mismatch(paths: NodePaths, name: str, watchdog: str) -> str:
    """Describe how the unit's node name or watchdog differs from the running daemon's, with the remedy; "" if neither."""
    cluster = load(str(paths.cluster_conf), read_file(paths.cluster_conf)).cluster
    node = (
        None if cluster is None else find_own_node(cluster, read_setting(NAME_VARIABLE), os.uname().nodename)
    )
    if name and node is not None and node.name != name:
        return (
            f"systemd starts this machine as {node.name}, but it is running as {name}; set in {DEFAULTS}: "
            f"CMAN_NODENAME={name}"
        )
    if watchdog and read_setting(WATCHDOG_VARIABLE) != watchdog:
        return (
            f"the running daemon uses the watchdog {watchdog}, but a daemon started by systemd would not; "
            f"set in {DEFAULTS}: {WATCHDOG_VARIABLE}={watchdog}"
        )
    return ""
