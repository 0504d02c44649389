"""Readers of the copier of `directory` resources; part of `readers.py`."""

import asyncio
import time
from functools import partial
from pathlib import Path
from typing import get_args

from hypothesis import strategies as st
from msgspec import msgpack
from tests.fuzz.reader import Reader, made
from tests.fuzz.reading import from_file, plain

from standfast.decoding import UnreadableError
from standfast.linux.uncached_read import BYTES_MAX
from standfast.node.directories.channel import FRAME_BYTES_MAX, Message, read_message
from standfast.node.directories.local_copy import read_identity_file
from standfast.node.directories.rsync import LOG_BYTES_MAX, read_logged_times
from standfast.node.directories.versions import Identity
from standfast.wire.directories import (
    IDENTITY_FILE,
    LINE_BYTES_MAX,
    CopierAnswer,
    CopierCall,
    CopyStatus,
    Orders,
    decode_line,
)


def use_identity(file: Path) -> object:
    """Read an identity, send its numbers as the copier does, and show its time as the daemon does."""
    if (identity := read_identity_file(file.parent)) is None:
        return None
    return msgpack.encode(identity), time.localtime(identity.synced_s)


def read_frames(data: bytes) -> object:
    """Read the bytes as a frame's content, and then as a stream of their own."""

    async def read(stream: bytes) -> object:
        reader = asyncio.StreamReader()
        reader.feed_data(stream)
        reader.feed_eof()
        try:
            return await read_message(reader)
        except ConnectionError:
            return None

    return asyncio.run(read(len(data).to_bytes(4) + data)), asyncio.run(read(data))


DIRECTORY_READERS = (
    Reader(
        name="the identity of a directory's copy",
        writer="the copier, or the directory's owner",
        bytes_max=BYTES_MAX,
        sound=made(Identity),
        read=from_file(use_identity, IDENTITY_FILE),
        covers=("node/directories/local_copy.py:read_identity_file",),
        is_cut_before=True,
    ),
    Reader(
        name="a message between copiers",
        writer="a node with the cluster's key",
        bytes_max=FRAME_BYTES_MAX,
        sound=st.one_of(made(kind, msgpack.encode) for kind in get_args(Message)),
        read=plain(read_frames),
        covers=("node/directories/channel.py:read_message",),
        is_cut_before=True,
    ),
    Reader(
        name="the log of a copier's pass",
        writer="rsync",
        bytes_max=LOG_BYTES_MAX,
        depth="–",
        sound=st.just(b"2027/01/10 03:40:42 [7] >f+++++++++//2027/01/10-03:40:42_a/new\nline//\n"),
        read=from_file(read_logged_times),
        is_cut_before=True,
    ),
    *(
        Reader(
            name=name,
            writer=writer,
            bytes_max=LINE_BYTES_MAX,
            sound=made(kind),
            read=plain(partial(decode_line, kind=kind)),
            refuses=(UnreadableError,),
            covers=("wire/directories.py:decode_line",),
        )
        for name, writer, kind in (
            ("the copier's orders", "the daemon", Orders),
            ("the copier's status", "the copier", tuple[CopyStatus, ...]),
            ("a call to the copier", "root", CopierCall),
            ("the copier's answer", "the copier", CopierAnswer),
        )
    ),
)
