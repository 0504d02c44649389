"""The persistent identity by which clients recognize an NFS server after a failover (RFC 8881, 2.10.4).

Clients do not reclaim files and locks from a different server. The identity is stored on the service's file system,
next to the server's own client records.
"""

import os
from pathlib import Path

from msgspec import Struct, json, structs

from standfast.agents.contract import Exit, OperationError
from standfast.agents.programs import REPORT_BYTES_MAX
from standfast.decoding import UnreadableError, from_json
from standfast.linux.file_replacement import replace_file_durably

NAME = "standfast.json"


class ServerIdentity(Struct, frozen=True, kw_only=True):
    """The server's name, generated once, and the export IDs that nfs-ganesha uses in file handles."""

    identity: str
    numbers: dict[str, int] = {}


def load_server_identity(directory: Path) -> ServerIdentity:
    """Load the identity from a directory, creating it if needed. Raises OperationError if it cannot be written."""
    try:
        return from_json((directory / NAME).read_bytes(), ServerIdentity, bytes_max=REPORT_BYTES_MAX)
    except FileNotFoundError, UnreadableError:
        memory = ServerIdentity(identity=os.urandom(16).hex())
        _save_identity(directory, memory)
        return memory


def assign_export_id(directory: Path, path: str) -> int:
    """Return the permanent export ID of a directory. Raises OperationError if it cannot be saved."""
    memory = load_server_identity(directory)
    if path not in memory.numbers:
        number = max(memory.numbers.values(), default=0) + 1
        memory = structs.replace(memory, numbers={**memory.numbers, path: number})
        _save_identity(directory, memory)
    return memory.numbers[path]


def _save_identity(directory: Path, memory: ServerIdentity) -> None:
    """Replace the identity stored in a directory and sync it to disk."""
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file_durably(directory / NAME, json.encode(memory), mode=0o666)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{error.filename or directory}: {error.strerror}") from None
