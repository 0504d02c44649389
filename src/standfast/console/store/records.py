"""A typed key-value store in the database, for records such as accounts, sessions and clusters."""

from collections.abc import Callable

from msgspec import Struct, json

from standfast.console.store.database import Database
from standfast.decoding import from_json

RECORD_BYTES_MAX = 64 * 1024 * 1024


def pin_released_name[R: Struct](name: str) -> Callable[[type[R]], type[R]]:
    """Pin a class's released name, which is its record kind in the database and its OpenAPI schema name."""

    def pin_name(kind: type[R]) -> type[R]:
        kind.__name__ = name
        return kind

    return pin_name


class Records[R: Struct]:
    """All records of one kind."""

    def __init__(self, database: Database, kind: type[R]) -> None:
        """Store records of the class `kind`. The class name identifies them in the database."""
        self._database = database
        self._kind = kind.__name__
        self._decoder = json.Decoder(kind)

    def get(self, key: str) -> R | None:
        """Return one record; None: there is none under this key."""
        rows = self._database.rows("SELECT record FROM records WHERE kind=? AND key=?", (self._kind, key))
        return self._decode(rows[0][0]) if rows else None

    def all(self) -> dict[str, R]:
        """Return every record by its key, in the keys' order."""
        rows = self._database.rows("SELECT key, record FROM records WHERE kind=? ORDER BY key", (self._kind,))
        return {str(key): self._decode(record) for key, record in rows}

    def put(self, key: str, record: R) -> None:
        """Write a record, in place of one that has this key."""
        self._database.execute(
            "REPLACE INTO records VALUES (?, ?, ?)", (self._kind, key, json.encode(record))
        )

    def remove(self, key: str) -> bool:
        """Remove a record; return whether there was one."""
        return self._database.execute("DELETE FROM records WHERE kind=? AND key=?", (self._kind, key)) > 0

    def clear(self) -> None:
        """Remove all records."""
        self._database.execute("DELETE FROM records WHERE kind=?", (self._kind,))

    def _decode(self, record: object) -> R:
        assert isinstance(record, bytes)
        return from_json(record, self._decoder, bytes_max=RECORD_BYTES_MAX)
