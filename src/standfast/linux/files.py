"""Bounded reads, and file replacement on a full disk.

A file may be damaged or not be a regular file, so reads have a size limit and never block on a pipe or device.
"""

import ctypes
import errno
import os
import stat
from contextlib import suppress
from pathlib import Path

from standfast.decoding import from_json
from standfast.linux.file_replacement import (
    open_descriptor,
    replace_file,
    replace_symlink,
    sync_directory,
    write_file,
)
from standfast.wire.agent_calls import LINK_BYTES_MAX, NO_ROOM
from standfast.wire.checksum import verify_checksum

_AT_FDCWD = -100
_RENAME_EXCHANGE = 2
# The file does not exist yet, or RENAME_EXCHANGE is unsupported.
_NO_EXCHANGE = frozenset({errno.ENOENT, errno.EINVAL, errno.ENOSYS})
FILE_BYTES_MAX = 16 * 1024 * 1024  # default read limit, well above the size of Standfast's files
_PIECE_BYTES = 16 * 1024


def read_file(path: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Return the content of a file. Raises OSError, also if it is not a regular file or exceeds `bytes_max`."""
    with open_descriptor(path, os.O_RDONLY | os.O_NONBLOCK) as descriptor:
        found = os.fstat(descriptor)
        if stat.S_ISDIR(found.st_mode):
            raise OSError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
        if not stat.S_ISREG(found.st_mode):
            raise OSError(errno.EINVAL, "not a regular file", str(path))
        # Allocating `bytes_max` would cost more than reading a small file, and kernel files report no size.
        pieces, left = list[bytes](), bytes_max + 1
        while left and (piece := os.read(descriptor, min(left, max(found.st_size, _PIECE_BYTES)))):
            pieces.append(piece)
            left -= len(piece)
    if not left:
        raise OSError(errno.EFBIG, f"it is longer than {bytes_max} bytes", str(path))
    return b"".join(pieces)


def read_file_tail(path: Path, bytes_max: int) -> bytes:
    """Return at most the last `bytes_max` bytes of a file. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with open(descriptor, "rb") as file:  # noqa: PTH123 - Path.open would wait for a pipe's other end
        length = os.fstat(descriptor).st_size
        return os.pread(file.fileno(), bytes_max, max(0, length - bytes_max))


def read_typed_json[T](path: Path, kind: type[T], bytes_max: int = FILE_BYTES_MAX) -> T:
    """Decode a JSON file as `kind`. Raises OSError, or UnreadableError if its content or checksum is invalid."""
    data = read_file(path, bytes_max)
    verify_checksum(data)
    return from_json(data, kind, bytes_max=bytes_max)


def replace_or_overwrite_file(path: Path, data: bytes, *, durable: bool = False) -> None:
    """Replace a file atomically, or overwrite it in place if the disk has no space for a copy. Raises OSError.

    Overwriting reuses the file's space, but a crash or a write error then leaves the file damaged.
    With `durable`, the new content survives a power failure, and the call blocks on fsync.
    """
    try:
        replace_file(path, data, sync=durable)
    except OSError as failure:
        if failure.errno not in NO_ROOM or not path.exists():
            raise
        with open_descriptor(path, os.O_WRONLY | os.O_NOFOLLOW) as descriptor:
            written = os.pwrite(descriptor, data, 0)
            os.ftruncate(descriptor, written)
            if durable:
                os.fsync(descriptor)
        if written < len(data):
            raise
    if durable:
        sync_directory(path.parent)


def replace_file_or_symlink(path: Path, line: str) -> None:
    """Replace a file of one line atomically. Raises OSError.

    On a full disk, a short line is stored as the target of a symbolic link, which needs no disk block.
    """
    try:
        replace_file(path, f"{line}\n".encode())
    except OSError as failure:
        if failure.errno not in NO_ROOM or len(os.fsencode(line)) > LINK_BYTES_MAX:
            raise
        replace_symlink(path, line)


def replace_by_spare(path: Path, data: bytes) -> None:
    """Replace a small file durably, even on a full disk, by swapping it with a preallocated spare. Raises OSError.

    `data` must always have the same length.
    A reader sees the old or the new content, even after a crash or power failure. Blocks on fsync.
    """
    spare = get_spare_path(path)
    write_file(spare, data, 0o644)  # truncating would release its disk space
    try:
        _swap_files_atomically(spare, path)
    except OSError as failure:
        if failure.errno not in _NO_EXCHANGE:
            raise
        spare.replace(path)
    sync_directory(path.parent)
    with suppress(OSError):  # the next write creates the spare or reports the error
        preallocate_spare(path, len(data))


def preallocate_spare(path: Path, length: int) -> None:
    """Ensure that a spare file of at least `length` bytes exists. Blocks on fsync. Raises OSError."""
    spare = get_spare_path(path)
    if not spare.exists() or spare.stat().st_size < length:
        write_file(spare, b"\n" * length, 0o644)
        sync_directory(path.parent)


def get_spare_path(path: Path) -> Path:
    """Return the path of the hidden file that reserves disk space for `path`."""
    return path.with_name(f".{path.name}.spare")


def _swap_files_atomically(path: Path, other: Path) -> None:
    """Swap the names of two files atomically.

    Source: renameat2(2).
    """
    library = ctypes.CDLL(None, use_errno=True)
    if library.renameat2(_AT_FDCWD, os.fsencode(path), _AT_FDCWD, os.fsencode(other), _RENAME_EXCHANGE) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), str(other))
