"""The nfsserver resource: the node's NFS server, whose client state moves with the file system.

Client and lock records are stored on the exported file system, so clients continue after a failover.

Source: nfsd(7), rpc.nfsd(8), rpc.mountd(8), rpc.statd(8), nfsdcld(8).
"""

import os
import shutil
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    build_helper_environment,
    build_operations,
    get_probe_timeout_s,
    locate_process_record,
    locate_resource_run_file,
    log_line,
    parameter,
    read_integer_parameter,
    report_state,
    run,
    time_left_s,
    warn,
    write_file_atomically,
)
from standfast.agents.nfs import export_table, ganesha, lock_notification, state_directory
from standfast.agents.nfs.client_probe import PROBE_EXPORT, check_client_access
from standfast.agents.nfs.nfs_memory import load_server_identity
from standfast.agents.nfs.server_report import read_server_state
from standfast.agents.nfs.state_directory import SHARED
from standfast.agents.nfs_common import (
    CONTROL,
    LOCK_GRACE,
    PACKAGE,
    STATE,
    build_nfs_agent,
    drop_nfs_locks_and_caches,
    find_daemons,
    get_state_directory,
    is_mountd_running,
    is_nfs_responding,
)
from standfast.agents.program_output import output_path
from standfast.agents.programs import run_checked, run_program, run_systemctl_checked, summarize_failure
from standfast.agents.servers.resource_processes import check_not_suspended
from standfast.agents.servers.server_agent import find_program, get_service_addresses
from standfast.agents.servers.server_process import Command, find_main_pid, start_server, stop_server
from standfast.agents.servers.unit_forwarding import stop_replaced_units
from standfast.agents.storage.mounts import create_mount_point, find_mount_at, mount
from standfast.agents.storage.selffence import self_fence_or_fail
from standfast.linux.process_table import read_proc_file

_UNDER_NAME = "import os, socket, sys; socket.sethostname(sys.argv[1]); os.execv(sys.argv[2], sys.argv[2:])"
_UNITS = {"rpc.mountd": "nfs-mountd.service", "nfsdcld": "nfsdcld.service", "rpc.statd": "rpc-statd.service"}
_REPLACED_STATD = "replaced-statd"  # marks that the start has stopped the node's own rpc.statd
_LOCK_GRACE_TIME = Path("/proc/sys/fs/nfs/nlm_grace_period")
_NOTIFIER = "sm-notify"
_LOCKS_LOST = "NFSv3 clients are not notified to reclaim their locks"
_HELPERS = ("rpc.mountd", "nfsdcld", "rpc.statd")  # in start order
_OPTIONAL = {"nfsdcld": "NFSv4", "rpc.statd": "NFSv3"}  # not installed everywhere; each tracks these clients


def _build_helper_command(env: Mapping[str, str], program: str) -> tuple[str, ...]:
    if program != "rpc.statd":
        return (program, "-F")
    port = read_integer_parameter(env, "statdport")
    # Red Hat builds rpc.statd for a subdirectory; -P gives the shared state one layout on every distribution.
    return (program, "-F", "--no-notify", "-P", str(SHARED), *(("-p", str(port)) if port else ()))


def _start(env: Mapping[str, str], out: TextIO) -> None:
    if find_mount_at(STATE) is not None:
        if not _owns_nfs_server(env):
            raise OperationError(
                Exit.GENERIC, f"{STATE} is in use by another NFS server; a node can have only one nfsserver"
            )
        if is_nfs_responding() and find_main_pid(build_helper_environment(env, "rpc.mountd")) is not None:
            return
        _stop_server(env, out)
    _stop_system_server(env, out)
    try:
        state_directory.mount_state(env)
    except OSError as error:
        raise OperationError(
            Exit.GENERIC, f"cannot use {get_state_directory(env)}: {error.strerror or error}"
        ) from None
    _mount_control_file_system(env)
    export_table.rebuild_table(env, out)
    queues = _queue_notifications(env, out)
    started = _start_helpers(env, out)
    _align_lock_grace_period()
    _start_nfsd_threads(load_server_identity(SHARED).identity)
    for program in started:
        _warn_if_helper_exited(env, program, out)
    if queues:
        _start_lock_notifier(env, queues, out)
    else:
        with suppress(OSError):  # no NFSv3 client will reclaim a lock, so new locks need not wait
            LOCK_GRACE.write_text("Y")
    report_state(out, read_server_state(env))


