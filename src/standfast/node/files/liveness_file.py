"""Periodically writes a liveness timestamp to disk, from which the next daemon learns when the machine lost power.

Other nodes cannot supply that time if all machines failed at once, or if this one kept running after they lost contact.
"""

import asyncio
import logging
import os
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.explanation.local_ledger_lines import (
    HEARTBEAT_INTERVAL_MS,
    HEARTBEATS_LOST_MS,
    HeartbeatRecord,
)
from standfast.decoding import UnreadableError
from standfast.linux.file_replacement import open_descriptor
from standfast.linux.files import read_typed_json
from standfast.node.event_loop_yielding import compute_aligned_delay_s
from standfast.node.files.log_queue import FILE_QUEUE
from standfast.wire.ledger import HEARTBEAT_FILE

SYNC_EVERY = HEARTBEATS_LOST_MS // HEARTBEAT_INTERVAL_MS

logger = logging.getLogger(__name__)


def read_last_liveness_record(directory: Path) -> HeartbeatRecord | None:
    """Return the previous daemon's last liveness record, or None if it is missing or unreadable."""
    try:
        return read_typed_json(directory / HEARTBEAT_FILE, HeartbeatRecord)
    except OSError, UnreadableError:
        return None


class LivenessWriter:
    """Writes the liveness records of one daemon run."""

    def __init__(self, directory: Path, record: HeartbeatRecord) -> None:
        """`record` is the template record; each write adds the current time."""
        self._path = directory / HEARTBEAT_FILE
        self._record = record
        self._has_ended = False

    async def run(self, on_tick: Callable[[], None] = lambda: None) -> None:
        """Write a liveness record and call `on_tick` periodically, until `record_shutdown` is called."""
        number = 0
        await asyncio.to_thread(FILE_QUEUE.flush)  # the event log creates the directory
        while not self._has_ended:
            await asyncio.to_thread(self._write, is_synced=number % SYNC_EVERY == 0)
            number += 1
            on_tick()
            await asyncio.sleep(compute_aligned_delay_s(HEARTBEAT_INTERVAL_MS / 1000))

    def record_shutdown(self) -> None:
        """Record a clean shutdown, after which the timestamp says nothing about the machine's power."""
        self._has_ended = True
        FILE_QUEUE.submit(partial(self._write, is_synced=False))

    def _write(self, *, is_synced: bool) -> None:
        """Overwrite the liveness record. A failure only makes the event log less precise."""
        now_ms = time.time_ns() // 1_000_000
        data = json.encode(replace(self._record, at_ms=now_ms, ended=self._has_ended))
        try:
            with open_descriptor(self._path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o644) as descriptor:
                os.pwrite(descriptor, data, 0)
                os.ftruncate(descriptor, len(data))
                if is_synced:
                    os.fdatasync(descriptor)
        except OSError as failure:
            fields = {"file": str(self._path), "reason": failure.strerror}
            logger.debug("sign.not-written", extra=fields)
