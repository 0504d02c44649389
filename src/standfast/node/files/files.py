"""Files that are replaced as a whole: a reader sees the old one or the new one, whenever the writer dies.

What is read may have been damaged meanwhile, or be another thing altogether: it is bounded, and never waited for.
"""

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from standfast.decoding import from_json
from standfast.wire.agent_calls import NO_ROOM

FILE_BYTES_MAX = 16 * 1024 * 1024  # longest file that is read as a whole; ours are much shorter
_PIECE_BYTES = 16 * 1024

T = TypeVar("T")


def read_file(path: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Return what the file holds. Raises OSError, also where it is no file, or longer than that."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    try:
        found = os.fstat(descriptor)
        if stat.S_ISDIR(found.st_mode):
            raise OSError(errno.EISDIR, os.strerror(errno.EISDIR), str(path))
        if not stat.S_ISREG(found.st_mode):
            raise OSError(errno.EINVAL, "it is no file", str(path))
        # Room for all that is allowed would cost more than a small file does. The kernel's own files tell no length.
        pieces, left = list[bytes](), bytes_max + 1
        while left and (piece := os.read(descriptor, min(left, max(found.st_size, _PIECE_BYTES)))):
            pieces.append(piece)
            left -= len(piece)
    finally:
        os.close(descriptor)
    if not left:
        raise OSError(errno.EFBIG, f"it is longer than {bytes_max} bytes", str(path))
    return b"".join(pieces)


def read_end(path: Path, bytes_max: int) -> bytes:
    """Return the last bytes of a file that may be longer. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    with open(descriptor, "rb") as file:  # noqa: PTH123 - Path.open would wait for a pipe's other end
        length = os.fstat(descriptor).st_size
        return os.pread(file.fileno(), bytes_max, max(0, length - bytes_max))


def read_record(path: Path, kind: type[T], bytes_max: int = FILE_BYTES_MAX) -> T:
    """Return the record in the file. Raises OSError; UnreadableError where it holds something else."""
    return from_json(read_file(path, bytes_max), kind, bytes_max=bytes_max)


def replace_file(path: Path, data: bytes, *, mode: int = 0o600, sync: bool = False) -> None:
    """Put `data` in place of the file, for readers of this boot; a loss of power may undo it. Raises OSError.

    `sync`: wait until the disk has the data, though not yet their name.
    """
    beside = _beside(path)
    try:
        _write(beside, data, mode, sync=sync)
        beside.replace(path)
    except OSError as failure:
        remove_file(beside)
        failure.filename = str(path)  # a full disk has none
        raise


def put_in_place(path: Path, data: bytes) -> None:
    """Do the same; where there is no room for a second file, write over the first. Raises OSError.

    That needs no more room than the file has. A daemon that dies meanwhile leaves a damaged one, and so does one that fails.
    """
    try:
        replace_file(path, data)
    except OSError as failure:
        if failure.errno not in NO_ROOM or not path.exists():
            raise
        descriptor = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            written = os.pwrite(descriptor, data, 0)
            os.ftruncate(descriptor, written)
        finally:
            os.close(descriptor)
        if written < len(data):
            raise


def replace_file_durably(path: Path, data: bytes, *, mode: int = 0o600) -> None:
    """Put `data` in place of the file, down to the disk. Waits for the disk. Raises OSError."""
    replace_file(path, data, mode=mode, sync=True)
    sync_folder(path.parent)


def remove_file(path: Path) -> None:
    """Remove the file if it is there and can be removed."""
    with suppress(OSError):
        path.unlink()


def sync_folder(folder: Path) -> None:
    """Bring a folder's entries to the disk. Raises OSError."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _beside(path: Path) -> Path:
    return path.with_name(f".{path.name}.{os.getpid()}")


def _write(path: Path, data: bytes, mode: int, *, sync: bool) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC, mode)
    try:
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(descriptor, rest) :]
        if sync:
            os.fsync(descriptor)
    finally:
        os.close(descriptor)
