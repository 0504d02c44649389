"""Atomic file replacement. A reader sees the old or the new file, even if the writer crashes."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

_SELINUX_LABEL = "security.selinux"


@contextmanager
def open_descriptor(path: Path | str, flags: int, mode: int = 0o600) -> Iterator[int]:
    """Open a file descriptor that child processes do not inherit, and close it afterwards. Raises OSError."""
    descriptor = os.open(path, flags | os.O_CLOEXEC, mode)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def open_for_appending(path: Path) -> BinaryIO:
    """Open a file to append to it. A new one is readable only by its owner. Raises OSError."""
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600), "ab")


def replace_file(path: Path, data: bytes, *, mode: int = 0o600, sync: bool = False) -> None:
    """Replace a file atomically. A power failure may undo the change. Raises OSError.

    With `sync`, the data is fsynced, but the directory entry is not.
    """
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    remove_file(temporary)  # a leftover would keep its mode and owner, and may be a link to another file
    try:
        write_file(temporary, data, mode, flags=os.O_EXCL, sync=sync)
        temporary.replace(path)
    except OSError as failure:
        remove_file(temporary)
        failure.filename = str(path)  # a disk-full error has no file name
        raise


def replace_file_durably(path: Path, data: bytes, *, mode: int = 0o600) -> None:
    """Replace a file atomically, and fsync both the file and its directory. Raises OSError."""
    replace_file(path, data, mode=mode, sync=True)
    sync_directory(path.parent)


def replace_symlink(path: Path, target: Path | str) -> None:
    """Replace a file with a symbolic link atomically. Raises OSError."""
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    remove_file(temporary)
    temporary.symlink_to(target)
    try:
        temporary.replace(path)
    except OSError:
        remove_file(temporary)
        raise


def remove_file(path: Path) -> None:
    """Remove the file if it is there and can be removed."""
    with suppress(OSError):
        path.unlink()


def sync_directory(directory: Path) -> None:
    """Flush a directory's entries to disk. Raises OSError."""
    with open_descriptor(directory, os.O_RDONLY | os.O_DIRECTORY) as descriptor:
        os.fsync(descriptor)


def write_file(path: Path, data: bytes, mode: int, *, flags: int = 0, sync: bool = True) -> None:
    """Write a file in place, without following a symbolic link. Raises OSError."""
    with open_descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | flags, mode) as descriptor:
        _label_as_configuration(descriptor, path)
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(descriptor, rest) :]
        if sync:
            os.fsync(descriptor)


def _label_as_configuration(descriptor: int, path: Path) -> None:
    """Give a file below /etc the SELinux label that it would have if an administrator had created it.

    Debian's policy labels the files that a service creates there etc_runtime_t, which corosync may not read.
    """
    with suppress(OSError):  # without SELinux, files have no label
        if b":etc_runtime_t" in os.getxattr(descriptor, _SELINUX_LABEL):
            label = os.getxattr(path.parent, _SELINUX_LABEL)
            if b":etc_t" in label:
                os.setxattr(descriptor, _SELINUX_LABEL, label)
