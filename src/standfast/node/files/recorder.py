"""Records the input events of this node's daemon on disk, for `standfast replay`.

A separate thread writes the recording, so a slow disk never blocks the daemon. It contains the passwords of
cluster.conf, so only root may read it.
"""

import logging
import os
import time
import zlib
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Event as Signal
from threading import Thread

from msgspec import Struct

from standfast.cluster import recording
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect
from standfast.cluster.participant_events import Event
from standfast.cluster.recording import Line, RecordedEvent, RecordedSnapshot
from standfast.linux.file_replacement import remove_file

RECORD_BYTES_MAX = 20 * 1024 * 1024  # total compressed size of all segments
SEGMENT_BYTES_MAX = 2 * 1024 * 1024  # each begins with a full snapshot, so old ones can be removed
SEGMENT_SUFFIX = ".jsonl.gz"
BATCH_S = 0.1  # write batching interval; a killed daemon loses this much
WAITING_MAX = 4096  # events queued for a slow disk; further events are dropped
FINGERPRINT_PAUSES = 100  # interval as a multiple of the computation time (milliseconds in large clusters)
COMPRESSION = 6  # zlib's level
RETRY_S = 60.0  # pause after a failure
CLOSE_S_MAX = 2.0  # longest wait for the disk at shutdown

_FAILURES = (OSError, MemoryError, ValueError)  # ValueError: text that is not valid Unicode

logger = logging.getLogger(__name__)


class ProcessedEvent(Struct, frozen=True):
    """One processed event with its timestamps, and the node's state before and after it."""

    before: Participant
    after: Participant
    event: Event
    local_ms: int
    wall_ms: int


Record = Callable[[ProcessedEvent, tuple[Effect, ...] | None], None]


class Recorder:
    """Queues the daemon's input events for a thread that writes them to disk."""

    def __init__(self, directory: Path, release: str) -> None:
        """`release` is the running Standfast release, which is stored in each segment."""
        self._segments = _SegmentWriter(directory, release)
        self._waiting: deque[ProcessedEvent] = deque()
        self._has_work = Signal()
        self._flush_requested = Signal()  # ends the batching delay
        self._is_closed = False
        self._thread = Thread(target=self._run, name="record", daemon=True)

    def start(self) -> None:
        """Start the writer thread."""
        try:
            self._thread.start()
        except RuntimeError as failure:  # no thread is available
            self._is_closed = True
            logger.warning("record.not-written", extra={"reason": str(failure)})

    def record_event(self, processed: ProcessedEvent, effects: tuple[Effect, ...] | None) -> None:
        """Queue an event without blocking. `effects` are its results, or None if handling it hit a bug."""
        if self._is_closed or (
            effects is not None and recording.is_noop_step(processed.before, processed.after, effects)
        ):
            return
        if len(self._waiting) >= WAITING_MAX:
            return  # the gap makes the next recorded event begin a new segment
        self._waiting.append(processed)
        if len(self._waiting) > WAITING_MAX // 2:
            self._flush_requested.set()
        if not self._has_work.is_set():
            self._has_work.set()

    def close(self) -> None:
        """Write the remaining events and stop the thread, waiting at most CLOSE_S_MAX for the disk."""
        self._is_closed = True
        self._flush_requested.set()
        self._has_work.set()
        if self._thread.is_alive():
            self._thread.join(CLOSE_S_MAX)

    def _run(self) -> None:
        is_last = False
        while not is_last:
            self._has_work.wait()
            self._flush_requested.wait(BATCH_S)
            self._has_work.clear()
            is_last = self._is_closed
            if not is_last:
                self._flush_requested.clear()
            self._write()
        self._segments.close()

    def _write(self) -> None:
        while self._waiting:
            self._segments.add(self._waiting.popleft())
        self._segments.flush()


