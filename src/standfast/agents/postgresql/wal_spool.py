"""Keeps WAL that may be missing from the archive, which a standby would recycle and a rewind would destroy.

The spool is a directory in pg_wal, laid out like pg_wal itself. A file with a `.ready` status is due, and the agent
archives it. One with a `.held` status is a spare copy of a file that the primary has yet to archive.

The server recycles a segment by overwriting it, so the two must not share an inode. A former primary's segments are
therefore replaced by symbolic links, which the server reads but never recycles. That needs neither time nor space.

Source: the PostgreSQL documentation, "Setting Up WAL Archiving"; RemoveXlogFile in its xlog.c.
"""

import os
import re
import shutil
from contextlib import suppress
from pathlib import Path

from standfast.agents.postgresql import layout
from standfast.agents.postgresql.instance import (
    HOLDING,
    ArchiveProgress,
    Instance,
    find_wal_volume,
    read_text,
    update_file,
)
from standfast.agents.postgresql.timelines import cut_history_file
from standfast.linux.file_replacement import open_descriptor, sync_directory

SPOOL = f"pg_wal/{HOLDING}/unarchived"  # relative to the data directory
SEGMENT = re.compile("[0-9A-F]{24}")

_STATUS = "archive_status"
_WAL_FILE = re.compile(r"[0-9A-F]{8}\.history|[0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?")


def locate_spool(instance: Instance) -> Path:
    """Return the spool directory."""
    return instance.data / SPOOL


def locate_detached_spool(instance: Instance) -> Path:
    """Return where the spool waits while the pg_wal that contained it is replaced."""
    return layout.locate_stage(instance, "unarchived")


def list_status(directory: Path, suffix: str) -> dict[str, Path]:
    """Return the status files with a suffix in pg_wal or a spool, by the name of their WAL file."""
    paths = sorted((directory / _STATUS).glob(f"*.{suffix}"))
    return {path.stem: path for path in paths if _WAL_FILE.fullmatch(path.stem)}


def prepare_start(instance: Instance) -> None:
    """Spool the pending files of a server that is about to start as a standby, and note how far a primary had come."""
    with layout.lock_files(instance):
        spool_pending(instance)
    control = instance.read_control_file()
    is_seeded = (instance.data / "backup_label").exists()  # its control file is that of its source
    if (control.is_shut_down or control.is_in_production) and not is_seeded:
        segments = filter(SEGMENT.fullmatch, list_status(instance.data / "pg_wal", "done"))
        instance.state.archive_progress = ArchiveProgress(max(segments, default=""))


def spool_pending(instance: Instance) -> None:
    """Take over the files that the server, which must be stopped, has not archived. The caller holds the lock."""
    wal, spool = instance.data / "pg_wal", locate_spool(instance)
    ready = list_status(wal, "ready")
    for name, status in ready.items():
        if (wal / name).is_file():
            _create_spool(spool)
            if not (wal / name).is_symlink():
                _replace_with_hard_link(spool / name, wal / name)
            _replace_with_hard_link(spool / _STATUS / f"{name}.ready", status)  # this keeps its age
            (spool / _STATUS / f"{name}.held").unlink(missing_ok=True)
    shared = [
        name
        for name in list_status(spool, "ready")
        if SEGMENT.match(name) and _is_hard_link(wal / name, spool / name)
    ]
    if spool.exists() and (ready or shared):
        _sync_spool(spool)
    for name in shared:
        (link := spool / ".link").unlink(missing_ok=True)
        link.symlink_to(Path(SPOOL, name).relative_to("pg_wal"))
        link.replace(wal / name)
    for status in ready.values():
        status.replace(status.with_suffix(".done"))
    if ready or shared:
        _sync_spool(wal)


def detach_spool(instance: Instance) -> None:
    """Make the spool and the pg_wal of a stopped server independent of each other's path. The caller holds the lock."""
    spool_pending(instance)
    remove_links(instance)
    if locate_spool(instance).exists() and not find_wal_volume(instance.data):
        _merge_spool(locate_spool(instance), locate_detached_spool(instance))


def remove_links(instance: Instance) -> None:
    """Make a stopped server's pg_wal complete without the spool. `spool_pending` must precede its next start."""
    wal, spool = instance.data / "pg_wal", locate_spool(instance)
    for name in list_status(spool, "ready"):
        if (wal / name).is_symlink() and (spool / name).exists():
            _replace_with_hard_link(wal / name, spool / name)
    if spool.exists():
        sync_directory(wal)


def replace_link_with_copy(instance: Instance, name: str) -> None:
    """Give a running server its own copy of a spooled segment. pgBackRest refuses to back up a pg_wal with links."""
    wal = instance.data / "pg_wal"
    with layout.lock_files(instance):
        if (wal / name).is_symlink():
            _copy_file(locate_spool(instance) / name, wal / name)
            (wal / _STATUS / f"{name}.done").touch(0o600)  # in case a checkpoint has just removed both
            sync_directory(wal)


def forget_pending(staged: Instance) -> None:
    """Mark the files that a rewind or restore has brought as archived, since that is their source's duty."""
    for status in list_status(staged.data / "pg_wal", "ready").values():
        status.replace(status.with_suffix(".done"))


