"""Takes consistent snapshots of the SQLite databases in a directory. Their journals are never copied.

Source: sqlite.org, "Database File Format", "File Locking And Concurrency", "Write-Ahead Logging", "Online Backup API".
"""

import fcntl
import os
import shutil
import sqlite3
import time
from contextlib import closing, suppress
from pathlib import Path
from stat import S_ISREG
from urllib.parse import quote

from standfast.node.directories.tracker import GONE, read_status
from standfast.node.directories.versions import get_version

JOURNALS = (b"-wal", b"-journal")
COMPANIONS = (*JOURNALS, b"-shm")
BUSY_S = 2.0

_HEADER = b"SQLite format 3\0"
_PAGE_BYTES_MIN = 512
_JOURNAL_HEADER_BYTES = 32  # they have a random value that each restart changes
_TIME_STEP_NS = 50_000_000  # a second write within this time may leave a file's times unchanged
_SHARED_LOCK = (510, 0x40000002)  # the length and start of the bytes on which readers hold a lock
_OPEN_FLAGS = os.O_RDONLY | os.O_NONBLOCK  # the file may have been replaced with a pipe


class DatabaseBusyError(Exception):
    """The application holds a lock that excludes readers, and keeps writing."""


def is_database(path: bytes, status: os.stat_result | None) -> bool:
    """Return True if a file has the size and header of a SQLite database. Raises OSError."""
    if (
        status is None
        or not S_ISREG(status.st_mode)
        or not status.st_size
        or status.st_size % _PAGE_BYTES_MIN
    ):
        return False
    try:
        with os.fdopen(os.open(path, _OPEN_FLAGS), "rb", buffering=0) as file:
            return file.read(len(_HEADER)) == _HEADER
    except OSError as error:
        if error.errno in GONE:
            return False
        raise


def get_database_version(path: bytes, status: os.stat_result) -> tuple[str, int]:
    """Return the version of a database with its write-ahead log, and the time in nanoseconds of its last write."""
    log = read_status(path + b"-wal")
    if log is None or not log.st_size:
        return get_version(status), status.st_mtime_ns
    return f"{get_version(status)} {get_version(log)}", max(status.st_mtime_ns, log.st_mtime_ns)


def write_snapshot(path: bytes, target: Path) -> None:
    """Write a database's last committed state, with its attributes. Raises OSError, DatabaseBusyError.

    A file without a journal is copied byte for byte, because it may be an upload. So is one that SQLite cannot read.
    """
    with os.fdopen(os.open(path, _OPEN_FLAGS), "rb") as source, target.open("wb") as copy:
        try:
            fcntl.lockf(source, fcntl.LOCK_SH | fcntl.LOCK_NB, *_SHARED_LOCK)
        except BlockingIOError, PermissionError:
            is_copied = False
        else:
            if is_copied := not _has_journal(path):
                shutil.copyfileobj(source, copy)
                is_copied = not _has_journal(path)
        status = os.fstat(source.fileno())
    if not is_copied and not _back_up(path, target):
        shutil.copyfile(path, target)
    os.chown(target, status.st_uid, status.st_gid)
    shutil.copystat(path, target)
    if not is_copied:
        os.utime(target)  # the time of the main file does not cover the log


def merge_journal(path: bytes) -> None:
    """Recover a database that no program has open, so that it needs no journal. A failure leaves the journal."""
    if any(read_status(path + suffix) for suffix in COMPANIONS):
        with suppress(sqlite3.Error), closing(_connect(path, "rw")) as database:
            database.execute("PRAGMA schema_version").fetchall()


def _has_journal(path: bytes) -> bool:
    return any(read_status(path + suffix) for suffix in JOURNALS)


def _back_up(path: bytes, target: Path) -> bool:
    """Return False if the file is corrupt. Only the journal of a crashed program needs a writable connection."""
    for mode in ("ro", "rw"):
        target.write_bytes(b"")
        try:
            with closing(_connect(path, mode)) as source, closing(sqlite3.connect(target)) as copy:
                source.execute("BEGIN")
                source.execute("PRAGMA schema_version").fetchall()  # the backup itself would wait for ever
                copy.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF")
                source.backup(copy)
        except sqlite3.Error as error:
            name = error.sqlite_errorname
            if name.startswith(("SQLITE_CORRUPT", "SQLITE_NOTADB")):
                return False
            if name.startswith("SQLITE_BUSY"):
                _recover_copy_of_files(path, target)
                break
            if mode == "rw":
                raise OSError(0, str(error), path) from error
        else:
            break
    return True


def _recover_copy_of_files(path: bytes, target: Path) -> None:
    """Copy a locked database as a crash would have left it, and recover the copy. Raises OSError, DatabaseBusyError.

    The files belong together if the main one was not written meanwhile, and no journal was restarted. Without a journal
    on the disk, half a transaction could not be undone.
    """
    copies = {path + suffix: Path(f"{target}{suffix.decode()}") for suffix in (b"", *JOURNALS)}

    def identify() -> tuple[int, list[bytes]]:
        heads = []
        for name in filter(read_status, copies):
            with os.fdopen(os.open(name, _OPEN_FLAGS), "rb") as file:
                heads.append(file.read(_JOURNAL_HEADER_BYTES))
        return os.lstat(path).st_ctime_ns, heads

    before = identify()
    if len(before[1]) < 2 or abs(time.time_ns() - before[0]) < _TIME_STEP_NS:
        raise DatabaseBusyError
    try:
        for name in filter(read_status, copies):
            shutil.copyfile(name, copies[name])
        if identify() != before:
            raise DatabaseBusyError
        with closing(sqlite3.connect(target)) as copy:
            copy.execute("PRAGMA schema_version").fetchall()
    finally:
        for suffix in COMPANIONS:
            Path(f"{target}{suffix.decode()}").unlink(missing_ok=True)


def _connect(path: bytes, mode: str) -> sqlite3.Connection:
    """SQLite resolves links by itself, which the confinement does not prevent, so the result is checked."""
    absolute = os.fsencode(Path.cwd()) + b"/" + path
    database = sqlite3.connect(
        f"file:{quote(absolute)}?mode={mode}", uri=True, timeout=BUSY_S, autocommit=True
    )
    database.text_factory = bytes
    if database.execute("PRAGMA database_list").fetchone()[2] != absolute:
        database.close()
        raise OSError(0, "it was replaced with a link", path)
    return database