def _stop_system_server(env: Mapping[str, str], out: TextIO) -> None:
    """Stop the node's own server and its helpers, which keep their records elsewhere.

    Stopping nfs-server.service leaves nfsdcld and rpc.statd running, and an NFSv3 mount starts rpc.statd.
    """
    stop_replaced_units(env, "nfsserver")
    for pid, program in find_daemons(_UNITS).items():
        with suppress(OSError, OperationError):  # a helper that then fails to start is reported
            unit = _UNITS[program]
            if Path(f"/proc/{pid}/ns/net").samefile("/proc/self/ns/net") and unit.encode() in read_proc_file(
                pid, "cgroup"
            ):
                run_systemctl_checked("stop", unit)
                log_line(out, f"{unit} stopped: this resource runs its own {program}")
                if program == "rpc.statd":
                    write_file_atomically(locate_resource_run_file(env, _REPLACED_STATD), b"")
    if is_nfs_responding():
        run_checked(("rpc.nfsd", "0"), package=PACKAGE)


def _queue_notifications(env: Mapping[str, str], out: TextIO) -> list[Path]:
    try:
        queues = lock_notification.queue_notifications(SHARED, get_service_addresses(env))
    except OSError as error:
        warn(out, f"{_LOCKS_LOST}: cannot write below {get_state_directory(env)}: {error.strerror}")
        return []
    if state_directory.are_records_local(env):
        with suppress(OSError):  # clients would ignore the next notification if it had the same number
            lock_notification.copy_state_number(SHARED, get_state_directory(env))
    return queues


def _mount_control_file_system(env: Mapping[str, str]) -> None:
    """Load the kernel's server. An rpc.mountd that starts before it never answers the kernel, and clients hang."""
    with suppress(OperationError):  # rpc.nfsd reports a kernel without the server
        if not CONTROL.exists():
            run_checked(("modprobe", "nfsd"), package="kmod")
        if find_mount_at(str(CONTROL)) is None:
            mount(env, ("-t", "nfsd", "--", "nfsd", str(CONTROL)))


def _start_helpers(env: Mapping[str, str], out: TextIO) -> list[str]:
    """Start the helper daemons, and return the optional ones that were started."""
    started = []
    for program in _HELPERS:
        if program in _OPTIONAL and shutil.which(program) is None:
            continue
        command = Command(words=_build_helper_command(env, program), package=PACKAGE)
        try:
            if program == "nfsdcld":
                _mount_pipefs(env)
            start_server(build_helper_environment(env, program), command, out, lambda: True, within_s=10)
        except OperationError as failure:
            if program not in _OPTIONAL:
                raise
            warn(out, f"continuing without {program}: {failure}")  # rpc.statd needs rpcbind, for instance
        else:
            started.append(program)
    return [program for program in started if program in _OPTIONAL]


def _warn_if_helper_exited(env: Mapping[str, str], program: str, out: TextIO) -> None:
    """Warn if an optional helper daemon has exited."""
    if find_main_pid(build_helper_environment(env, program)) is None:
        warn(
            out,
            f"{program} is not running, so {_OPTIONAL[program]} clients may lose their locks at a failover; "
            f"see {output_path(build_helper_environment(env, program))}",
        )


def _mount_pipefs(env: Mapping[str, str]) -> None:
    """Mount rpc_pipefs, through which nfsdcld talks to the kernel. The tmpfs hides it at its default location."""
    configured = ""
    with suppress(OperationError):  # older versions of nfs-utils have no nfsconf
        configured = run_program(
            ("nfsconf", "--get", "general", "pipefs-directory"), package=PACKAGE
        ).stdout.strip()
    point = configured or f"{STATE}/rpc_pipefs"
    if not os.path.ismount(point):
        create_mount_point(point)
        mount(env, ("-t", "rpc_pipefs", "--", "sunrpc", point))


def _start_lock_notifier(env: Mapping[str, str], queues: list[Path], out: TextIO) -> None:
    command = Command(words=(sys.executable, "-m", lock_notification.__name__, *map(str, queues)))
    try:
        find_program("nfs-common", _NOTIFIER)
        start_server(build_helper_environment(env, _NOTIFIER), command, out, lambda: True, within_s=10)
    except OperationError as failure:
        warn(out, f"{_LOCKS_LOST}: {failure}")


def _align_lock_grace_period() -> None:
    """Give NFSv3 clients as long to reclaim as NFSv4 clients, unless the administrator has set a time.

    lockd waits only 50 s by default, and nfsd ends its own grace period as soon as its clients are back.
    """
    with suppress(OSError):
        if not int(_LOCK_GRACE_TIME.read_text()):
            _LOCK_GRACE_TIME.write_text((CONTROL / "nfsv4gracetime").read_text())


