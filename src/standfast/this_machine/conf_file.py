"""Bounded reads and atomic replacement of cluster.conf. The previous version is kept as FILE.old.

The new file is written to the same directory, synced and then renamed. A reader therefore sees either the complete
old file or the complete new one, even if the writer is killed.
"""

import errno
import fcntl
import os
import stat
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from standfast.conf.redact import contains_secret
from standfast.errors import StandfastError

MODE = 0o640  # widest mode of a file that we write
LOCK_WAIT_S = 10.0  # longest wait for another command that edits a file in the same directory

_LOCK_PAUSE_S = 0.02
_NAMES_MAX = 100  # tries to find a free name for the temporary file
_NO_LOCKS = frozenset({errno.EBADF, errno.EINVAL, errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP})
_NO_LINKS = frozenset({errno.EPERM, errno.EMLINK, errno.ENOSYS, errno.EOPNOTSUPP, errno.EXDEV})


class FileError(StandfastError):
    """A file that could not be read or replaced; nothing of it was changed."""


def read_file(path: str, bytes_max: int) -> bytes:
    """Read at most `bytes_max` + 1 bytes, so that the caller can detect an oversized file. Raises OSError."""
    with Path(path).open("rb") as stream:
        return stream.read(bytes_max + 1)


def restrict_permissions(path: str, text: str) -> str | None:
    """Remove other users' access to a file that contains a password. Return a message, or None if it was safe."""
    if not contains_secret(text):
        return None
    target = Path(os.path.realpath(path))
    try:
        mode = stat.S_IMODE(target.stat().st_mode)
        if not stat.S_ISREG(target.stat().st_mode) or not mode & ~MODE & 0o777:
            return None
        target.chmod(mode & MODE)
    except OSError:
        return None  # the subsequent read or write reports the error
    return f"{path} had mode {mode:04o}, which gave other users access; changed it to {mode & MODE:04o}"


def replace_file(path: str, data: bytes) -> None:
    """Replace the file with `data` and keep the previous content as FILE.old. Follows links. Raises FileError.

    The new file's permissions are no wider than the old file's. A device or pipe is written to directly.
    """
    target = Path(os.path.realpath(path))  # Path.resolve raises something else than OSError at a loop
    try:
        before = target.stat() if os.path.lexists(target) else None
        if before and not stat.S_ISREG(before.st_mode):
            target.write_bytes(data)
            return
        temporary = _write_temporary(target, data, before)
    except OSError as error:
        raise _make_write_error(path, error) from error
    try:
        if before:
            _create_backup(path, target)
        temporary.rename(target)
        _sync_directory(target)
    except OSError as error:
        raise _make_write_error(path, error) from error
    finally:
        temporary.unlink(missing_ok=True)


def create_file(path: str, data: bytes) -> None:
    """Write a file that must not exist yet. Raises FileError."""
    if os.path.lexists(path):
        raise _make_exists_error(path)
    try:
        temporary = _write_temporary(Path(path), data, None)
    except OSError as error:
        raise _make_write_error(path, error) from error
    try:
        link_to_final_name(temporary, Path(path))
        _sync_directory(Path(path))
    except FileExistsError as error:
        raise _make_exists_error(path) from error
    except OSError as error:
        raise _make_write_error(path, error) from error
    finally:
        temporary.unlink(missing_ok=True)


def link_to_final_name(temporary: Path, path: Path) -> None:
    """Give a finished file its final name. Raises FileExistsError if that name has been taken meanwhile."""
    try:
        os.link(temporary, path)
    except OSError as error:
        if error.errno not in _NO_LINKS:
            raise
        if os.path.lexists(path):
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST)) from error
        temporary.rename(path)


