"""The nfsserver resource: the node's NFS server, whose client state moves with the file system.

Client and lock records are stored on the exported file system, so clients continue after a failover.

Source: nfsd(7), rpc.nfsd(8), rpc.mountd(8), rpc.statd(8), nfsdcld(8).
"""

import os
import shutil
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
    get_instance_name,
    get_probe_timeout_s,
    locate_process_record,
    log_line,
    read_integer_parameter,
    run,
    warn,
)
from standfast.agents.nfs import ganesha, lock_notification
from standfast.agents.nfs.nfs_memory import load_server_identity
from standfast.agents.nfs_common import (
    PACKAGE,
    STATE,
    build_nfs_agent,
    get_state_directory,
    is_mountd_running,
    is_nfs_responding,
)
from standfast.agents.program_output import output_path
from standfast.agents.programs import run_checked, run_program
from standfast.agents.servers.server_agent import find_program, get_service_addresses
from standfast.agents.servers.server_process import Command, find_main_pid, start_server, stop_server
from standfast.agents.storage.mounts import create_mount_point, find_mount_at, mount
from standfast.agents.storage.unmounting import unmount
from standfast.linux.mount_table import list_mounts

THREADS = 8
# rpc.statd exits if nfs.conf names a missing state directory, even with -P; "statd" is the usual one.
DIRECTORIES = ("sm", "sm.bak", "statd", "v4recovery", "nfsdcld", "nfsdcltrack")
FILES = ("etab", "rmtab", "state")
OWNER = "standfast-owner"  # file that names the resource which owns the state directory

_UNDER_NAME = "import os, socket, sys; socket.sethostname(sys.argv[1]); os.execv(sys.argv[2], sys.argv[2:])"
_CONTROL = "/proc/fs/nfsd"
_NOTIFIER = "sm-notify"
_LOCKS_LOST = "NFSv3 clients are not notified to reclaim their locks"
_HELPERS = ("rpc.mountd", "nfsdcld", "rpc.statd")  # in start order
_OPTIONAL = {"nfsdcld": "NFSv4", "rpc.statd": "NFSv3"}  # not installed everywhere; each tracks these clients


def _build_helper_command(env: Mapping[str, str], program: str) -> tuple[str, ...]:
    if program != "rpc.statd":
        return (program, "-F")
    port = read_integer_parameter(env, "statdport")
    # Red Hat builds rpc.statd for a subdirectory; -P gives the shared state one layout on every distribution.
    return (program, "-F", "--no-notify", "-P", STATE, *(("-p", str(port)) if port else ()))


def _start(env: Mapping[str, str], out: TextIO) -> None:
    directory = get_state_directory(env)
    try:
        for name in DIRECTORIES:
            (directory / name).mkdir(mode=0o700, parents=True, exist_ok=True)
        for name in FILES:
            (directory / name).touch(mode=0o600)
        (directory / OWNER).write_text(get_instance_name(env))
        Path(STATE).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{error.filename}: {error.strerror}") from None
    there = find_mount_at(STATE)
    if there is None:
        if is_nfs_responding():  # started at boot, with a different state directory
            run_checked(("rpc.nfsd", "0"), package=PACKAGE)
        mount(env, ("--bind", "--", str(directory), STATE))
    elif not Path(STATE).samefile(directory):
        raise OperationError(
            Exit.GENERIC, f"{STATE} is in use by another NFS server; a node can have only one nfsserver"
        )
    _mount_control_file_system(env)
    run_checked(("exportfs", "-r"), package=PACKAGE)
    queues: list[Path] = []
    if there is None or not is_nfs_responding():  # a server that is already running has kept its locks
        try:
            queues = lock_notification.queue_notifications(directory, get_service_addresses(env))
        except OSError as error:
            warn(out, f"{_LOCKS_LOST}: cannot write below {directory}: {error.strerror}")
    started = _start_helpers(env, out)
    _start_nfsd_threads(load_server_identity(directory).identity)
    for program in started:
        _warn_if_helper_exited(env, program, out)
    if queues:
        _start_lock_notifier(env, queues, out)


