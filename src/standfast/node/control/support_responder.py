"""Answers another node's `standfast report --bundle` request: a subprocess collects diagnostics, which are sent in chunks.

Each chunk is sent only after the previous one has been delivered, so that other log traffic is not delayed.
"""

import asyncio
from collections.abc import Callable, Sequence

from standfast.cluster.entry import Entry
from standfast.cluster.replication.query_entries import SupportPage, SupportRequested
from standfast.node.control.collector_process import run_collector
from standfast.wire.control.support import PART_BYTES_MAX, PROGRAM

PIECE_CHARS = 32 * 1024
GATHER_S_MAX = 15.0  # timeout for the collector process, which also limits its own run time
RETURN_S_MAX = 20.0  # timeout for the delivery of a chunk
WAITING_MAX = 4  # queued requests; further ones are ignored


class SupportResponder:
    """Answers other nodes' requests for diagnostics, one at a time."""

    def __init__(
        self,
        environment: Sequence[tuple[str, str]],
        *,
        send: Callable[[Entry], object],
        tasks: asyncio.TaskGroup,
    ) -> None:
        """`environment` is passed to the collector process."""
        self._environment = tuple(environment)
        self._send = send
        self._tasks = tasks
        self._lock = asyncio.Lock()
        self._waiting = 0
        self._delivered = asyncio.Event()

    def queue_request(self, asked: SupportRequested) -> None:
        """Queue another node's request, unless the queue is full."""
        if self._waiting < WAITING_MAX:
            self._waiting += 1
            self._tasks.create_task(self._send_diagnostics(asked))

    def confirm_delivery(self) -> None:
        """Allow the next chunk to be sent, because the previous one has been delivered."""
        self._delivered.set()

    async def _send_diagnostics(self, asked: SupportRequested) -> None:
        try:
            async with self._lock:
                words = (PROGRAM, str(asked.past_s), str(min(asked.bytes_max, PART_BYTES_MAX)))
                data, error = await run_collector(words, self._environment, GATHER_S_MAX)
                pieces = [data[at : at + PIECE_CHARS] for at in range(0, len(data), PIECE_CHARS)] or [""]
                for number, piece in enumerate(pieces, 1):
                    self._delivered.clear()
                    is_last = number == len(pieces)
                    self._send(SupportPage(id=asked.id, piece=piece, is_last=is_last, trouble=error))
                    async with asyncio.timeout(RETURN_S_MAX):
                        await self._delivered.wait()
        except TimeoutError:
            pass  # the log has stalled, and the requester has timed out too
        finally:
            self._waiting -= 1
