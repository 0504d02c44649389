"""Writing cluster.conf to this node's disk, whole or not at all, with the file before it kept as cluster.conf.old.

A proposed one is put beside it first, and takes its place when the cluster has taken it: that needs no room any more.
"""

import errno
import os
import stat
from pathlib import Path

from standfast.conf.findings import Finding
from standfast.conf.parse import read
from standfast.node.files.files import read_file, remove_file, sync_folder

MODE_MAX = 0o640  # widest mode of a cluster.conf that we write
_FULL = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})


def stage_config(path: Path, document: str, nodename: str) -> str:
    """Put a proposed document beside the file, and return "" or why that was not possible.

    Waits until the disk has its data. Its name need not outlast a loss of power: a daemon that starts drops it.
    """
    staged = _staged(path, nodename)
    try:
        _write(staged, document.encode(), path.stat() if path.exists() else None)
    except OSError as failure:
        remove_file(staged)
        cure = "make room" if failure.errno in _FULL else "mend its folder"
        return f"{path}: cannot be written: {failure.strerror or failure}; {cure}, and try again"
    return ""


def drop_staged(path: Path, nodename: str) -> None:
    """Remove what was proposed and not taken, if it is there."""
    remove_file(_staged(path, nodename))


def write_config(path: Path, document: str, version: int, nodename: str) -> str:
    """Put the document in place of the file, and return "" or why that was not possible. Waits for the disk.

    A file with the same bytes is left alone, since nodes may share it. One that claims a higher version is kept as
    cluster.conf.rejected-VERSION. `nodename` makes the temporary names differ between nodes.
    """
    data = document.encode()
    try:
        before = _read(path)
        if before == data:
            drop_staged(path, nodename)  # another node that shares the folder was first
            return ""
        _replace(path, data, before, version, nodename)
    except OSError as failure:
        cure = "; nothing was changed, make room first" if failure.errno in _FULL else ""
        return f"{path}: cannot be written: {failure.strerror or failure}{cure}"
    return ""


def _replace(path: Path, data: bytes, before: bytes | None, version: int, nodename: str) -> None:
    unique = f"{nodename}.{os.getpid()}"
    staged = _staged(path, nodename)
    fresh = path.with_name(f".{path.name}.new.{unique}")
    kept = path.with_name(f".{path.name}.kept.{unique}")
    try:
        if _read(staged) == data:
            staged.rename(fresh)
        else:
            _write(fresh, data, None if before is None else path.stat())
        if before is not None:
            _close(path)
            claimed = version_of(before)
            if claimed is not None and claimed > version:
                _keep(path, kept, path.with_name(f"{path.name}.rejected-{claimed}"), data)
            _keep(path, kept, path.with_name(f"{path.name}.old"), data)
        fresh.rename(path)
    except OSError:
        remove_file(fresh)
        remove_file(kept)
        raise
    sync_folder(path.parent)


def _close(path: Path) -> None:
    """Take from a file that is kept under another name what its successor does not allow either."""
    mode = stat.S_IMODE(path.stat().st_mode)
    if mode & ~MODE_MAX:
        path.chmod(mode & MODE_MAX)


def _staged(path: Path, nodename: str) -> Path:
    return path.with_name(f".{path.name}.proposed.{nodename}")


def _read(path: Path) -> bytes | None:
    try:
        return read_file(path)
    except FileNotFoundError:
        return None


def _write(path: Path, data: bytes, like: os.stat_result | None) -> None:
    remove_file(path)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    try:
        mode = MODE_MAX
        if like is not None:
            mode &= stat.S_IMODE(like.st_mode)
            try:
                os.fchown(descriptor, like.st_uid, like.st_gid)
            except PermissionError:
                mode &= ~0o070  # another group than before may not read it
        os.fchmod(descriptor, mode)
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(descriptor, rest) :]
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _keep(path: Path, beside: Path, name: Path, data: bytes) -> None:
    """Make `name` another name of the file, in place of what had it; not where another node has put `data` there by now."""
    remove_file(beside)
    try:
        os.link(path, beside)
    except OSError as failure:
        if failure.errno in _FULL or failure.errno == errno.EROFS:
            raise
        _write(beside, read_file(path), path.stat())  # a file system without links
    if _read(beside) != data:
        beside.rename(name)
    remove_file(beside)  # a rename to another name of the same file leaves it


def version_of(data: bytes) -> int | None:
    """Return the version that a file claims, None where it is no cluster.conf."""
    document = read(data)
    text = None if isinstance(document, Finding) else document.root.get("config_version")
    return int(text) if text is not None and text.isascii() and text.isdigit() and len(text) < 12 else None