def forget_old_segments(instance: Instance, current: str) -> None:
    """Keep a standby from archiving, after its promotion, segments without a status before `current` or off its timeline.

    A seed and a rewind leave some, and a standby preallocates some that it never fills. A primary archives every old
    segment without a status, and stops for good at one whose name is taken. `select_unconfirmed` finds the missing ones.
    """
    wal = instance.data / "pg_wal"
    known = {*list_status(wal, "ready"), *list_status(wal, "done")}
    for name in filter(SEGMENT.fullmatch, {path.name for path in wal.iterdir()} - known):
        if name[:8] != current[:8] or name < current:
            (wal / _STATUS / f"{name}.done").touch(0o600)


def attach_spool(instance: Instance) -> None:
    """Bring a detached spool into the live pg_wal."""
    with layout.lock_files(instance):
        if locate_detached_spool(instance).exists() and not instance.is_empty():
            _merge_spool(locate_detached_spool(instance), locate_spool(instance))


def unshare_segments(wal: Path) -> None:
    """Give each file in a stage's pg_wal an inode of its own, because pg_rewind overwrites files in place."""
    for path in sorted(wal.iterdir()):
        if _WAL_FILE.fullmatch(path.name) and path.stat().st_nlink > 1:
            _copy_file(path, path)


def copy_to_spool(instance: Instance, name: str) -> bool:
    """Copy a complete file from a running server's pg_wal, and return whether the spool has it now."""
    source, spool = instance.data / "pg_wal" / name, locate_spool(instance)
    if any((spool / _STATUS / f"{name}.{suffix}").exists() for suffix in ("ready", "held")):
        return True
    if not source.exists():
        return False
    _create_spool(spool)
    if not SEGMENT.match(name):  # a promotion appends a comment to its parent's history
        update_file(spool / name, cut_history_file(read_text(source), int(name[:8], 16)))
        return True
    with suppress(FileNotFoundError):
        _copy_file(source, spool / name)
    if not source.exists():  # recycled, and perhaps overwritten, during the copy
        (spool / name).unlink(missing_ok=True)
        return False
    sync_directory(spool)
    return True


def add_due_file(instance: Instance, name: str, text: str) -> None:
    """Have the agent archive a text file that is not in pg_wal."""
    _create_spool(locate_spool(instance))
    update_file(locate_spool(instance) / name, text)
    mark_due(instance, name)


def mark_due(instance: Instance, name: str) -> None:
    """Have the agent archive a file of the spool."""
    directory = locate_spool(instance) / _STATUS
    update_file(directory / f"{name}.ready", "")
    (directory / f"{name}.held").unlink(missing_ok=True)
    if (instance.data / "pg_wal" / name).exists():  # a primary would archive a file without a status again
        (instance.data / "pg_wal" / _STATUS / f"{name}.done").touch(0o600)


def mark_held(instance: Instance, name: str, timeline: str) -> None:
    """Record that the primary of a timeline has yet to archive a file of the spool."""
    update_file(locate_spool(instance) / _STATUS / f"{name}.held", timeline)


def release_file(instance: Instance, name: str) -> None:
    """Remove a file from the spool, and return it to the server if that still has a link to it."""
    wal, spool = instance.data / "pg_wal", locate_spool(instance)
    with layout.lock_files(instance), suppress(FileNotFoundError):
        if (wal / name).is_symlink():
            (spool / name).replace(wal / name)
            (wal / _STATUS / f"{name}.done").touch(0o600)  # in case a checkpoint has just removed both
            sync_directory(wal)
        (spool / name).unlink(missing_ok=True)
        for suffix in ("ready", "held"):
            (spool / _STATUS / f"{name}.{suffix}").unlink(missing_ok=True)


def _create_spool(spool: Path) -> None:
    for directory in (spool.parent, spool, spool / _STATUS):
        if not directory.exists():
            directory.mkdir(mode=0o700)
            sync_directory(directory.parent)


def _sync_spool(spool: Path) -> None:
    for directory in (spool, spool / _STATUS):
        sync_directory(directory)


def _merge_spool(source: Path, target: Path) -> None:
    """Move the files of one spool into another, which may be on another volume."""
    target.parent.parent.mkdir(mode=0o700, exist_ok=True)
    _create_spool(target)
    for status in (*list_status(source, "ready").values(), *list_status(source, "held").values()):
        for path in (source / status.stem, status) if (source / status.stem).exists() else ():
            new = target / path.relative_to(source)
            if path.stat().st_dev == target.stat().st_dev:
                _replace_with_hard_link(new, path)
            else:
                _copy_file(path, new)
    _sync_spool(target)
    shutil.rmtree(source)


def _is_hard_link(path: Path, other: Path) -> bool:
    return not path.is_symlink() and path.exists() and other.exists() and path.samefile(other)


def _replace_with_hard_link(path: Path, original: Path) -> None:
    if not _is_hard_link(path, original):
        (link := path.with_name(".link")).unlink(missing_ok=True)
        link.hardlink_to(original)
        link.replace(path)


def _copy_file(source: Path, target: Path) -> None:
    temporary = target.with_name(".copy")
    try:
        shutil.copy2(source, temporary)
        with open_descriptor(temporary, os.O_RDONLY) as descriptor:
            os.fsync(descriptor)
        temporary.replace(target)
    finally:
        temporary.unlink(missing_ok=True)