def _mount_control_file_system(env: Mapping[str, str]) -> None:
    """Load the kernel's server. An rpc.mountd that starts before it never answers the kernel, and clients hang."""
    with suppress(OperationError):  # rpc.nfsd reports a kernel without the server
        if not Path(_CONTROL).exists():
            run_checked(("modprobe", "nfsd"), package="kmod")
        if find_mount_at(_CONTROL) is None:
            mount(env, ("-t", "nfsd", "--", "nfsd", _CONTROL))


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
    """Mount rpc_pipefs, through which nfsdcld talks to the kernel. The bind mount hides it at its default location."""
    configured = ""
    with suppress(OperationError):  # older versions of nfs-utils have no nfsconf
        configured = run_program(
            ("nfsconf", "--get", "general", "pipefs-directory"), package=PACKAGE
        ).stdout.strip()
    point = configured or f"{STATE}/rpc_pipefs"
    if not os.path.ismount(point):
        create_mount_point(point)
        mount(env, ("-t", "rpc_pipefs", "--", "sunrpc", point))


def _unmount_pipefs() -> None:
    """Unmount rpc_pipefs from the bind mount; lazily, because the machine's rpc.gssd or rpc.idmapd may have it open."""
    for point in {one.point for one in list_mounts() if one.kind == "rpc_pipefs"}:
        if point.startswith(f"{STATE}/") and os.path.ismount(point):
            run_checked(("umount", "--lazy", point), package="mount")


def _start_lock_notifier(env: Mapping[str, str], queues: list[Path], out: TextIO) -> None:
    command = Command(words=(sys.executable, "-m", lock_notification.__name__, *map(str, queues)))
    try:
        find_program("nfs-common", _NOTIFIER)
        start_server(build_helper_environment(env, _NOTIFIER), command, out, lambda: True, within_s=10)
    except OperationError as failure:
        warn(out, f"{_LOCKS_LOST}: {failure}")


def _start_nfsd_threads(name: str) -> None:
    """Start the kernel's NFS threads under the host name `name`.

    NFS 4.1 identifies the server by it. If it differed between nodes, clients would lose their locks.
    """
    program = find_program(PACKAGE, "rpc.nfsd")
    words = ("unshare", "--uts", sys.executable, "-Sc", _UNDER_NAME, name, program, str(THREADS))
    run_checked(words, package="util-linux", shown=f"rpc.nfsd {THREADS}")


def _owns_nfs_server(env: Mapping[str, str]) -> bool:
    """Return whether this resource started the node's NFS server, and not another one or the machine."""
    if locate_process_record(build_helper_environment(env, "rpc.mountd")).exists():
        return True
    try:
        return find_mount_at(STATE) is not None and Path(STATE, OWNER).read_text() == get_instance_name(env)
    except OSError:
        return False


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    is_ours = _owns_nfs_server(env)  # a stop also comes after a refused start, and before the first one
    if is_ours and shutil.which("rpc.nfsd") is not None:
        run_checked(("rpc.nfsd", "0"), package=PACKAGE)
    for program in (_NOTIFIER, *reversed(_HELPERS)):
        stop_server(build_helper_environment(env, program), out)
    with suppress(OSError):
        if is_ours and find_mount_at(STATE) is not None:
            _unmount_pipefs()
            unmount(env, STATE, out, force=False)


def _status(env: Mapping[str, str], out: TextIO) -> None:
    if find_mount_at(STATE) is None or not _owns_nfs_server(env):
        raise OperationError(Exit.NOT_RUNNING, "the NFS server was not started here")
    if not is_nfs_responding(limit_s=get_probe_timeout_s(env)):
        raise OperationError(
            Exit.NOT_RUNNING, "the NFS server is not responding; see: dmesg, and exportfs -v"
        )
    if find_main_pid(build_helper_environment(env, "rpc.mountd")) is None and not is_mountd_running():
        raise OperationError(Exit.NOT_RUNNING, "rpc.mountd is not running, so clients will hang")
    if shutil.which("nfsdcld"):
        _warn_if_helper_exited(env, "nfsdcld", out)


def _recover(env: Mapping[str, str], out: TextIO) -> None:
    _stop(env, out)
    _start(env, out)


def _validate(env: Mapping[str, str], out: TextIO) -> None:
    log_line(out, f"the state directory is {get_state_directory(env)}")


_KERNEL = build_operations(_start, _stop, _status, _validate, recover=_recover)
_GANESHA = build_operations(ganesha.start, ganesha.stop, ganesha.status, _validate, recover=ganesha.recover)
main = build_nfs_agent("nfsserver", _KERNEL, _GANESHA)


if __name__ == "__main__":
    run(main)
