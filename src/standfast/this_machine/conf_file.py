"""Bounded reads and atomic replacement of cluster.conf, for commands and the daemon.

The new file is written to the same directory, synced and then renamed. A reader therefore sees either the complete
old file or the complete new one, even if the writer is killed. The previous version is kept as FILE.old.
"""

import errno
import fcntl
import os
import stat
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from standfast.conf.redact import contains_secret
from standfast.errors import StandfastError
from standfast.linux.file_replacement import open_descriptor, remove_file
from standfast.linux.waiting import wait_until
from standfast.wire.paths import VERSION_SUFFIX, list_config_versions

CHECKSUM_SUFFIX = ".sum"  # of the file beside an archived version
MODE_MAX = 0o640  # widest mode of a file that we write
LOCK_WAIT_S = 10.0  # longest wait for another command that edits a file in the same directory

_LOCK_PAUSE_S = 0.02
_NO_LOCKS = frozenset({errno.EBADF, errno.EINVAL, errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP})
NO_SPACE = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
_NO_LINKS = frozenset({errno.EPERM, errno.EMLINK, errno.ENOSYS, errno.EOPNOTSUPP, errno.EXDEV})


class FileError(StandfastError):
    """A file that could not be read or replaced; nothing of it was changed."""


class BackupError(OSError):
    """The previous content of a file could not be kept, so the file was not replaced."""


class DamagedVersionError(OSError):
    """An archived version does not match its checksum."""


def read_file(path: str, bytes_max: int) -> bytes:
    """Read at most `bytes_max` + 1 bytes, so that the caller can detect an oversized file. Raises OSError."""
    with Path(path).open("rb") as stream:
        return stream.read(bytes_max + 1)


def compute_version_checksum(data: bytes) -> str:
    """Return the checksum of an archived version. Every release also names superseded content after it."""
    from standfast.checksums import compute_checksum  # most commands do not need it

    return compute_checksum(data, size=4)


def get_superseded_path(path: Path, checksum: str) -> Path:
    """Return where the content of an archived version is kept after other content has taken its number."""
    return path.with_name(f"{path.stem}.superseded-{checksum}{VERSION_SUFFIX}")


def read_archived_version(file: str, bytes_max: int) -> bytes:
    """Read an archived version, and verify its checksum if it has one. Raises DamagedVersionError, OSError."""
    path, data = Path(file), read_file(file, bytes_max)
    try:
        checksum = bytes.fromhex(path.with_suffix(CHECKSUM_SUFFIX).read_text()).hex()
    except OSError, ValueError:
        return data
    actual = compute_version_checksum(data)
    # An earlier release supersedes a version without updating the checksum.
    if (
        len(checksum) == len(actual)
        and checksum != actual
        and not get_superseded_path(path, checksum).exists()
    ):
        raise DamagedVersionError(errno.EBADMSG, "its checksum does not match; use another node", file)
    return data


def list_archived_versions(directory: Path) -> dict[int, int]:
    """Return the Unix time at which the daemon stored each version, oldest version first. Raises OSError."""
    stored = {}
    with suppress(FileNotFoundError):  # the daemon has not run yet
        for version in list_config_versions(path.name for path in directory.iterdir()):
            with suppress(FileNotFoundError):  # it was removed meanwhile
                stored[version] = int((directory / f"{version}{VERSION_SUFFIX}").stat().st_mtime)
    return stored


def restrict_permissions(path: str, text: str) -> str | None:
    """Remove other users' access to a file that contains a password. Return a message, or None if it was safe."""
    if not contains_secret(text):
        return None
    target = Path(os.path.realpath(path))
    try:
        mode = stat.S_IMODE(target.stat().st_mode)
        if not stat.S_ISREG(target.stat().st_mode) or not mode & ~MODE_MAX & 0o777:
            return None
        target.chmod(mode & MODE_MAX)
    except OSError:
        return None  # the subsequent read or write reports the error
    return f"{path} had mode {mode:04o}, which gave other users access; changed it to {mode & MODE_MAX:04o}"