def _start_nfsd_threads(name: str) -> None:
    """Start the kernel's NFS threads under the host name `name`.

    NFS 4.1 identifies the server by it. If it differed between nodes, clients would lose their locks.
    """
    program = find_program(PACKAGE, "rpc.nfsd")
    words = ("unshare", "--uts", sys.executable, "-Sc", _UNDER_NAME, name, program)
    run_checked(words, package="util-linux", shown="rpc.nfsd")


def _owns_nfs_server(env: Mapping[str, str]) -> bool:
    """Return whether this resource started the node's NFS server, and not another one or the machine."""
    has_started = locate_process_record(build_helper_environment(env, "rpc.mountd")).exists()
    return has_started or state_directory.is_state_mounted(env)


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    _stop_server(env, out)
    stop_replaced_units(env, "nfsserver")
    with suppress(OSError, OperationError):
        locate_resource_run_file(env, _REPLACED_STATD).unlink()
        run_systemctl_checked("start", "--no-block", _UNITS["rpc.statd"])  # for the node's own mounts


def _stop_server(env: Mapping[str, str], out: TextIO) -> None:
    if not _owns_nfs_server(env):  # a stop also comes after a refused start, and before the first one
        _stop_helpers(env, out)
        return
    try:
        # First, so that lockd cannot have the records of its clients deleted as it exits. After SIGKILL, it stays
        # registered with rpcbind, and lockd is refused at once. Otherwise lockd waits a minute for each client.
        stop_server(build_helper_environment(env, "rpc.statd"), out, number=signal.SIGKILL)
        _stop_nfsd_threads(env)
        _stop_helpers(env, out)
        export_table.remove_export_record(env, PROBE_EXPORT)
        if path := parameter(env, "path"):  # lockd keeps running on a node that is also an NFSv3 client
            drop_nfs_locks_and_caches(path)
        with suppress(OSError):
            state_directory.unmount_state(env, out)
    except OperationError as failure:
        raise self_fence_or_fail(env, out, failure) from None


def _stop_nfsd_threads(env: Mapping[str, str]) -> None:
    """Stop the kernel's threads, which takes as long as their disk hangs."""
    if shutil.which("rpc.nfsd") is not None:
        ended = run_program(("rpc.nfsd", "0"), package=PACKAGE, limit_s=time_left_s(env), leave_behind=True)
        if ended.returncode != 0:
            raise OperationError(Exit.GENERIC, f'"rpc.nfsd 0" failed: {summarize_failure(ended)}')


def _stop_helpers(env: Mapping[str, str], out: TextIO) -> None:
    for program in (_NOTIFIER, *reversed(_HELPERS)):
        stop_server(build_helper_environment(env, program), out)


def _status(env: Mapping[str, str], out: TextIO) -> None:
    if find_mount_at(STATE) is None or not _owns_nfs_server(env):
        raise OperationError(Exit.NOT_RUNNING, "the NFS server was not started here")
    if not is_nfs_responding(limit_s=get_probe_timeout_s(env)):
        raise OperationError(
            Exit.NOT_RUNNING, "the NFS server is not responding; see: dmesg, and exportfs -v"
        )
    mountd = build_helper_environment(env, "rpc.mountd")
    if (pid := find_main_pid(mountd)) is not None:
        check_not_suspended(mountd, pid, "rpc.mountd")  # the kernel caches its answers, so the probe may pass
    elif not is_mountd_running():
        raise OperationError(Exit.NOT_RUNNING, "rpc.mountd is not running, so clients will hang")
    if state_directory.has_legacy_layout(env):
        state_directory.fill_reserve(Path(STATE))
    else:
        check_client_access(env)
        if not state_directory.are_records_local(env):
            state_directory.fill_reserve(SHARED)
    if shutil.which("nfsdcld"):
        _warn_if_helper_exited(env, "nfsdcld", out)
    report_state(out, read_server_state(env))


def _recover(env: Mapping[str, str], out: TextIO) -> None:
    """Restart the server. The recorded exports are back before it accepts requests."""
    _stop_server(env, out)
    _start(env, out)
    _status(env, out)


def _validate(env: Mapping[str, str], out: TextIO) -> None:
    log_line(out, f"the state directory is {get_state_directory(env)}")


_KERNEL = build_operations(_start, _stop, _status, _validate, recover=_recover)
_GANESHA = build_operations(ganesha.start, ganesha.stop, ganesha.status, _validate, recover=ganesha.recover)
main = build_nfs_agent("nfsserver", _KERNEL, _GANESHA)


if __name__ == "__main__":
    run(main)
