"""The node's history: the last events in memory, and on disk so that it survives a restart of the daemon."""

import logging
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.decoding import UnreadableError, collapse_to_line, from_json
from standfast.linux.file_replacement import open_for_appending, replace_file
from standfast.linux.files import read_file_tail
from standfast.node.files.log_queue import FILE_QUEUE
from standfast.wire.control.protocol import HistoryLine

LINES_MAX = 2000  # events retained; all fit into one reply to a command
TEXT_CHARS_MAX = 1000  # per event; truncated text ends with "…"
FILE_BYTES_MAX = 1024 * 1024  # a larger file is rotated to history.log.1

LEVELS = {
    "fence.failed": logging.ERROR,
    "fence.would-fail": logging.ERROR,
    "dlm.failed": logging.ERROR,
    "iscsi.failed": logging.ERROR,
    "unfence.failed": logging.ERROR,
    "service.failed": logging.ERROR,
    "state.diverged": logging.ERROR,
    "epoch.not-kept": logging.ERROR,
    "storage.failed": logging.ERROR,
    "storage.blocked": logging.WARNING,
    "storage.degraded": logging.WARNING,
    "storage.unknown": logging.WARNING,
    "member.lost": logging.WARNING,
    "lock.lost": logging.WARNING,
    "lock.killed": logging.WARNING,
    "link.down": logging.WARNING,
    "member.away": logging.WARNING,
    "quorum.lost": logging.WARNING,
    "fence.victim": logging.WARNING,
    "fence.left-off": logging.WARNING,
    "service.recoverable": logging.WARNING,
    "endpoint.failed": logging.WARNING,
    "check.failed": logging.WARNING,
    "part.failed": logging.WARNING,
    "duplicate.stopped": logging.WARNING,
    "duplicate.suspected": logging.WARNING,
    "start.warning": logging.WARNING,
    "stop.warning": logging.WARNING,
    "clock.differs": logging.WARNING,
    "daemon.woke": logging.WARNING,
    "cluster.note": logging.WARNING,
    "config.not-written": logging.WARNING,
    "config.not-stored": logging.WARNING,
    "config.not-kept": logging.WARNING,
    "decisions.not-written": logging.WARNING,
    "config.drifted": logging.WARNING,
    "config.not-taken": logging.WARNING,
    "takeover.deferred": logging.WARNING,
    "rollout.stopped": logging.WARNING,
    "engine.notice": logging.WARNING,
    "fence.no-override-file": logging.WARNING,
}
"""Log levels of the events that need attention now (error) or soon (warning). All others are informational."""

logger = logging.getLogger(__name__)


class NodeHistory:
    """The recent events of this node, oldest first."""

    def __init__(self, path: Path) -> None:
        """Load the existing history, skipping unreadable lines. If `on_entry` is set, it is called for each new event."""
        self.on_entry: Callable[[str, str, str, int, str], None] | None = None
        self.listeners: list[Callable[[HistoryLine], None]] = []
        self._path = path
        self._lines: deque[HistoryLine] = deque(maxlen=LINES_MAX)
        self._is_failing = False
        self.count = 0  # events added since this daemon started
        for older in (path.with_name(f"{path.name}.1"), path):
            self._lines.extend(_read_history_lines(older))

    def add(self, event: str, subject: str, text: str, unsure_ms: int = 0, *, detail: str = "") -> None:
        """Record an event that happened now, or up to `unsure_ms` ago. `detail` is as in LedgerLine."""
        text = collapse_to_line(text, TEXT_CHARS_MAX)
        line = HistoryLine(at_ms=time.time_ns() // 1_000_000, event=event, subject=subject, text=text)
        self._lines.append(line)
        self.count += 1
        level = LEVELS.get(event, logging.INFO)
        logger.log(level, event, extra={"subject": subject, **({"text": text} if text else {})})
        FILE_QUEUE.submit(partial(self._store_line, line), len(text))
        for listener in self.listeners:
            listener(line)
        if self.on_entry is not None:
            self.on_entry(event, subject, text, unsure_ms, detail)

    def list_last(self, count: int) -> tuple[HistoryLine, ...]:
        """Return the last `count` events, oldest first."""
        return tuple(self._lines)[-count:] if count > 0 else ()

    def list_since(self, count: int) -> tuple[HistoryLine, ...]:
        """Return the events added since `self.count` had the value `count`."""
        return self.list_last(self.count - count)

    def _store_line(self, line: HistoryLine) -> None:
        try:
            self._write(json.encode(line) + b"\n")
        except OSError as failure:
            if not self._is_failing:
                fields = {"file": str(self._path), "reason": failure.strerror}
                logger.warning("history.not-written", extra=fields)
            self._is_failing = True
        else:
            self._is_failing = False

    def _write(self, data: bytes) -> None:
        with open_for_appending(self._path) as file:
            if file.tell() > FILE_BYTES_MAX:
                self._path.replace(self._path.with_name(f"{self._path.name}.1"))
                replace_file(self._path, data)
            else:
                file.write(data)


def _read_history_lines(path: Path) -> list[HistoryLine]:
    try:
        data = read_file_tail(path, 2 * FILE_BYTES_MAX)
    except OSError:
        return []
    lines: list[HistoryLine] = []
    for text in data.split(b"\n"):
        try:
            line = from_json(text, HistoryLine, bytes_max=2 * FILE_BYTES_MAX)
        except UnreadableError:
            continue  # a line truncated by a killed daemon or a full disk
        lines.append(
            replace(line, text=collapse_to_line(line.text, TEXT_CHARS_MAX))
        )  # older releases had no limit
    return lines