def replace_file(path: str, data: bytes) -> None:
    """Replace the file with `data` and keep the previous content as FILE.old. Follows links. Raises FileError.

    A device or pipe is written to directly.
    """
    target = Path(os.path.realpath(path))  # Path.resolve raises something else than OSError at a loop
    try:
        if os.path.lexists(target) and not stat.S_ISREG(target.stat().st_mode):
            target.write_bytes(data)
        else:
            install_file(target, data, writer=os.uname().nodename)
    except BackupError as error:
        raise FileError(
            f"Can't move old config file out of the way: {path}.old: {error.strerror}",
            code="file-not-written",
        ) from error
    except OSError as error:
        raise _make_write_error(path, error) from error


def install_file(
    target: Path,
    data: bytes,
    *,
    writer: str,
    staged: Path | None = None,
    backup_suffixes: Sequence[str] = ("old",),
) -> None:
    """Replace `target` atomically and durably, and keep it as TARGET.SUFFIX for each suffix. Raises OSError.

    `writer` makes the temporary names unique among the nodes that share the directory. `staged` is a file from
    `write_new_file` that already contains `data`; with it, no further disk space is needed.
    """
    fresh = _get_temporary_path(target, "new", writer)
    try:
        if staged is None:
            write_new_file(fresh, data, like=target)
        else:
            staged.rename(fresh)
        for suffix in backup_suffixes if target.exists() else ():
            _create_backup(target, target.with_name(f"{target.name}.{suffix}"), data, writer)
        fresh.rename(target)
    finally:
        remove_file(fresh)
    _sync_directory(target)


def write_new_file(path: Path, data: bytes, *, like: Path) -> None:
    """Write and sync a file with the owner of `like`, and permissions no wider than its own or MODE_MAX. Raises OSError."""
    before = like.stat() if like.exists() else None
    remove_file(path)
    with open_descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW) as descriptor:
        os.fchmod(descriptor, _copy_ownership(descriptor, before))
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(descriptor, rest) :]
        os.fsync(descriptor)


def create_file(path: str, data: bytes) -> None:
    """Write a file that must not exist yet. Raises FileError."""
    if os.path.lexists(path):
        raise _make_exists_error(path)
    target = Path(path).absolute()
    temporary = _get_temporary_path(target, "new", os.uname().nodename)
    try:
        write_new_file(temporary, data, like=target)
        link_to_final_name(temporary, target)
        _sync_directory(target)
    except FileExistsError as error:
        raise _make_exists_error(path) from error
    except OSError as error:
        raise _make_write_error(path, error) from error
    finally:
        remove_file(temporary)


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
    try:
        if not wait_until(lambda: _try_lock(descriptor, path), wait_s, _LOCK_PAUSE_S):
            text = f"another command has been editing it for {wait_s:g} s"
            raise FileError(f"{path}: {text}; wait for that command or stop it", code="file-busy")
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


def _get_temporary_path(target: Path, purpose: str, writer: str) -> Path:
    return target.with_name(f".{target.name}.{purpose}.{writer.replace('/', '_')}.{os.getpid()}")


def _copy_ownership(descriptor: int, before: os.stat_result | None) -> int:
    """Copy the old file's owner and group if permitted, and return a safe mode."""
    if before is None:
        return MODE_MAX
    mode = MODE_MAX & stat.S_IMODE(before.st_mode)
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


def _create_backup(target: Path, backup: Path, data: bytes, writer: str) -> None:
    """Make `backup` another name of `target`, unless another node has already written `data` to it. Raises BackupError."""
    kept = _get_temporary_path(target, "kept", writer)
    remove_file(kept)
    try:
        try:
            os.link(target, kept)
        except OSError as error:
            if error.errno in NO_SPACE or error.errno == errno.EROFS:
                raise
            write_new_file(kept, target.read_bytes(), like=target)  # the file system has no hard links
        if kept.read_bytes() != data or not backup.exists():
            kept.rename(backup)
    except OSError as error:
        raise BackupError(error.errno, error.strerror) from error
    finally:
        remove_file(kept)  # a rename does nothing if both names link to the same file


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
    elif error.errno in NO_SPACE:
        remedy = "; nothing was changed, free disk space first"
    return FileError(f"Error writing new config file {path}: {reason}{remedy}", code="file-not-written")
