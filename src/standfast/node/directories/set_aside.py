"""Keeps the files that a pass would have destroyed, until an operator restores or drops them.

Each pass has its own directory, named by its ID, below the copy's state directory. Relative paths refer to the working
directory of a confined thread.
"""

import filecmp
import os
import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from stat import S_ISDIR, S_ISLNK, S_ISREG

from standfast.linux.file_replacement import sync_directory
from standfast.linux.files import read_file
from standfast.linux.programs import run_program
from standfast.node.directories.confinement import CopyError
from standfast.node.directories.rsync import ATTRIBUTES
from standfast.node.directories.tracker import NAME_BYTES_MAX, read_status
from standfast.node.directories.versions import History, VersionTable, get_version
from standfast.wire.directories import IDENTITY_FILE, SetAside

WORK = Path(f"{IDENTITY_FILE}.pass")  # exists only during a pass, and after an interrupted one
REPLACED = WORK / "replaced"
RESERVE_BYTES_MAX = 1024**3
# The header, the auxiliary fields and the checksum, without any database, as Redis 7.0 writes them.
_EMPTY_REDIS_SNAPSHOT = re.compile(
    rb"(?:REDIS|VALKEY)[0-9]+(?:\xfa[\x01-\x1f][-a-z]+(?:\xc0.|\xc1..|\xc2.{4}|[\x01-\x1f][.0-9]+))*\xff.{8}",
    re.DOTALL,
)
_EMPTY_SNAPSHOT_BYTES_MAX = 200


def has_room(path: Path, size: int) -> bool:
    """Return True if a file system can take `size` more bytes, and keep 2% or 1 GiB free for the node's own needs."""
    usage = shutil.disk_usage(path)
    return size <= max(0, usage.free - min(usage.total // 50, RESERVE_BYTES_MAX))


def iter_files(top: Path) -> Iterator[tuple[bytes, os.stat_result]]:
    """Yield the relative path and status of each file and link in a tree."""
    for parent, _, names in top.walk():
        for name in names:
            if status := read_status(os.fsencode(parent / name)):
                yield os.fsencode((parent / name).relative_to(top)), status


def move_to_replaced(path: bytes) -> None:
    """Take a file or tree out of the copy, as rsync does with those that it replaces."""
    source = Path(os.fsdecode(path))
    for parent in reversed(source.parents[:-1]):
        if not (REPLACED / parent).exists():
            (REPLACED / parent).mkdir()
            status = parent.lstat()
            os.chown(REPLACED / parent, status.st_uid, status.st_gid)
            (REPLACED / parent).chmod(status.st_mode)
    _merge_tree(source, REPLACED / source, ".again")


def sort_replaced_files(table: VersionTable, history: History, shelf: Path, node: str) -> bool:
    """Destroy the replaced files that `history` covers, and set the others aside. Return True if there were any.

    Raises CopyError, OSError; the files then stay in the work directory.
    """
    kept, size = [], 0
    for path, status in iter_files(REPLACED):
        note, file = table.get_note(path), REPLACED / os.fsdecode(path)
        is_covered = note is not None and note.version == get_version(status) and note.is_covered_by(history)
        if is_covered or _is_unchanged(file, status, path) or is_empty_redis_snapshot(file, status):
            file.unlink()
        else:
            kept.append(path)
            size += status.st_blocks * 512
        if read_status(path) is None:
            table.forget(path)
    if kept:
        shelf.mkdir(0o700, parents=True, exist_ok=True)
        if not has_room(shelf, size):
            raise CopyError(f"{shelf} has no room for {size} bytes that must be set aside; free some space")
        name = stem = f"{node}-{time.strftime('%Y%m%d-%H%M%S')}"
        while (shelf / name).exists():
            name = f"{stem}-{len(name) - len(stem) + 1}" if name == stem else f"{name}+"
        partial = shelf / ".partial"
        shutil.rmtree(partial, ignore_errors=True)
        words = (
            "rsync",
            *ATTRIBUTES,
            "-r",
            "--prune-empty-dirs",
            "--fsync",
            f"{REPLACED.absolute()}/",
            str(partial),
        )
        if (result := run_program(words, timeout_s=None)).returncode:
            raise CopyError(f"files cannot be set aside in {shelf}: {result.stderr.partition('\n')[0]}")
        for parent, _, _ in partial.walk():
            sync_directory(parent)
        partial.rename(shelf / name)
        sync_directory(shelf)
    if WORK.exists():
        shutil.rmtree(WORK)
    return bool(kept)


def list_set_aside(shelf: Path) -> tuple[SetAside, ...]:
    """Return what is set aside, oldest first."""
    found = []
    for top in sorted(shelf.glob("[!.]*")):
        sizes = [status.st_size for _, status in iter_files(top)]
        found.append(SetAside(id=top.name, files=len(sizes), size=sum(sizes)))
    return tuple(found)


def restore_files(source: Path, batch_id: str) -> list[str]:
    """Move a tree into the working directory. Return the files that got a suffix, because their names are in use."""
    return [
        str(name)
        for child in source.iterdir()
        for name in _merge_tree(child, Path(child.name), f".{batch_id}")
    ]


def _merge_tree(source: Path, target: Path, suffix: str) -> list[Path]:
    """Move a file or tree without replacing anything, and return the targets that got the suffix."""
    present, is_directory = read_status(os.fsencode(target)), S_ISDIR(source.lstat().st_mode)
    if is_directory and present is not None and S_ISDIR(present.st_mode):
        renamed = [
            name for child in source.iterdir() for name in _merge_tree(child, target / child.name, suffix)
        ]
        source.rmdir()
        return renamed
    chosen, number = target, 0
    while chosen.exists(follow_symlinks=False):
        ending = os.fsencode(f"{suffix}{f'.{number}' if number else ''}")
        chosen = target.with_name(
            os.fsdecode(os.fsencode(target.name)[: NAME_BYTES_MAX - len(ending)] + ending)
        )
        number += 1
    if is_directory:
        source.rename(chosen)
    else:  # unlike a rename, this fails if the application has just created the name
        os.link(source, chosen, follow_symlinks=False)
        source.unlink()
    return [] if chosen == target else [chosen]


def is_empty_redis_snapshot(file: Path, status: os.stat_result) -> bool:
    """Return True for a snapshot without keys, as the unused Redis on a new node saves. Raises OSError."""
    is_small = (
        file.suffix == ".rdb" and S_ISREG(status.st_mode) and status.st_size <= _EMPTY_SNAPSHOT_BYTES_MAX
    )
    return is_small and _EMPTY_REDIS_SNAPSHOT.fullmatch(read_file(file)) is not None


def _is_unchanged(file: Path, status: os.stat_result, path: bytes) -> bool:
    present = read_status(path)
    if present is None or present.st_size != status.st_size:
        return False
    if S_ISLNK(status.st_mode) and S_ISLNK(present.st_mode):
        return file.readlink() == Path(os.fsdecode(path)).readlink()
    filecmp.clear_cache()
    are_files = S_ISREG(status.st_mode) and S_ISREG(present.st_mode)
    return are_files and filecmp.cmp(file, os.fsdecode(path), shallow=False)
