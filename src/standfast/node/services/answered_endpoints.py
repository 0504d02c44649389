"""Records which endpoints of this node's services have answered, so that the next daemon still recovers a silent one.

The file is in the run directory, so it lasts no longer than the services do.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from standfast.ids import ServiceName
from standfast.linux.file_replacement import replace_file
from standfast.linux.files import read_file
from standfast.resources.endpoint import Endpoint

FILE_NAME = "answered-endpoints"

_Key = tuple[ServiceName, Endpoint]


class AnsweredEndpoints:
    """The record of one node. A file that cannot be read or written only prevents a recovery."""

    def __init__(self, run_dir: Path) -> None:
        self._path = run_dir / FILE_NAME
        self._saved: set[_Key] = set()
        with suppress(OSError, ValueError, msgspec.DecodeError):
            self._saved = msgspec.json.decode(read_file(self._path), type=set[_Key])
        self._inherited, self._current = set(self._saved), set(self._saved)

    def take_inherited(self, service: ServiceName, endpoint: Endpoint) -> bool:
        """Return True, but only once, if the endpoint has answered the previous daemon."""
        is_inherited = (service, endpoint) in self._inherited
        self._inherited.discard((service, endpoint))
        return is_inherited

    def record(self, service: ServiceName, endpoint: Endpoint, *, has_answered: bool) -> None:
        """Note whether the endpoint has answered in this run of its service."""
        if has_answered:
            self._current.add((service, endpoint))
        else:
            self._current.discard((service, endpoint))

    def save(self, configured: Mapping[ServiceName, Collection[Endpoint]]) -> None:
        """Write the file if the record has changed, and omit the endpoints that no longer exist."""
        if self._current != self._saved:
            self._current = {key for key in self._current if key[1] in configured.get(key[0], ())}
            with suppress(OSError):
                replace_file(self._path, msgspec.json.encode(self._current))
                self._saved = set(self._current)
