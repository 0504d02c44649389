"""One line on a terminal that says what a command is waiting for, and is erased afterwards."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from threading import Event, Lock, Thread
from time import monotonic
from typing import Self

from standfast.command_line.declaration import Invocation
from standfast.text import replace_unprintable

REDRAW_S = 0.5
_COLUMNS_DEFAULT = 80


class ProgressLine:
    """Shows `text` and the elapsed time while its block runs. It prints nothing for a pipe, or with --json.

    `poll` is called from another thread, and returns a more precise text or "". Within the block, any other output
    needs `hide`.
    """

    def __init__(self, args: Invocation, text: str = "", poll: Callable[[], str] = str) -> None:
        self.text = text
        self.is_shown = args.is_for_terminal and args.err.isatty()
        self._terminal, self._poll, self._format = args.err, poll, args.format_message
        self._lock, self._ended = Lock(), Event()
        self._width = 0

    def __enter__(self) -> Self:
        if self.is_shown:
            Thread(target=self._redraw_until_end, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._ended.set()
            self._draw("")

    @contextmanager
    def hide(self) -> Iterator[None]:
        """Erase the line, and keep it away while the block prints."""
        with self._lock:
            self._draw("")
            yield

    def _redraw_until_end(self) -> None:
        began = monotonic()
        while not self._ended.wait(REDRAW_S):
            text = self._format(self._poll() or self.text)
            with self._lock:
                if text and not self._ended.is_set():
                    elapsed = f" ({monotonic() - began:.0f} s)"
                    self._draw(
                        replace_unprintable(text)[: self._count_columns() - len(elapsed) - 1] + elapsed
                    )

    def _count_columns(self) -> int:
        try:
            return os.get_terminal_size(self._terminal.fileno()).columns or _COLUMNS_DEFAULT
        except OSError:
            return _COLUMNS_DEFAULT

    def _draw(self, text: str) -> None:
        """Replace the line, without escape sequences. A closed terminal must not interrupt the command."""
        if text or self._width:
            with suppress(OSError):
                print(f"\r{text:{self._width}}", end="" if text else "\r", file=self._terminal, flush=True)
        self._width = len(text)
