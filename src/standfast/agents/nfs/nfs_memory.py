"""What an NFS server has to keep wherever its service runs, so that clients take it for the same one: RFC 8881, 2.10.4.

From another one they do not claim their files and locks. It lies on the service's file system, beside what the server
itself remembers of its clients.
"""

import os
from pathlib import Path

from msgspec import Struct, json, structs

from standfast.agents.contract import Exit, OperationError
from standfast.agents.programs import REPORT_BYTES_MAX
from standfast.decoding import UnreadableError, from_json

NAME = "standfast.json"


class Memory(Struct, frozen=True, kw_only=True):
    """The server's name, drawn once, and the numbers by which nfs-ganesha knows exported folders and clients their files."""

    identity: str
    numbers: dict[str, int] = {}


def recall(folder: Path) -> Memory:
    """Return what a folder keeps; it begins with a new name. Raises OperationError where it cannot be written."""
    try:
        return from_json((folder / NAME).read_bytes(), Memory, bytes_max=REPORT_BYTES_MAX)
    except (FileNotFoundError, UnreadableError):
        memory = Memory(identity=os.urandom(16).hex())
        _keep(folder, memory)
        return memory


def number_of(folder: Path, path: str) -> int:
    """Return the number of an exported folder, the same for ever. Raises OperationError where it cannot be written."""
    memory = recall(folder)
    if path not in memory.numbers:
        number = max(memory.numbers.values(), default=0) + 1
        memory = structs.replace(memory, numbers={**memory.numbers, path: number})
        _keep(folder, memory)
    return memory.numbers[path]


def _keep(folder: Path, memory: Memory) -> None:
    """Replace what a folder keeps, down to the disk."""
    beside = folder / f"{NAME}.new"
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with beside.open("wb") as file:
            file.write(json.encode(memory))
            file.flush()
            os.fsync(file.fileno())
        beside.replace(folder / NAME)
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"{error.filename or beside}: {error.strerror}") from None
