"""What the console keeps outlasts its end, and a full disk stops only what has to be written."""

import sqlite3
from contextlib import suppress
from pathlib import Path

import pytest

from standfast.console.accounts.sessions import Sessions
from standfast.console.store.audit import AuditLine, AuditLog
from standfast.console.store.database import SCHEMA_VERSION, Database, StoreError
from standfast.errors import StandfastError


def fill(database: Database) -> None:
    """Let the database grow no more, as on a full disk, and use up what it has."""
    database.execute("PRAGMA max_page_count=1")
    with suppress(StoreError):
        for number in range(100_000):
            database.execute("REPLACE INTO records VALUES ('x', ?, ?)", (str(number), b"x" * 500))


def test_signed_in_user_can_view_pages_while_the_disk_is_full(tmp_path: Path) -> None:
    database, now_ms = Database(tmp_path / "db"), [0]
    sessions = Sessions(database, lambda: now_ms[0])
    code, _ = sessions.create_session(
        sessions.redeem_login_code(sessions.issue_login_code()) or "", "10.1.4.9"
    )
    fill(database)
    now_ms[0] = 30 * 60_000
    found = sessions.find(code)
    assert found is not None
    assert found.account == "admin"
    with pytest.raises(StoreError, match="free some disk space"):
        database.execute("REPLACE INTO records VALUES ('x', 'y', ?)", (b"x" * 50_000,))


def test_audit_is_read_newest_first_and_by_cluster(tmp_path: Path) -> None:
    audit = AuditLog(Database(tmp_path / "db"))
    for number, cluster in enumerate(("a", "b", "a")):
        audit.note(
            AuditLine(at_ms=number, account="anna", host="h", cluster=cluster, action=f"deed {number}")
        )
    assert [line.action for line in audit.list_entries()] == ["deed 2", "deed 1", "deed 0"]
    assert [line.action for line in audit.list_entries("a", before=3)] == ["deed 0"]


def test_database_of_a_later_release_is_left_alone(tmp_path: Path) -> None:
    Database(tmp_path / "db").close()
    with sqlite3.connect(tmp_path / "db") as connection:
        connection.execute(f"PRAGMA user_version={SCHEMA_VERSION + 1}")
    with pytest.raises(StandfastError, match="written by a later release"):
        Database(tmp_path / "db")


def test_damaged_database_is_named(tmp_path: Path) -> None:
    (tmp_path / "db").write_bytes(b"no database" * 1000)
    with pytest.raises(StandfastError, match="db: cannot open the database"):
        Database(tmp_path / "db")
