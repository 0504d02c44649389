"""Waiting in an event loop for what other processes do: the kernel tells, and nobody looks again and again.

Source: inotify(7), pidfd_open(2).
"""

import asyncio
import ctypes
import os
from collections.abc import Callable
from pathlib import Path

from standfast.linux.kernel_calls import open_pidfd
from standfast.node.directory_events import open_directory_events

_WRITTEN = 0x2 | 0x80  # IN_MODIFY, IN_MOVED_TO
_READ_BYTES = 65536


async def found_in[T](folder: Path, look: Callable[[], T]) -> T:
    """Return the first true value of `look`, which looks at the folder's files again whenever one was written."""
    notices = open_directory_events()
    try:
        assert ctypes.CDLL(None).inotify_add_watch(notices, os.fsencode(folder), _WRITTEN) >= 0
        while not (found := look()):
            await _readable(notices)
            os.read(notices, _READ_BYTES)
        return found
    finally:
        os.close(notices)


async def written(path: Path) -> str:
    """Wait until there is a whole line in a file, and return what is in it."""

    def look() -> str:
        text = path.read_text() if path.exists() else ""
        return text if text.endswith("\n") else ""

    return await found_in(path.parent, look)


async def end_of(pid: int) -> None:
    """Wait until a process has ended, whoever's child it is."""
    try:
        descriptor = open_pidfd(pid)
    except ProcessLookupError:
        return
    try:
        await _readable(descriptor)
    finally:
        os.close(descriptor)


async def _readable(descriptor: int) -> None:
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(descriptor, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(descriptor)
