"""Writes the alert service's files in a thread, so that a hung disk delays no notification."""

import threading
from collections.abc import Callable
from pathlib import Path


class BackgroundWriter:
    """Runs one write at a time. Of those that wait, it keeps only the latest for each file."""

    def __init__(self) -> None:
        self._pending: dict[Path, Callable[[], None]] = {}
        self._changed = threading.Condition()
        self._is_writing = False
        threading.Thread(target=self._write_forever, daemon=True).start()

    def submit(self, path: Path, write: Callable[[], None]) -> None:
        """Queue a function that writes `path`. It must handle its own errors."""
        with self._changed:
            self._pending[path] = write
            self._changed.notify_all()

    def flush(self, timeout_s: float) -> None:
        """Block until all writes have finished, or the timeout has passed."""
        with self._changed:
            self._changed.wait_for(lambda: not (self._pending or self._is_writing), timeout_s)

    def _write_forever(self) -> None:
        while True:
            with self._changed:
                self._is_writing = False
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._pending)
                write, self._is_writing = self._pending.pop(next(iter(self._pending))), True
            write()