@contextmanager
def lock_for_edit(path: str, *, wait_s: float = LOCK_WAIT_S) -> Iterator[None]:
    """Serialize edits of a file, so that concurrent commands do not lose one. Raises FileError after `wait_s`.

    The lock is taken on the file's directory, creates no file and is released when the process exits. If the file
    system does not support locks, the edit proceeds without one.
    """
    try:
        descriptor = _open_directory(Path(os.path.realpath(path)))
    except OSError:
        yield  # the edit will fail too, with a better message
        return
    deadline = time.monotonic() + wait_s
    try:
        while not _try_lock(descriptor, path):
            if time.monotonic() > deadline:
                text = f"another command has been editing it for {wait_s:g} s"
                raise FileError(f"{path}: {text}; wait for that command or stop it", code="file-busy")
            time.sleep(_LOCK_PAUSE_S)
        yield
    finally:
        os.close(descriptor)


def _try_lock(descriptor: int, path: str) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError as error:
        if error.errno not in _NO_LOCKS:
            raise FileError(f"{path}: cannot be locked: {error.strerror}", code="file-busy") from error
    return True


def _write_temporary(target: Path, data: bytes, before: os.stat_result | None) -> Path:
    """Write and sync the data to a temporary file in the target's directory, and return its name."""
    descriptor, temporary = _open_temporary(target)
    try:
        with os.fdopen(descriptor, "wb") as file:
            os.fchmod(descriptor, _copy_ownership(descriptor, before))
            file.write(data)
            file.flush()
            os.fsync(descriptor)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    return temporary


def _open_temporary(target: Path) -> tuple[int, Path]:
    """Create a temporary file with a name unique to this node and process, since the directory may be shared."""
    host = os.uname().nodename.replace("/", "_")
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    for number in range(_NAMES_MAX):
        temporary = target.with_name(f"{target.name}.tmp.{host}.{os.getpid()}.{number}")
        try:
            return os.open(temporary, flags, 0o600), temporary
        except FileExistsError:
            continue
    raise FileExistsError(errno.EEXIST, f"remove the old {target}.tmp.* files first")


def _copy_ownership(descriptor: int, before: os.stat_result | None) -> int:
    """Copy the old file's owner and group if permitted, and return a safe mode."""
    if before is None:
        return MODE
    mode = MODE & stat.S_IMODE(before.st_mode)
    mine = os.fstat(descriptor)
    if mine.st_gid != before.st_gid:
        try:
            os.fchown(descriptor, -1, before.st_gid)
        except PermissionError:
            mode &= ~0o070  # do not grant access to a different group
    if mine.st_uid != before.st_uid:
        with suppress(PermissionError):  # the old owner then has at most group access
            os.fchown(descriptor, before.st_uid, -1)
    return mode


def _create_backup(path: str, target: Path) -> None:
    """Make FILE.old another name of the file that is about to be replaced, or a copy where links do not exist."""
    old = target.with_name(f"{target.name}.old")
    link = target.with_name(f"{old.name}.{os.getpid()}")
    try:
        link.unlink(missing_ok=True)
        try:
            os.link(target, link)
        except OSError as error:
            if error.errno not in _NO_LINKS:
                raise
            _write_temporary(link, target.read_bytes(), target.stat()).rename(link)
        link.rename(old)
        link.unlink(missing_ok=True)  # a rename to another name of the same file does nothing and leaves it
    except OSError as error:
        link.unlink(missing_ok=True)
        raise FileError(
            f"Can't move old config file out of the way: {path}.old: {error.strerror}",
            code="file-not-written",
        ) from error


def _open_directory(target: Path) -> int:
    return os.open(target.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)


def _sync_directory(target: Path) -> None:
    directory = _open_directory(target)
    try:
        os.fsync(directory)
    except OSError as error:
        if error.errno not in {errno.EINVAL, errno.EOPNOTSUPP}:  # file systems that cannot sync a directory
            raise
    finally:
        os.close(directory)


def _make_exists_error(path: str) -> FileError:
    return FileError(f"{path} already exists", code="file-exists")


def _make_write_error(path: str, error: OSError) -> FileError:
    reason = error.strerror or str(error)
    remedy = ""
    if error.errno == errno.ENOENT:
        remedy = f"; create the directory first: mkdir -p {Path(path).absolute().parent}"
    elif error.errno in {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}:
        remedy = "; nothing was changed, free disk space first"
    return FileError(f"Error writing new config file {path}: {reason}{remedy}", code="file-not-written")
