"""Finds, identifies and stops the corosync process on this machine.

The process is found through the lock that it holds on its PID file, so no other process can be mistaken for it.
Source: corosync(8).
"""

import fcntl
import ipaddress
import os
import signal
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.conf.model import Cluster, ClusterNode
from standfast.engine.corosync.blocking import call_in_background
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import read_cmap, reload_configuration, shut_down
from standfast.errors import EngineError
from standfast.linux.file_replacement import open_descriptor
from standfast.linux.kernel_calls import open_pidfd
from standfast.linux.waiting import retry
from standfast.node.files.lock import ProcessHandle

PID_FILE = Path("/run/corosync.pid")
ANSWER_S_MAX = 10.0  # timeout of a call to corosync
LISTENS_S_MAX = 10.0  # longest wait for a starting corosync to accept calls
RETRY_S = 0.1  # retry interval
END_S_MAX = 60.0  # longest wait for corosync to exit after a signal
PROMPT_END_S_MAX = 3.0  # how long a corosync that stalls other nodes may take to answer, and then to exit
_FLOCK = "hhqqi4x"  # struct flock on 64 bit Linux: l_type, l_whence, l_start, l_len, l_pid


class CorosyncIdentity(Struct, frozen=True, kw_only=True):
    """The cluster name and node id of a running corosync. `is_example` marks a package's default single-node setup."""

    cluster: str
    nodeid: int | None
    is_example: bool = False


class RunningCorosync(ProcessHandle):
    """A handle to the running corosync process."""

    def terminate(self, limit_s: float = END_S_MAX) -> None:
        """Send SIGTERM to corosync and wait for its exit. Raises EngineError on timeout."""
        self.signal(signal.SIGTERM)
        if not self.has_exited(limit_s):
            raise EngineError(
                f"corosync, process {self.pid}, did not exit within {limit_s:.0f} s; see its log, or kill "
                "it with: standfast node stop --force",
                code="corosync-stays",
            )

    def kill(self, limit_s: float = END_S_MAX) -> None:
        """Send SIGKILL to corosync and wait for its exit. Raises EngineError on timeout."""
        self.signal(signal.SIGKILL)
        if not self.has_exited(limit_s):
            raise EngineError(
                f"corosync, process {self.pid}, cannot be killed; it hangs in the kernel, reboot the machine",
                code="corosync-stays",
            )


def find_corosync_process(pid_file: Path = PID_FILE) -> RunningCorosync | None:
    """Return the local corosync process, or None if corosync is not running. Raises OSError."""
    pid = _find_lock_holder(pid_file)
    if pid is None:
        return None
    try:
        descriptor = open_pidfd(pid)
    except ProcessLookupError:
        return None
    if _find_lock_holder(pid_file) != pid:  # it exited meanwhile, and the PID may have been reused
        os.close(descriptor)
        return None
    return RunningCorosync(pid, descriptor)


def end_corosync_promptly() -> None:
    """Shut the local corosync down, and kill it if it refuses or delays that. Raises EngineError, OSError.

    corosync refuses the request while it forms a ring, which a node that cannot reach all members does most of the time.
    Source: corosync_sending_allowed in exec/main.c of corosync 3.1.7.
    """
    process = find_corosync_process()
    if process is None:
        call_corosync_with_timeout(shut_down)
        return
    with process:
        with suppress(EngineError):
            call_corosync_with_timeout(shut_down, PROMPT_END_S_MAX)
            process.has_exited(PROMPT_END_S_MAX)
        process.kill(ANSWER_S_MAX)


def kill_corosync() -> None:
    """Kill the local corosync, if it is running. Raises EngineError, OSError."""
    if (process := find_corosync_process()) is not None:
        with process:
            process.kill(ANSWER_S_MAX)


def read_corosync_identity(of: RunningCorosync | None = None) -> CorosyncIdentity:
    """Return the cluster name and node id of the local corosync. Raises EngineError if it does not respond.

    If the process `of` is given, waiting stops as soon as it exits.
    """
    keys = (
        "totem.cluster_name",
        "runtime.votequorum.this_node_id",
        "nodelist.node.0.nodeid",
        "nodelist.node.0.ring0_addr",
        "nodelist.node.1.ring0_addr",
    )
    found = _call_when_ready(lambda: read_cmap(*keys), of)
    nodeid = found.get("runtime.votequorum.this_node_id")
    return CorosyncIdentity(
        cluster=str(found.get("totem.cluster_name", "")),
        nodeid=nodeid if isinstance(nodeid, int) else None,
        is_example="nodelist.node.1.ring0_addr" not in found
        and _is_loopback(str(found.get("nodelist.node.0.ring0_addr", ""))),
    )


def check_corosync_identity(found: CorosyncIdentity, cluster: Cluster, me: ClusterNode) -> None:
    """Raise EngineError if the running corosync has a different cluster name or node id than this node."""
    if found.cluster == cluster.name and found.nodeid == me.nodeid:
        return
    who = f'cluster "{found.cluster}", node id {found.nodeid}'
    raise EngineError(
        f'corosync is already running for {who}, instead of "{cluster.name}", node id {me.nodeid}; stop it '
        "(systemctl stop corosync, or kill its process), then try again",
        code="corosync-other",
    )


def reload_corosync() -> None:
    """Make corosync reload corosync.conf on every node. Raises EngineError."""
    call_corosync_with_timeout(reload_configuration)


def call_corosync_with_timeout[T](call: Callable[[], T], limit_s: float = ANSWER_S_MAX) -> T:
    """Run a call to corosync in a thread and return its result. Raises EngineError on failure or timeout."""
    results: list[T] = []
    failures: list[CorosyncError | EngineError] = []

    def run() -> None:
        try:
            results.append(call())
        except (CorosyncError, EngineError) as failure:
            failures.append(failure)
        finally:
            done.set()

    done = threading.Event()
    call_in_background(run)  # abandoned if it hangs
    done.wait(limit_s)
    if results:
        return results[0]
    if failures and isinstance(failures[0], EngineError):
        raise failures[0]
    if failures:
        raise EngineError(
            f"corosync does not answer ({failures[0]}); see its log", code="corosync-down"
        ) from failures[0]
    raise EngineError(
        f"corosync has not answered for {limit_s:.0f} s; it is suspended or overloaded, see its log, or "
        "kill it with: standfast node stop --force",
        code="corosync-hangs",
    )


def _call_when_ready[T](call: Callable[[], T], corosync: RunningCorosync | None) -> T:
    """Return the result of a call, retrying while a starting corosync does not accept connections. Raises EngineError."""

    def is_starting(failure: Exception) -> bool:
        has_exited = corosync is not None and corosync.has_exited()
        return isinstance(failure, EngineError) and failure.code == "corosync-down" and not has_exited

    # Only the process that started corosync gets a readiness notification.
    return retry(lambda: call_corosync_with_timeout(call), is_starting, LISTENS_S_MAX, RETRY_S)


def _find_lock_holder(path: Path) -> int | None:
    """Return the PID that holds a lock on the file, or None if the file is missing or unlocked."""
    asked = struct.pack(_FLOCK, fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
    try:
        with open_descriptor(path, os.O_RDWR | os.O_NOFOLLOW) as descriptor:
            kind, _, _, _, pid = struct.unpack(_FLOCK, fcntl.fcntl(descriptor, fcntl.F_GETLK, asked))
    except FileNotFoundError:
        return None
    return None if kind == fcntl.F_UNLCK or pid <= 0 else pid


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return address == "localhost"
