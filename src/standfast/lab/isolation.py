"""Checks for namespace support and enters the lab's namespaces, as root or as an unprivileged user.

Images and server programs need a user namespace with many IDs.
Source: user_namespaces(7), subuid(5), unshare(1) of util-linux 2.38.
"""

import os
import pwd
import shutil
import sys
from pathlib import Path
from typing import NoReturn

from standfast.errors import StandfastError
from standfast.lab import netlink, network
from standfast.lab.layout import build_client_layout
from standfast.linux import kernel_calls
from standfast.linux.programs import run_program

_LAB = kernel_calls.NEW_MOUNTS | kernel_calls.NEW_NETWORK | kernel_calls.NEW_IPC | kernel_calls.NEW_PIDS
MACHINE = _LAB | kernel_calls.NEW_HOSTNAME
"""The namespaces that each machine has for itself."""

_CAP_SYS_ADMIN = 21
_UNSHARE = ("unshare", "--user", "--map-root-user", "--map-auto", "--setgroups=allow", "--")
_ALL_USERS = ["0", "0", str(2**32 - 1)]


def find_namespace_problem() -> str:
    """Test namespace support in a child process. Return the reason why it is unavailable, or ""."""
    readable, writable = os.pipe()
    child = os.fork()
    if child == 0:
        _test_namespaces(writable)
    os.close(writable)
    with os.fdopen(readable, "rb") as answer:
        text = answer.read().decode(errors="replace")
    _, status = os.waitpid(child, 0)
    return text or ("" if status == 0 else f"the namespace test failed with wait status {status}")


def enter_lab_namespaces() -> None:
    """Give this process the lab's namespaces; its next child is the first process of the new PID namespace.

    Raises OSError.
    """
    if not _has_cap_sys_admin():
        uid, gid = os.geteuid(), os.getegid()
        kernel_calls.unshare(kernel_calls.NEW_USERS)
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"0 {uid} 1")
        Path("/proc/self/gid_map").write_text(f"0 {gid} 1")
    kernel_calls.unshare(_LAB)
    kernel_calls.make_mounts_private()


def mount_proc() -> None:
    """Show this PID namespace's processes in /proc; raises OSError."""
    kernel_calls.mount("proc", Path("/proc"), flags=kernel_calls.MOUNT_DATA_ONLY)


def _test_namespaces(report: int) -> NoReturn:
    """Test each namespace feature, write the first error to `report`, and exit."""
    try:
        enter_lab_namespaces()
        child = os.fork()
        if child == 0:
            mount_proc()
            kernel_calls.mount("tmpfs", Path("/tmp"))
            network.create_switches([build_client_layout()])
            network.run_ip([f"link add probe0 type veth peer name {network.INTERFACE}"])
            netlink.open_address_events().close()
            os._exit(0)
        _, status = os.waitpid(child, 0)
        os._exit(os.waitstatus_to_exitcode(status) & 0xFF)
    except OSError as failure:
        os.write(report, (failure.strerror or str(failure)).encode())
    except StandfastError as failure:
        os.write(report, str(failure).encode())
    finally:
        os._exit(1)


def _has_cap_sys_admin() -> bool:
    """Whether this process has CAP_SYS_ADMIN."""
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> _CAP_SYS_ADMIN & 1)
    return False


def is_real_root() -> bool:
    """Whether this process is root on the host, rather than in a user namespace."""
    return os.geteuid() == 0 and Path("/proc/self/uid_map").read_text().split() == _ALL_USERS


def reexec_as_namespace_root() -> NoReturn:
    """Re-execute this program as root of a new user namespace. Raises StandfastError."""
    if shutil.which("newuidmap") is None:
        raise _build_subuid_error("newuidmap is missing", "apt-get install uidmap")
    tried = run_program((*_UNSHARE, "true"), timeout_s=None)
    if tried.returncode != 0:
        ids = "500000-565535"
        raise _build_subuid_error(
            tried.stderr.strip(), f"usermod --add-subuids {ids} --add-subgids {ids} {_get_user_name()}"
        )
    sys.stdout.flush()
    os.execvp(_UNSHARE[0], (*_UNSHARE, sys.executable, *sys.orig_argv[1:]))


def _build_subuid_error(reason: str, remedy: str) -> StandfastError:
    return StandfastError(
        f"subordinate user IDs are not available ({reason}); run this command as root, or have root run: "
        f"{remedy}",
        code="lab-not-started",
    )


def _get_user_name() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return "USER"
