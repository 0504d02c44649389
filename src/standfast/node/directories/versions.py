"""Decides which files a pass may destroy on a receiving node. All others are set aside.

Each period in which one copier sends is a *run*, with a random name. The sender numbers its batches of changes. A copy's
*history* has, for each run, the number up to which the copy has received or made every change.

Each node *notes* the version (size and time) of every file that it sends or receives, with a run and a number. The
sender uses the batch in which it has found the version. The receiver uses the first batch that the sender had not
finished when the pass ended, because rsync may read a file that has changed since the batch. It notes only what rsync
has logged, because a program on the standby can write to the copy during a pass.

Invariant: a pass destroys a version only if the present owner has had it, so that its application has replaced or
deleted it, or if the replacement has the same contents.

Why it holds: rsync moves whatever it replaces or deletes into a work directory. A file there is removed only if its
version is noted, and the sender's history covers that note. So a file is kept if it was never sent, if it was changed on
a standby or was there before, or if it reached this copy but not the one that took over. A lost note only keeps more.

A history must never claim more than its copy has. It is therefore stored in the directory itself, after the files have
been flushed. A former sender trusts its last run beyond that only in the same boot. A standby that has lost files by
other means begins with an empty history if it takes over.

Example: a notes x in batch 7 and y in batch 8, and loses power after b has received batch 7. b takes over, and its
application deletes x. When a returns, the pass removes both from it. x is covered and destroyed; y is set aside.
"""

import os
import sqlite3
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from stat import S_ISDIR

from msgspec import Struct
from msgspec.structs import replace

RUNS_MAX = 200  # in a history; a note from the older half is renewed by the next scan
DIRECTORY_VERSION = "directory"

History = Mapping[str, int]
"""The number for each run, oldest run first."""


class Identity(Struct, frozen=True, kw_only=True):
    """The contents of a copy's identity file. `run` is set if the node has sent since it last received, in `boot`."""

    cluster: str
    node: str
    path: str
    is_complete: bool = False
    history: dict[str, int] = {}
    run: str = ""
    boot: str = ""
    newest: tuple[int, int] = (0, 0)  # as in CopyStatus
    synced_s: int = 0  # the sender's Unix time up to which it has all changes, unless the sender had stopped


class Note(Struct, frozen=True):
    """A file's version, and the batch from which every copy has it or its successor."""

    version: str
    run: str
    number: int

    def is_covered_by(self, history: History) -> bool:
        """Return True if a copy with this history has had the version."""
        return history.get(self.run, -1) >= self.number


def begin_run(identity: Identity, run: str, boot: str) -> Identity:
    """Return the identity with which a node begins to send."""
    history = dict(identity.history)
    if identity.run in history and identity.boot == boot:
        history[identity.run] = sys.maxsize
    history = dict(list(history.items())[1 - RUNS_MAX :]) | {run: 0}
    return replace(identity, is_complete=True, history=history, run=run, boot=boot, synced_s=0)


def get_version(status: os.stat_result) -> str:
    """Return what identifies the contents of a file, and survives a rename."""
    return DIRECTORY_VERSION if S_ISDIR(status.st_mode) else f"{status.st_size} {status.st_mtime_ns}"


class VersionTable:
    """The notes of one copy, by relative path. Methods raise sqlite3.Error; one thread may call them at a time."""

    def __init__(self, file: Path) -> None:
        try:
            self._database = _open_database(file)
        except sqlite3.OperationalError:
            raise
        except sqlite3.DatabaseError:  # it is corrupt
            file.unlink()
            self._database = _open_database(file)

    def get_note(self, path: bytes) -> Note | None:
        """Return the note about a path, if there is one."""
        query = "SELECT version, run, number FROM notes WHERE path = ?"
        row = self._database.execute(query, (path,)).fetchone()
        return None if row is None else Note(*row)

    def put_note(self, path: bytes, inode: int, note: Note, recent: History) -> None:
        """Note a version, unless it has a note that the `recent` history covers."""
        last = self.get_note(path)
        if last is None or last.version != note.version or not last.is_covered_by(recent):
            row = (path, inode & sys.maxsize, note.version, note.run, note.number)
            self._database.execute("REPLACE INTO notes VALUES (?, ?, ?, ?, ?)", row)
        else:
            query = "UPDATE notes SET inode = ?1 WHERE path = ?2 AND inode != ?1"
            self._database.execute(query, (inode & sys.maxsize, path))

    def forget(self, path: bytes) -> None:
        """Remove the note about a path."""
        self._database.execute("DELETE FROM notes WHERE path = ?", (path,))

    def list_paths(self, directory: bytes = b"") -> Iterator[bytes]:
        """Yield the noted paths below a directory, or all."""
        if directory:  # "0" follows "/"
            query, limits = (
                "SELECT path FROM notes WHERE path > ? AND path < ?",
                (directory + b"/", directory + b"0"),
            )
            return (path for (path,) in self._database.execute(query, limits))
        return (path for (path,) in self._database.execute("SELECT path FROM notes"))

    def list_hard_links(self, inode: int) -> list[bytes]:
        """Return the paths that were noted with this inode."""
        query = "SELECT path FROM notes WHERE inode = ?"
        return [path for (path,) in self._database.execute(query, (inode & sys.maxsize,))]

    def count_notes(self) -> int:
        """Return the number of noted paths."""
        return int(self._database.execute("SELECT count(*) FROM notes").fetchone()[0])

    def commit(self) -> None:
        """Make the changes durable."""
        self._database.commit()


def select_recent_history(history: History, run: str) -> History:
    """Return the part of a history whose notes need no renewal, with all of the present run."""
    return dict(list(history.items())[-RUNS_MAX // 2 :]) | {run: sys.maxsize}


def _open_database(file: Path) -> sqlite3.Connection:
    database = sqlite3.connect(file, check_same_thread=False)
    database.executescript(
        "PRAGMA journal_mode = WAL; "
        "CREATE TABLE IF NOT EXISTS notes (path BLOB PRIMARY KEY, inode, version, run, number) WITHOUT ROWID; "
        "CREATE INDEX IF NOT EXISTS inodes ON notes (inode)"
    )
    return database
