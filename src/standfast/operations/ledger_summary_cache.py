"""Caches a summary of the local event log and recomputes it only when the log changes.

Reading a busy log takes seconds, so a background thread does it, for at most 5% of the time. Meanwhile callers get
the previous result.
"""

import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from standfast.operations.ledger_files import read_with_initial_states
from standfast.wire.ledger import DAY_MS, LedgerLine, make_log_file_name, select_log_files
from standfast.wire.paths import paths_under

BYTES_MAX = 8 * 1024 * 1024  # read limit, excluding the newest day; the oldest days are dropped
WAIT_S_MAX = 1.0
REST_FACTOR = 20

Sizes = tuple[tuple[int, int, int], ...]
"""The day, number and length of each file, oldest first."""


class LedgerSummaryCache[T]:
    """The cached summary and the thread that refreshes it."""

    def __init__(
        self,
        prefix: str,
        back_ms: int,
        reckon: Callable[[Sequence[LedgerLine], int], T],
        wait_s: float = WAIT_S_MAX,
    ) -> None:
        """`reckon` summarizes the last `back_ms`. It receives the start time; earlier events give the initial state."""
        self._prefix = prefix
        self._back_ms = back_ms
        self._reckon = reckon
        self._wait_s = wait_s
        self._thread: threading.Thread | None = None
        self._rest_until_s = 0.0
        self._known: tuple[Sizes, T] | None = None

    def get_summary(self, now_ms: int) -> T | None:
        """Return the summary, or None if the event log is unreadable or has not been read yet."""
        is_busy = self._thread is not None and self._thread.is_alive()
        if not is_busy and time.monotonic() >= self._rest_until_s:
            self._thread = thread = threading.Thread(
                target=self._refresh_summary, args=(now_ms,), daemon=True
            )
            thread.start()
            thread.join(self._wait_s)
        known = self._known
        return None if known is None else known[1]

    def wait_for_summary(self, now_ms: int) -> None:
        """Block until the summary has been computed."""
        self.get_summary(now_ms)
        if self._thread is not None:
            self._thread.join()

    def _list_file_sizes(self, now_ms: int) -> Sizes:
        directory = Path(paths_under(self._prefix).ledger)
        found = []
        for day, number in select_log_files(
            (path.name for path in directory.iterdir()), now_ms - self._back_ms - DAY_MS
        ):
            with suppress(FileNotFoundError):  # the daemon deleted an old file
                found.append((day, number, (directory / make_log_file_name(day, number)).stat().st_size))
        return tuple(found)

    def _refresh_summary(self, now_ms: int) -> None:
        """Recompute the summary if the log has changed. All disk access is here, because it can hang."""
        try:
            sizes = self._list_file_sizes(now_ms)
        except OSError:
            self._known = None
            return
        if self._known is not None and self._known[0] == sizes:
            return
        began_s = time.thread_time()
        since_ms, first_ms = now_ms - self._back_ms, find_first_day_within_limit(sizes) * DAY_MS
        lines, _ = read_with_initial_states(self._prefix, max(first_ms, since_ms - DAY_MS), now_ms + DAY_MS)
        # Without lines, the daemon may not have answered, so the next call reads again.
        self._known = sizes if lines else (), self._reckon(lines, max(first_ms, since_ms))
        self._rest_until_s = time.monotonic() + REST_FACTOR * (time.thread_time() - began_s)


def find_first_day_within_limit(sizes: Sizes) -> int:
    """Return the first day from which the files fit the read limit, or 0 if all of them fit."""
    total = 0
    for day in sorted({day for day, _, _ in sizes}, reverse=True)[1:]:
        total += sum(size for other, _, size in sizes if other == day)
        if total > BYTES_MAX:
            return day + 1
    return 0
