"""Confines a thread, and the programs that it starts, to a view of one directory in which no link can be followed.

The application owns the files, and root copies them. Checking a name before its use would be a race, so the thread gets
its own mount namespace, and works in a bind mount with `nosymfollow`. That mount also keeps the disk in place if it is
unmounted during a pass. Source: mount(2), mount_namespaces(7).
"""

import os
from pathlib import Path

from standfast.conf.directories import describe_database, describe_unsuitable_path
from standfast.linux import kernel_calls
from standfast.linux.file_replacement import open_descriptor
from standfast.linux.mount_table import list_mounts

_MS_REMOUNT, _MS_NOSYMFOLLOW, _MS_BIND = 32, 256, 4096
_CLONE_NEWNS = 0x20000
_KEPT_FLAGS = os.ST_RDONLY | os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC  # equal to those of mount(2)
_SHARED_KINDS = ("nfs", "cifs", "smb", "gfs2", "ocfs2", "ceph", "fuse.", "9p", "virtiofs", "lustre")
_DATABASE_FILES = {
    "PG_VERSION": "PostgreSQL",
    "ibdata1": "MariaDB or MySQL",
    "aria_log_control": "MariaDB or MySQL",
    "lock.mdb": "OpenLDAP",  # its data.mdb could be an upload from Microsoft Access
}
_DATABASE_DEPTH = 3


class CopyError(Exception):
    """A copy cannot be read, written or reached. The text has the cause and, after a semicolon, a remedy."""


def enter_directory(path: str, view: Path) -> None:
    """Make a confined view of `path` this thread's working directory, for good. Raises CopyError, OSError."""
    kernel_calls.unshare(_CLONE_NEWNS)
    kernel_calls.make_mounts_private()
    real = resolve_path(path)
    with open_descriptor(real, os.O_PATH | os.O_DIRECTORY) as descriptor:
        source = Path(f"/proc/thread-self/fd/{descriptor}")
        if source.readlink() != real:
            raise CopyError(f"{path} was replaced while it was opened")
        kernel_calls.mount(None, view, flags=_MS_BIND, source=source)
    flags = os.statvfs(view).f_flag & _KEPT_FLAGS
    kernel_calls.mount(None, view, flags=_MS_REMOUNT | _MS_BIND | _MS_NOSYMFOLLOW | flags)
    os.chdir(view)


def resolve_path(path: str) -> Path:
    """Return the real path of a directory, which need not exist. Only root's links count. Raises CopyError, OSError."""
    real = Path("/")
    for part in Path(path).parts[1:]:
        real /= part
        if real.is_symlink():
            if real.lstat().st_uid != 0:
                raise CopyError(f"{real} is a link that root does not own; name the directory itself")
            real = real.resolve()
    if problem := describe_unsuitable_path(str(real)):
        raise CopyError(problem)
    return real


def find_mount_point(real: Path) -> str:
    """Return the mount point of a directory's file system. Raises CopyError unless it is on one local file system."""
    mounts = list_mounts()
    for mount in mounts:
        if Path(mount.point) != real and Path(mount.point).is_relative_to(real):
            raise CopyError(f"{mount.point} is another file system, which is not copied; mount it elsewhere")
    above = [mount for mount in reversed(mounts) if real.is_relative_to(mount.point)]
    own = max(above, key=lambda mount: len(mount.point), default=None)
    if own is not None and own.kind.startswith(_SHARED_KINDS):
        raise CopyError(f"it is on {own.kind}, which the nodes share; remove the directory resource")
    return "/" if own is None else own.point


def refuse_databases(real: Path) -> None:
    """Raise CopyError if the top levels of a directory have the files of a database server."""
    for parent, directories, files in real.walk():
        for name in _DATABASE_FILES.keys() & files:
            raise CopyError(describe_database(str(parent), _DATABASE_FILES[name]))
        if len(parent.relative_to(real).parts) >= _DATABASE_DEPTH:
            directories.clear()


def flush_file_system() -> None:
    """Flush the file system of the working directory. Raises OSError."""
    with open_descriptor(".", os.O_RDONLY) as descriptor:
        kernel_calls.call_libc("syncfs", descriptor, subject="syncfs")
