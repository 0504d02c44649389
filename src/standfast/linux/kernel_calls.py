"""System calls that Python lacks, or that some builds omit: conda's has no `os.pidfd_open`.

All functions raise OSError. The system call numbers are from asm-generic/unistd.h and apply to every architecture.
"""

import os
import select
import signal
from ctypes import CDLL, c_int, c_long, get_errno
from pathlib import Path

NEW_MOUNTS = 0x0002_0000  # CLONE_NEWNS
NEW_HOSTNAME = 0x0400_0000  # CLONE_NEWUTS
NEW_IPC = 0x0800_0000  # CLONE_NEWIPC
NEW_USERS = 0x1000_0000  # CLONE_NEWUSER
NEW_PIDS = 0x2000_0000  # CLONE_NEWPID
NEW_NETWORK = 0x4000_0000  # CLONE_NEWNET
MOUNT_DATA_ONLY = 0x2 | 0x4 | 0x8  # MS_NOSUID, MS_NODEV, MS_NOEXEC

_MS_RDONLY, _MS_REMOUNT, _MS_BIND = 0x1, 0x20, 0x1000
_MS_REC, _MS_PRIVATE, _MS_SLAVE = 0x4000, 0x4_0000, 0x8_0000
_MNT_DETACH = 0x2
_MFD_CLOEXEC = 1
_PR_SET_NAME, _PR_SET_CHILD_SUBREAPER = 15, 36
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434


def open_pidfd(pid: int) -> int:
    """Return a pidfd, which becomes readable when the process exits."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return call_libc("syscall", _PIDFD_OPEN, pid, 0)


def signal_pidfd(pidfd: int, number: int) -> None:
    """Send a signal to the process of a pidfd, which is safe against PID reuse."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(pidfd, number)
    else:
        call_libc("syscall", _PIDFD_SEND_SIGNAL, pidfd, number, None, 0)


def wait_for_process_exit(pidfd: int, within_s: float) -> bool:
    """Wait up to `within_s` seconds for the process of a pidfd to exit, and return whether it did."""
    poll = select.poll()
    poll.register(pidfd, select.POLLIN)
    return bool(poll.poll(within_s * 1000))


def create_memfd(name: str) -> int:
    """Create an anonymous in-memory file and return its descriptor."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name)
    return call_libc("memfd_create", name, _MFD_CLOEXEC)


def unshare(namespaces: int) -> None:
    """Enter the new namespaces that the NEW_ flags select."""
    call_libc("unshare", namespaces, subject="unshare")


def make_mounts_private(*, follow_host: bool = False) -> None:
    """Stop mounts from propagating out of this namespace and, unless `follow_host` is set, into it."""
    mount(None, Path("/"), flags=_MS_REC | (_MS_SLAVE if follow_host else _MS_PRIVATE))


def mount(
    kind: str | None, target: Path, options: str | None = None, flags: int = 0, *, source: Path | str = ""
) -> None:
    """Call mount(2). `source` defaults to the file system type, as is usual for tmpfs, proc and sysfs."""
    call_libc("mount", source or kind, target, kind, flags, options, subject=target)


def bind_mount(source: Path, target: Path, *, read_only: bool = False) -> None:
    """Mount the file or directory `source`, with all mounts below it, over `target`."""
    mount(None, target, flags=_MS_BIND | _MS_REC, source=source)
    if read_only:
        mount(None, target, flags=_MS_BIND | _MS_REMOUNT | _MS_RDONLY)


def pivot_root(root: Path, old: Path) -> None:
    """Make `root` the root of this mount namespace, and move the previous root to `old`, a directory below it."""
    call_libc("pivot_root", root, old, subject=root)
    os.chdir("/")


def detach_mount(target: Path) -> None:
    """Unmount `target` lazily, even while it is in use."""
    call_libc("umount2", target, _MNT_DETACH, subject=target)


def set_child_subreaper() -> None:
    """Become the parent of every descendant whose own parent exits."""
    call_libc("prctl", _PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def set_process_name(name: str) -> None:
    """Set the name that ps shows for this process; the kernel keeps 15 bytes."""
    call_libc("prctl", _PR_SET_NAME, name, 0, 0, 0)


def call_libc(name: str, *arguments: int | str | Path | None, subject: Path | str = "") -> int:
    """Call a C library function that returns -1 on failure. With `subject`, the OSError names it and the function."""
    function = CDLL(None, use_errno=True)[name]
    function.restype = c_long if name == "syscall" else c_int
    values = (
        os.fsencode(value) if isinstance(value, str | Path) else c_long(value or 0) for value in arguments
    )
    if (result := int(function(*values))) >= 0:
        return result
    number = get_errno()
    if subject:
        raise OSError(number, f"{name}: {os.strerror(number)}", str(subject))
    raise OSError(number, os.strerror(number))
