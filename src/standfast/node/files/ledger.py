"""Stores the event log as JSON lines, readable without the daemon. It holds about a year of a typical cluster."""

import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby
from pathlib import Path

from msgspec import json

from standfast.ledger.last_states import find_last_states
from standfast.ledger.migration import read_events
from standfast.ledger.repeated_failures import fold_repeated_failures
from standfast.linux.file_replacement import open_for_appending, remove_file, replace_file
from standfast.linux.files import read_file
from standfast.node.files.log_queue import FILE_QUEUE
from standfast.wire.ledger import (
    DAY_MS,
    GAP_FILE,
    PART_BYTES_MAX,
    STATES_FILE,
    Gap,
    LedgerLine,
    encode_line,
    make_log_file_name,
    merge_log_lines,
    parse_gap_file,
    read_lines,
    select_log_files,
)

LEDGER_BYTES_MAX = 50 * 1024 * 1024  # total size limit; crash loops are folded, then the oldest files removed
# Of the directory. The events are private, and other users read them through the daemon.
_MODE = 0o755

logger = logging.getLogger(__name__)


class EventLogFiles:
    """Reads and writes the event log files of one node."""

    def __init__(self, directory: Path) -> None:
        """If `on_add` is set, it receives the lines of each `add`."""
        self.on_add: Callable[[Sequence[LedgerLine]], None] | None = None
        self._directory = directory
        self._is_failing = False
        self._is_torn = True  # a crash or a full disk may have left half a line
        self._open: dict[int, int] = {}  # the number of the current file for each day
        self._folded: dict[tuple[int, int], int] = {}  # the size of each file after it was folded
        self._is_pruning = False  # the next write continues the pruning

    def add(self, lines: Sequence[LedgerLine]) -> None:
        """Append lines to the event log. If writing fails, the lines are lost and one warning is logged."""
        if self.on_add is not None:
            self.on_add(lines)
        for day, group in groupby(lines, key=lambda line: line.at_ms // DAY_MS):
            data = b"".join(map(encode_line, group))
            FILE_QUEUE.submit(partial(self._append, day, data), len(data))

    def _append(self, day: int, data: bytes) -> None:
        try:
            self._write(day, data)
        except OSError as failure:
            if not self._is_failing:
                fields = {"folder": str(self._directory), "reason": failure.strerror}
                logger.warning("ledger.not-written", extra=fields)
            self._is_failing = self._is_torn = True
        else:
            self._is_failing = False

    def remove(self, lines: Collection[LedgerLine]) -> None:
        """Remove lines that this daemon has added, from the files that can be rewritten."""
        FILE_QUEUE.submit(partial(self._remove_lines, lines))

    def _remove_lines(self, lines: Collection[LedgerLine]) -> None:
        days, texts = {line.at_ms // DAY_MS for line in lines}, set(map(encode_line, lines))
        for day, number in select_log_files(self._list_file_names()):
            if day in days:
                path = self._directory / make_log_file_name(day, number)
                with suppress(OSError):
                    found = read_file(path).splitlines(keepends=True)
                    if texts.issuperset(found):
                        remove_file(path)
                    elif not texts.isdisjoint(found):
                        replace_file(path, b"".join(text for text in found if text not in texts), sync=True)

    def read(self, since_ms: int, until_ms: int) -> list[LedgerLine]:
        """Return the lines from `since_ms` to `until_ms` as they are stored, oldest first."""
        found: list[LedgerLine] = []
        for day, number in select_log_files(self._list_file_names(), since_ms, until_ms):
            try:
                found.extend(read_lines(read_file(self._directory / make_log_file_name(day, number))))
            except OSError:
                continue  # skip a file that was just removed or is damaged
        return merge_log_lines(line for line in found if since_ms <= line.at_ms <= until_ms)

    def read_newest(self, since_ms: int, until_ms: int, bytes_max: int) -> tuple[list[LedgerLine], bool]:
        """Return the newest lines of the period that fit into `bytes_max`, oldest first, and whether older ones remain."""
        FILE_QUEUE.flush()
        found: list[LedgerLine] = []
        remaining_bytes = bytes_max
        days = sorted(
            {day for day, _ in select_log_files(self._list_file_names(), since_ms, until_ms)}, reverse=True
        )
        for day in days:
            end_ms = min(until_ms, (day + 1) * DAY_MS - 1)
            for line in reversed(self.read(max(since_ms, day * DAY_MS), end_ms)):
                remaining_bytes -= len(encode_line(line))
                if (
                    remaining_bytes < 0 and found and line.at_ms < found[-1].at_ms
                ):  # keep lines with the same timestamp together
                    return found[::-1], True
                found.append(line)
        return found[::-1], False

    def find_last_cluster_event_ms(self, until_ms: int = 2**62) -> int:
        """Return the time of the last cluster-wide line up to `until_ms`, or 0 if there is none."""
        for day in sorted({day for day, _ in select_log_files(self._list_file_names())}, reverse=True):
            lines = self.read(day * DAY_MS, (day + 1) * DAY_MS - 1)
            shared = [line.at_ms for line in lines if not line.told_by and line.at_ms <= until_ms]
            if shared:
                return shared[-1]
        return 0

    @property
    def gap(self) -> Gap | None:
        """The period that is missing from this node's event log, or None if the log is complete."""
        try:
            return parse_gap_file(read_file(self._directory / GAP_FILE))
        except OSError:
            return None

    def set_missing_period(self, gap: Gap | None) -> None:
        """Store or clear the missing period, in a file that is also readable without the daemon."""
        FILE_QUEUE.submit(partial(self._write_gap, gap))

    def _write_gap(self, gap: Gap | None) -> None:
        path = self._directory / GAP_FILE
        if gap is None:
            remove_file(path)
            return
        try:
            self._directory.mkdir(mode=_MODE, exist_ok=True)
            replace_file(path, json.encode(gap), mode=0o644)
        except OSError as failure:
            logger.warning("ledger.not-written", extra={"file": str(path), "reason": failure.strerror})

    def _write(self, day: int, data: bytes) -> None:
        number = self._open.get(day)
        self._directory.mkdir(mode=_MODE, exist_ok=True)  # the directory may have been removed
        if number is None:
            number = max((n for d, n in select_log_files(self._list_file_names()) if d == day), default=1)
            self._prune_old_files()
        path = self._directory / make_log_file_name(day, number)
        with open_for_appending(path) as file:
            offset = file.tell()
            file.write(b"\n" + data if offset and self._is_torn else data)
        self._is_torn = False
        self._open[day] = number
        if offset + len(data) > PART_BYTES_MAX:
            self._open[day] = number + 1
            self._is_pruning = True
        if self._is_pruning:
            self._prune_old_files()

    def _prune_old_files(self) -> None:
        """Fold crash loops, and then remove the oldest files, until a new file fits within LEDGER_BYTES_MAX.

        One call folds about PART_BYTES_MAX, because it delays other writes.
        """
        self._is_pruning = False
        sizes = [
            (part, (self._directory / make_log_file_name(*part)).stat().st_size)
            for part in select_log_files(self._list_file_names())
        ]
        total = sum(size for _, size in sizes)
        read_bytes = 0
        for part, size in sizes:
            if total + PART_BYTES_MAX <= LEDGER_BYTES_MAX:
                return
            if self._folded.get(part) != size:
                if read_bytes >= PART_BYTES_MAX:
                    self._is_pruning = True
                    return
                self._folded[part] = size - self._fold_file(self._directory / make_log_file_name(*part))
                total -= size - self._folded[part]
                read_bytes += size
        for part, _ in sizes:
            if total + PART_BYTES_MAX <= LEDGER_BYTES_MAX:
                return
            self._save_states_before_pruning(*part)
            path = self._directory / make_log_file_name(*part)
            total -= path.stat().st_size
            remove_file(path)
            del self._folded[part]

    def _fold_file(self, path: Path) -> int:
        """Fold the crash loops in a file, and return the number of bytes saved."""
        with suppress(OSError):  # on a full disk, old files are removed instead
            data = read_file(path)
            if (folded := fold_repeated_failures(data)) != data:
                replace_file(path, folded, sync=True)
                return len(data) - len(folded)
        return 0

    def _save_states_before_pruning(self, day: int, number: int) -> None:
        """Save the final states of a file before its removal.

        A service that has run ever since appears in no later file.
        """
        path = self._directory / STATES_FILE
        with suppress(OSError):  # on a full disk, the old file must be removed anyway
            before = read_events(read_file(path)) if path.exists() else []
            kept = find_last_states(
                before, read_file(self._directory / make_log_file_name(day, number)), (day + 1) * DAY_MS
            )
            replace_file(path, b"".join(encode_line(line) for line in kept), sync=True)

    def _list_file_names(self) -> Iterable[str]:
        try:
            return [path.name for path in self._directory.iterdir()]
        except OSError:
            return []
