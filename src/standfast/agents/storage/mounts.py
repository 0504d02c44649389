"""Mounts file systems and checks mounts.

Source: mount(8).
"""

import errno
import os
import stat
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import Exit, OperationError, get_check_depth, log_line, parameter, time_left_s
from standfast.agents.programs import run_checked
from standfast.agents.storage.disk_fullness import warn_if_nearly_full
from standfast.linux.mount_table import Mount, list_mounts
from standfast.wire.agent_calls import NO_ROOM

LIST_DEPTH = 10  # from this depth on, a status check reads the file system's root
WRITE_DEPTH = 20  # from this one on, it also writes there


def find_mount_at(point: str) -> Mount | None:
    """Return the topmost mount on a mount point, or None if nothing is mounted there."""
    table = list_mounts()[::-1]
    # Try the literal path first: resolving it hangs if its server is unresponsive.
    written = next((mount for mount in table if mount.point == point), None)
    if written is not None:
        return written
    real = os.path.realpath(point)
    return next((mount for mount in table if mount.point == real), None)


def is_used_by_other_service(env: Mapping[str, str], point: str, out: TextIO) -> bool:
    """Return whether another local service uses the resource, and log that it stays mounted if so."""
    if parameter(env, "RGMANAGER_meta_refcnt") in {"", "0"}:
        return False
    log_line(out, f"{point} stays mounted: another service of this node uses it")
    return True


def build_occupied_error(there: Mount, point: str) -> OperationError:
    """Return the error for a mount point on which something else is mounted."""
    return OperationError(
        Exit.GENERIC, f"{there.source} is mounted on {point}; unmount it with: umount {point}"
    )


def create_mount_point(point: str) -> None:
    """Create the mount point if it does not exist."""
    path = Path(point)
    try:
        path.mkdir(parents=True, exist_ok=True)
    except FileExistsError:
        raise OperationError(Exit.ARGUMENT, f"{point} is not a directory; correct mountpoint") from None
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"cannot create {point}: {error.strerror}") from None


def mount(env: Mapping[str, str], words: tuple[str, ...]) -> None:
    """Run mount(8) with all the remaining time, since journal replay can be slow. Raises OperationError."""
    run_checked(("mount", *words), package="mount", limit_s=time_left_s(env))


def check_mount_health(env: Mapping[str, str], out: TextIO, point: str) -> None:
    """Check a mounted file system at the requested depth. Raises OperationError if it is not working.

    A full file system only causes a warning. Root need not have access, which root_squash denies on NFS.
    """
    depth = get_check_depth(env)
    found = find_mount_at(point)
    if found is None:
        raise OperationError(Exit.NOT_RUNNING, f"nothing is mounted on {point}")
    try:
        if not stat.S_ISDIR(Path(point).stat().st_mode):
            raise OperationError(Exit.GENERIC, f"{point} is not a directory")
        if depth >= LIST_DEPTH:
            with suppress(PermissionError), os.scandir(point) as entries:
                next(entries, None)
        if "ro" not in found.options:
            is_full = depth >= WRITE_DEPTH and not _try_test_write(env, Path(point))
            warn_if_nearly_full(env, out, point, has_refused=is_full)
    except OSError as error:
        raise OperationError(
            Exit.GENERIC, f"cannot access {point}: {error.strerror}; see the kernel log: dmesg"
        ) from None


def _try_test_write(env: Mapping[str, str], directory: Path) -> bool:
    """Perform a test write. Return False if the disk is full or the quota is exceeded."""
    try:
        _write_test_file(directory)
    except PermissionError:
        return True
    except OSError as error:
        if error.errno == errno.EROFS and env.get("OCF_RESOURCE_TYPE") == "netfs":
            return True  # the share is exported read-only
        if error.errno not in NO_ROOM:
            raise
        return False
    return True


def _write_test_file(directory: Path) -> None:
    """Create, sync and remove a hidden file."""
    path = directory / f".standfast-check.{os.getpid()}"
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600)
    try:
        os.write(descriptor, b"written by a status check\n")
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
        path.unlink(missing_ok=True)
