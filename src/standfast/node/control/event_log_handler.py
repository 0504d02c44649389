"""Serves the event log to users who may not open its files."""

import asyncio
from pathlib import Path

from standfast.node.control.control_socket import ReplyCallback
from standfast.wire.control.event_log import EventLogLines, GetEventLog
from standfast.wire.control.protocol import Failure
from standfast.wire.ledger import LINE_BYTES_MAX, PART_BYTES_MAX, STATES_FILE, select_log_files

# Of one answer. Withholding its private fields occupies the event loop for some milliseconds.
CHUNK_BYTES_MAX = 2 * LINE_BYTES_MAX
PAUSE_S = 0.005  # between two answers, so that readers cannot keep the daemon busy


class EventLogHandler:
    """Answers GetEventLog, one call at a time, so that readers occupy a single thread even if the disk hangs."""

    def __init__(self, directory: Path, tasks: asyncio.TaskGroup) -> None:
        self._directory = directory
        self._tasks = tasks
        self._turn = asyncio.Lock()

    def handle_call(self, call: GetEventLog, reply: ReplyCallback) -> None:
        """Reply with the next lines of a file."""
        is_log_file = call.name == STATES_FILE or select_log_files((call.name,))
        if not is_log_file or not 0 <= call.offset <= 2 * PART_BYTES_MAX:
            reply(Failure(code="request-failed", text="the event log has no such file or offset"))
            return
        self._tasks.create_task(self._answer(call, reply))

    async def _answer(self, call: GetEventLog, reply: ReplyCallback) -> None:
        async with self._turn:
            try:
                reply(await asyncio.to_thread(_read_chunk, self._directory / call.name, call.offset))
            except OSError as error:
                reply(Failure(code="request-failed", text=error.strerror or str(error)))
            except RuntimeError:  # no thread can be started
                reply(Failure(code="daemon-busy", text="the daemon is short of resources"))
            await asyncio.sleep(PAUSE_S)


def _read_chunk(path: Path, offset: int) -> EventLogLines:
    with path.open("rb") as file:
        file.seek(offset)
        data = file.read(CHUNK_BYTES_MAX)
    if len(data) < CHUNK_BYTES_MAX:
        return EventLogLines(data.decode(errors="replace"))
    length = data.rfind(b"\n") + 1 or len(data)
    return EventLogLines(data[:length].decode(errors="replace"), offset + length)
