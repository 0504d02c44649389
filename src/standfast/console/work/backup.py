"""Backs up the console's data directory while it runs, and restores it. A backup is a ZIP archive."""

import lzma
import os
import shutil
import sqlite3
import tempfile
import zipfile
import zlib
from contextlib import closing
from pathlib import Path
from time import gmtime, strftime

from standfast.console.accounts.account import OneTimeLogin, PendingLogin, Session
from standfast.console.certificate import check_key_pair
from standfast.console.data_directory import DataDirectory
from standfast.console.store.audit import AuditLog
from standfast.console.store.database import Database
from standfast.console.store.records import Records
from standfast.console.work.job import LegacyJob, MembershipJob
from standfast.errors import StandfastError

DATABASE_BYTES_MAX = 8 * 1024**3
FILE_BYTES_MAX = 1024**2  # of every other member

# Restoring these would revive ended sessions, or resume the removal of a node long afterwards.
_NOT_RESTORED = (Session, OneTimeLogin, PendingLogin, LegacyJob, MembershipJob)


def create_backup(directory: DataDirectory, target: Path, now_ms: int) -> None:
    """Write a consistent backup to a new file that only its owner can read; raises StandfastError."""
    directory.read_address()
    if os.path.lexists(target):
        raise StandfastError(f"{target}: already exists; choose another name", code="console-backup")
    try:
        with tempfile.TemporaryDirectory(dir=target.parent, prefix=".standfast-") as temporary:
            snapshot, archive_path = DataDirectory(Path(temporary)), Path(temporary, "backup")
            with closing(Database(directory.database)) as database:
                database.execute("VACUUM INTO ?", (str(snapshot.database),))
                with zipfile.ZipFile(
                    archive_path, "w", zipfile.ZIP_DEFLATED, strict_timestamps=False
                ) as archive:
                    for path in (snapshot.database, directory.client_certificate, directory.address):
                        archive.write(path, path.name)
                    if directory.server_certificate.exists():
                        archive.write(directory.server_certificate, directory.server_certificate.name)
                archive_path.chmod(0o600)
                _sync(archive_path)
                AuditLog(database).note_host_command(f"back up the console to {target.absolute()}", now_ms)
            archive_path.rename(target)
            _sync(target.parent)
    except (OSError, sqlite3.Error) as failure:
        raise StandfastError(
            f"{target}: cannot write the backup ({getattr(failure, 'strerror', None) or failure})",
            code="console-backup",
        ) from failure


def restore_backup(directory: DataDirectory, source: Path, now_ms: int) -> Path | None:
    """Replace a stopped console's data; return the directory that keeps the previous data, if there was any.

    Raises StandfastError. Nothing is replaced until the whole backup has been checked.
    """
    lock = directory.create_and_lock()
    try:
        with tempfile.TemporaryDirectory(dir=directory.path, prefix=".restore-") as temporary:
            staged = DataDirectory(Path(temporary))
            _extract_backup(source, staged, now_ms)
            owner = directory.path.stat()
            for path in (*staged.path.iterdir(), directory.lock):
                path.chmod(0o600)
                if os.geteuid() == 0:  # the service runs as another user
                    os.chown(path, owner.st_uid, owner.st_gid)
                _sync(path)
            previous = _move_data_aside(directory, now_ms)
            for path in list(staged.path.iterdir()):
                path.rename(directory.path / path.name)
            _sync(directory.path)
            return previous
    except OSError as failure:
        raise StandfastError(
            f"{directory.path}: cannot restore the backup ({failure.strerror or failure})",
            code="console-restore",
        ) from failure
    finally:
        os.close(lock)


def _extract_backup(source: Path, staged: DataDirectory, now_ms: int) -> None:
    """Extract and check the known files of a backup; other members are ignored. Raises StandfastError."""
    try:
        with zipfile.ZipFile(source) as archive:
            for path in (
                staged.database,
                staged.client_certificate,
                staged.address,
                staged.server_certificate,
            ):
                if path == staged.server_certificate and path.name not in archive.namelist():
                    continue
                limit = DATABASE_BYTES_MAX if path == staged.database else FILE_BYTES_MAX
                if archive.getinfo(path.name).file_size > limit:  # zipfile extracts no more than this size
                    raise StandfastError(f"{path.name} exceeds {limit >> 20} MiB", code="console-restore")
                with archive.open(path.name) as member, path.open("wb") as file:
                    shutil.copyfileobj(member, file)
        check_key_pair(staged.client_certificate, staged.client_certificate)
        staged.read_address()
        with closing(Database(staged.database)) as database:
            if database.rows("PRAGMA quick_check(1)") != [("ok",)]:
                raise sqlite3.DatabaseError
            for kind in _NOT_RESTORED:
                Records(database, kind).clear()
            AuditLog(database).note_host_command(f"restore the console from {source.absolute()}", now_ms)
    except (
        zipfile.BadZipFile,
        zlib.error,
        lzma.LZMAError,
        EOFError,
        KeyError,
        RuntimeError,
        ValueError,
        sqlite3.Error,
    ) as failure:
        raise StandfastError(
            f"{source}: damaged, or not a console backup; nothing was changed", code="console-restore"
        ) from failure
    except (OSError, StandfastError) as failure:
        reason = getattr(failure, "strerror", None) or str(failure).removeprefix(f"{staged.path}/")
        raise StandfastError(
            f"{source}: cannot use the backup ({reason}); nothing was changed", code="console-restore"
        ) from failure


def _move_data_aside(directory: DataDirectory, now_ms: int) -> Path | None:
    """Move the current files, including SQLite's write-ahead log, into a new subdirectory."""
    files = (directory.client_certificate, directory.server_certificate, directory.address)
    found = [*directory.path.glob(f"{directory.database.name}*"), *(path for path in files if path.exists())]
    if not found:
        return None
    prefix = strftime("before-restore-%Y%m%d-", gmtime(now_ms // 1000))
    previous = directory.path / Path(tempfile.mkdtemp(dir=directory.path, prefix=prefix)).name
    for path in found:
        path.rename(previous / path.name)
    _sync(previous)
    return previous


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
