"""Serves a disk file to one emulated machine over a path that can hang or fail.

Source: the NBD protocol (oldstyle negotiation, simple replies).
"""

import asyncio
import errno
import os
import struct
from contextlib import closing
from enum import StrEnum
from functools import partial
from pathlib import Path

from standfast.linux.file_replacement import replace_file

_GREETING = struct.Struct(">8sQQI124x")
_REQUEST = struct.Struct(">6xHQQI")
_REPLY = struct.Struct(">IIQ")
_GREETING_MAGIC, _REPLY_MAGIC = 0x420281861253, 0x67446698
_HAS_FLAGS = 1
_READ, _WRITE = 0, 1
_POLL_S = 0.05


class DiskState(StrEnum):
    """The state of the path from one machine to one disk."""

    HEALTHY = "healthy"
    HUNG = "hung"  # requests wait; they are discarded if the machine stops meanwhile
    FAILING = "failing"  # requests return an I/O error


def set_state(socket: Path, state: DiskState) -> None:
    """Set the state of the path that is served at `socket`. It persists when the machine restarts."""
    replace_file(Path(f"{socket}.state"), state.encode(), mode=0o644)


async def start(socket: Path, file: Path) -> asyncio.Server:
    """Start serving `file` at `socket`."""
    set_state(socket, DiskState.HEALTHY)
    return await asyncio.start_unix_server(partial(_serve, Path(f"{socket}.state"), file), socket)


async def _serve(
    state_file: Path, file: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    async def execute(command: int, cookie: int, offset: int, length: int, data: bytes) -> None:
        while (state := state_file.read_text()) == DiskState.HUNG:
            await asyncio.sleep(_POLL_S)
        if state == DiskState.FAILING:
            writer.write(_REPLY.pack(_REPLY_MAGIC, errno.EIO, cookie))
        elif command == _READ:
            writer.write(_REPLY.pack(_REPLY_MAGIC, 0, cookie) + os.pread(disk.fileno(), length, offset))
        else:
            os.pwrite(disk.fileno(), data, offset)
            writer.write(_REPLY.pack(_REPLY_MAGIC, 0, cookie))

    with file.open("r+b") as disk, closing(writer):
        writer.write(_GREETING.pack(b"NBDMAGIC", _GREETING_MAGIC, file.stat().st_size, _HAS_FLAGS))
        try:
            async with asyncio.TaskGroup() as requests:
                while True:
                    requests.create_task(execute(*await _read_request(reader)))
        except* EOFError, ConnectionError:
            pass  # the task group has cancelled the waiting requests


async def _read_request(reader: asyncio.StreamReader) -> tuple[int, int, int, int, bytes]:
    """Return a request's command, cookie, offset, length and data. Raises EOFError when the client disconnects."""
    command, cookie, offset, length = _REQUEST.unpack(await reader.readexactly(_REQUEST.size))
    if command not in (_READ, _WRITE):  # a disconnect request; the greeting offers nothing else
        raise EOFError
    return command, cookie, offset, length, await reader.readexactly(length if command == _WRITE else 0)
