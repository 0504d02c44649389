"""The consoles that this node trusts: one file each, named after the fingerprint of the console's
certificate.

`standfast node pair --remove` deletes a file, which also revokes that console's open connections.
"""

import os
import time
from contextlib import suppress
from pathlib import Path

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.decoding import UnreadableError, collapse_to_line
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_typed_json

CONSOLES_MAX = 64
NAME_CHARS_MAX = 64
_ENDING = ".json"
BYTES_MAX = 4096


class Console(Struct, frozen=True, kw_only=True):
    """A console that is paired with this node."""

    name: str  # display name
    address: str  # from which it was paired
    paired_ms: int  # Unix time
    fingerprint: str = ""
    used_ms: int = 0  # Unix time of its last connection


class TrustedConsoles:
    """The directory of paired consoles."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def trusts(self, fingerprint: str) -> bool:
        """Whether the console with this certificate is paired."""
        return bool(fingerprint) and self._get_pairing_path(fingerprint).exists()

    def record_use(self, fingerprint: str) -> None:
        """Record that the console has just connected."""
        with suppress(OSError):
            os.utime(self._get_pairing_path(fingerprint))

    def add(self, fingerprint: str, name: str, address: str) -> None:
        """Trust a console. Raises OSError."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        shown = collapse_to_line(name, NAME_CHARS_MAX) or "console"
        console = Console(name=shown, address=address, paired_ms=time.time_ns() // 1_000_000)
        replace_file_durably(self._get_pairing_path(fingerprint), json.encode(console))

    def remove(self, fingerprint: str) -> None:
        """Revoke a console's pairing. Raises OSError."""
        self._get_pairing_path(fingerprint).unlink(missing_ok=True)

    def all(self) -> tuple[Console, ...]:
        """Return the paired consoles, sorted by name. Raises OSError."""
        found = (self._read(path) for path in self._list_pairing_files())
        return tuple(sorted((c for c in found if c), key=lambda c: (c.name, c.fingerprint)))

    @property
    def is_full(self) -> bool:
        """Whether the maximum number of consoles is paired."""
        return len(self._list_pairing_files()) >= CONSOLES_MAX

    def _list_pairing_files(self) -> list[Path]:
        return list(self._directory.glob(f"*{_ENDING}"))

    def _get_pairing_path(self, fingerprint: str) -> Path:
        return self._directory / f"{fingerprint}{_ENDING}"

    def _read(self, path: Path) -> Console | None:
        fingerprint = path.name.removesuffix(_ENDING)
        try:
            used_ms = path.stat().st_mtime_ns // 1_000_000
        except FileNotFoundError:
            return None
        try:
            found = read_typed_json(path, Console, BYTES_MAX)
        except FileNotFoundError, UnreadableError:  # trust depends only on the file name
            found = Console(name=fingerprint[:12], address="", paired_ms=0)
        return replace(found, fingerprint=fingerprint, used_ms=used_ms)
