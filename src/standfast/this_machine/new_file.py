"""Creates a file that an administrator has named, such as an archive, without overwriting anything."""

import errno
import os
from pathlib import Path

from standfast.errors import StandfastError
from standfast.this_machine.conf_file import link_to_final_name

MODE = 0o600
_NO_SPACE = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})


class ArchiveError(StandfastError):
    """The archive cannot be written to that path. Choose another path, or fix the reported problem."""


def check_destination(path: Path) -> None:
    """Check that a new file can be created at `path` before collecting any data. Raises ArchiveError."""
    directory = path.parent
    if not directory.is_dir():
        raise ArchiveError(
            f"{path}: directory {directory} does not exist; create it with: mkdir -p {directory}",
            code="archive-not-written",
        )
    if os.path.lexists(path):
        raise _make_exists_error(path)
    if not os.access(directory, os.W_OK | os.X_OK):
        raise ArchiveError(
            f"{path}: no write permission for {directory}; name another file", code="archive-not-written"
        )


def write_new_file(path: Path, data: bytes) -> None:
    """Create a new file that only its owner can access. On failure, leave no file and raise ArchiveError."""
    room = os.statvfs(path.parent)
    beside = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        if room.f_blocks and room.f_bavail * room.f_frsize < len(data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        descriptor = os.open(beside, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, MODE)
        with open(descriptor, "wb") as file:  # noqa: PTH123 - it has to be new
            file.write(data)
            file.flush()
            os.fsync(descriptor)
        link_to_final_name(beside, path)
    except FileExistsError as failure:
        raise _make_exists_error(path) from failure
    except OSError as failure:
        remedy = (
            f"; it needs {len(data) // 1024 + 1} kB: free some space, or name a file on another disk"
            if failure.errno in _NO_SPACE
            else "; name another file"
        )
        text = f"{path}: {failure.strerror}{remedy}; nothing was written"
        raise ArchiveError(text, code="archive-not-written") from failure
    finally:
        beside.unlink(missing_ok=True)


def _make_exists_error(path: Path) -> ArchiveError:
    return ArchiveError(f"{path} already exists; name another file", code="archive-not-written")