class _SegmentWriter:
    """Writes the segment files of a recording from one thread. After a failure, events are dropped until the retry."""

    def __init__(self, directory: Path, release: str) -> None:
        self._directory = directory
        self._release = release
        self._segment: _Segment | None = None
        self._node: Participant | None = None  # the state after the last written event
        self._is_failing = False
        self._retry_at_s = 0.0
        self._fingerprint_s = 0.0  # earliest time for the next fingerprint

    def add(self, processed: ProcessedEvent) -> None:
        """Write one event. Start a new segment if the event does not continue from the last written state."""
        if self._is_failing and time.monotonic() < self._retry_at_s:
            return
        try:
            segment = self._select_segment(processed)
            event = recording.strip_bulk_payload(processed.event)
            segment.write(RecordedEvent(event=event, local_ms=processed.local_ms, wall_ms=processed.wall_ms))
        except _FAILURES as failure:
            self._handle_write_failure(failure)
        else:
            self._node = processed.after

    def flush(self) -> None:
        """Flush the segment to the operating system, periodically adding a fingerprint of the resulting state."""
        if self._segment is None or self._node is None:
            return
        began_s = time.monotonic()
        try:
            if began_s >= self._fingerprint_s:
                self._segment.write(recording.create_recorded_digest(self._node))
                self._fingerprint_s = began_s + FINGERPRINT_PAUSES * (time.monotonic() - began_s)
            self._segment.flush()
        except _FAILURES as failure:
            self._handle_write_failure(failure)
        else:
            if self._is_failing:
                logger.info("record.written-again", extra={"folder": str(self._directory)})
            self._is_failing = False

    def close(self) -> None:
        """Close the current segment, if there is one."""
        segment, self._segment = self._segment, None
        if segment is not None:
            try:
                segment.close()
            except _FAILURES as failure:
                self._handle_write_failure(failure)

    def _select_segment(self, processed: ProcessedEvent) -> _Segment:
        if self._segment is not None and self._node is not None:
            if not self._segment.is_full and recording.is_noop_step(self._node, processed.before, ()):
                return self._segment
            self.close()
        self._directory.mkdir(mode=0o700, exist_ok=True)
        self._segment = _Segment(self._directory / f"{_prune_segments(self._directory):08d}{SEGMENT_SUFFIX}")
        self._segment.write_snapshot(
            recording.create_recorded_snapshot(processed.before, self._release, processed.wall_ms)
        )
        return self._segment

    def _handle_write_failure(self, failure: Exception) -> None:
        if not self._is_failing:
            reason = getattr(failure, "strerror", None) or str(failure) or type(failure).__name__
            text = f"{reason}; the daemon continues without recording and will retry"
            logger.warning("record.not-written", extra={"folder": str(self._directory), "reason": text})
        self._is_failing = True
        self._retry_at_s = time.monotonic() + RETRY_S
        segment, self._segment = self._segment, None
        if segment is not None:
            segment.abandon()


class _Segment:
    """One segment file, compressed as a stream. Flushed data remains readable even if the daemon crashes."""

    def __init__(self, path: Path) -> None:
        """Create the segment file. Raises OSError."""
        self._path = path
        self._is_replayable = False
        self._descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        self._compressor = zlib.compressobj(COMPRESSION, zlib.DEFLATED, zlib.MAX_WBITS | 16)
        self._length = 0
        self._length_max = SEGMENT_BYTES_MAX

    @property
    def is_full(self) -> bool:
        """Whether the segment has reached its size limit."""
        return self._length >= self._length_max

    def write_snapshot(self, line: RecordedSnapshot) -> None:
        """Write the initial snapshot. It can be large, so it does not count towards the size limit. Raises OSError."""
        self.write(line)
        self._length_max += self._length

    def write(self, line: Line) -> None:
        """Add a line. Raises OSError."""
        self._write_bytes(self._compressor.compress(recording.encode(line) + b"\n"))

    def flush(self) -> None:
        """Let readers see all that was written. Raises OSError."""
        self._write_bytes(self._compressor.flush(zlib.Z_SYNC_FLUSH))
        self._is_replayable = True

    def close(self) -> None:
        """Finish the compressed stream and close the file. Raises OSError."""
        try:
            self._write_bytes(self._compressor.flush())
        finally:
            os.close(self._descriptor)

    def abandon(self) -> None:
        """Close the file after an error. If it was never flushed, it is useless and is removed to free its space."""
        with suppress(OSError):
            os.close(self._descriptor)
        if not self._is_replayable:
            remove_file(self._path)

    def _write_bytes(self, data: bytes) -> None:
        self._length += len(data)
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(self._descriptor, rest) :]


def list_segment_files(directory: Path) -> list[Path]:
    """Return the segment files of a recording, oldest first. Raises OSError."""
    return sorted(path for path in directory.iterdir() if path.name.endswith(SEGMENT_SUFFIX))


def _prune_segments(directory: Path) -> int:
    """Remove the oldest segments until a new one fits, and return the new segment's number. Raises OSError."""
    files = list_segment_files(directory)
    sizes = {path: path.stat().st_blocks * 512 for path in files}
    for path in files:
        if sum(sizes.values()) <= RECORD_BYTES_MAX - SEGMENT_BYTES_MAX:
            break
        remove_file(path)
        del sizes[path]
    numbers = [int(name) for path in files if (name := path.name.removesuffix(SEGMENT_SUFFIX)).isdecimal()]
    return max(numbers, default=0) + 1
