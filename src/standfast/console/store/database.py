"""The console's single database file. Its schema is versioned so that later releases can read it."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from standfast.console.http_errors import RequestError
from standfast.errors import StandfastError

SCHEMA_VERSION = 1
BUSY_S = 10.0  # how long a write waits for another process, such as `standfast console --login`

_STEPS = (  # migration N upgrades schema version N to N + 1
    """
    CREATE TABLE records (
      kind TEXT NOT NULL, key TEXT NOT NULL, record BLOB NOT NULL, PRIMARY KEY (kind, key)
    ) WITHOUT ROWID;
    CREATE TABLE audit (
      number INTEGER PRIMARY KEY, at_ms INTEGER NOT NULL, account TEXT NOT NULL, host TEXT NOT NULL, token TEXT NOT NULL,
      cluster TEXT NOT NULL, action TEXT NOT NULL, outcome TEXT NOT NULL
    );
    CREATE INDEX audit_of_cluster ON audit (cluster, number);
    CREATE TABLE output (
      task TEXT NOT NULL, place INTEGER NOT NULL, line BLOB NOT NULL, PRIMARY KEY (task, place)
    ) WITHOUT ROWID;
    """,
)


class StoreError(RequestError):
    """The database cannot be written, usually because the disk is full."""

    status = 507


class Database:
    """An open database. Its writes are on the disk when they return."""

    def __init__(self, path: Path) -> None:
        """Open the file, or make it; raises StandfastError where it is damaged, or of a later release."""
        self.path = path
        try:
            self._connection = sqlite3.connect(path, timeout=BUSY_S, isolation_level=None)
            self._connection.execute("PRAGMA journal_mode=WAL")
            self._connection.execute("PRAGMA secure_delete=ON")  # a password that is removed is gone
            self._migrate_schema()
        except sqlite3.Error as failure:
            raise StandfastError(
                f"{path}: cannot open the database ({failure}); restore a backup, or move the file away to "
                "start with an empty one",
                code="console-database",
            ) from failure

    def define_function(self, name: str, function: Callable[[str], str]) -> None:
        """Make a function of one text available to queries."""
        self._connection.create_function(name, 1, function, deterministic=True)

    def rows(self, query: str, values: tuple[object, ...] = ()) -> list[tuple[object, ...]]:
        """Return what a query finds."""
        return self._connection.execute(query, values).fetchall()

    def execute(self, statement: str, values: tuple[object, ...] = ()) -> int:
        """Carry out a statement; return how many rows it changed. Raises StoreError."""
        try:
            return self._connection.execute(statement, values).rowcount
        except sqlite3.OperationalError as failure:
            raise StoreError(
                f"cannot write to the database ({failure}); free some disk space", code="console-disk"
            ) from failure

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Run the enclosed statements in one transaction; raises StoreError."""
        self.execute("BEGIN IMMEDIATE")
        try:
            yield
            self.execute("COMMIT")
        except BaseException:
            if self._connection.in_transaction:  # SQLite may have ended it
                self._connection.execute("ROLLBACK")
            raise

    def close(self) -> None:
        """Close the database."""
        self._connection.close()

    def _migrate_schema(self) -> None:
        with self.transaction():
            (version,) = self._connection.execute("PRAGMA user_version").fetchone()
            if version > SCHEMA_VERSION:
                raise StandfastError(
                    f"{self.path}: written by a later release (schema version {version}); reinstall that "
                    "release",
                    code="console-database-later",
                )
            for step in _STEPS[version:]:
                for statement in step.split(";"):
                    self._connection.execute(statement)
            self._connection.execute(f"PRAGMA user_version={SCHEMA_VERSION:d}")
            # Earlier releases ignore this column, so it needs no new schema version.
            if all(column[1] != "task" for column in self.rows("PRAGMA table_info(audit)")):
                self._connection.execute("ALTER TABLE audit ADD COLUMN task TEXT NOT NULL DEFAULT ''")
                self._connection.execute("CREATE INDEX audit_of_task ON audit (task)")
