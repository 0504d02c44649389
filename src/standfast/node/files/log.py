"""The daemon's log: one line for each event, `EVENT key=value ...`, on standard error."""

import json
import logging
import os
import re
import sys
from contextlib import suppress
from functools import partial
from typing import Self, TextIO, override

from msgspec import Struct

from standfast.node.files.log_queue import STDERR_QUEUE

VALUE_CHARACTERS_MAX = 2000  # longer values are truncated

_STANDARD_FIELDS = frozenset({*vars(logging.makeLogRecord({})), "message", "asctime", "taskName"})
_PLAIN = re.compile(r"[\w./:@%+,-]+")


class QueuedStream:
    """Writes to standard error through the log queue, once that is started."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, text: str) -> None:
        """Write or queue a text."""
        if STDERR_QUEUE.is_started:
            STDERR_QUEUE.submit(partial(self._write_unbuffered, text), len(text))
        else:
            self._stream.write(text)
            self._stream.flush()

    def _write_unbuffered(self, text: str) -> None:
        """Bypass the stream's buffer, whose lock Python needs in order to exit."""
        data = text.encode(errors="backslashreplace")
        with suppress(OSError):  # the terminal of a daemon in the background may be gone
            while data:
                data = data[os.write(self._stream.fileno(), data) :]


def configure_logging(stream: TextIO, formatter: logging.Formatter | None = None) -> None:
    """Send all log records of this process to the stream."""
    handler = logging.StreamHandler(QueuedStream(stream))
    handler.setFormatter(formatter or EventFormatter())
    logging.basicConfig(level=logging.INFO, handlers=[handler], force=True)
    logging.raiseExceptions = False  # a closed log stream must not stop the daemon


def capture_interpreter_messages() -> None:
    """Log Python's warnings and ignored exceptions, which it would write directly to a standard error that may block."""
    logging.captureWarnings(capture=True)
    sys.unraisablehook = lambda ignored: logging.getLogger(__name__).warning(
        "exception.ignored", extra={"type": ignored.exc_type.__name__, "text": ignored.err_msg or ""}
    )


def set_debug_logging(mask: int) -> None:
    """Enable debug logging, or disable it if `mask` is 0. The individual bits of cman's mask are not distinguished."""
    logging.getLogger().setLevel(logging.DEBUG if mask else logging.INFO)


class EventFormatter(logging.Formatter):
    """Formats a record as its event name followed by key=value fields. Newlines in values are escaped."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s.%(msecs)03d %(levelname)s %(message)s", "%Y-%m-%dT%H:%M:%S")

    @override
    def formatMessage(self, record: logging.LogRecord) -> str:
        """Return the log line for a record, without its traceback."""
        fields = (
            f" {name}={_format_value(value)}"
            for name, value in vars(record).items()
            if name not in _STANDARD_FIELDS
        )
        return super().formatMessage(record) + "".join(fields)


def print_daemon_message(text: str) -> None:
    """Print a one-line message on standard error, for the user who started the daemon."""
    QueuedStream(sys.stderr).write(f"standfastd: {text}\n")


def _format_value(value: object) -> str:
    text = str(value)
    if len(text) > VALUE_CHARACTERS_MAX:
        text = f"{text[:VALUE_CHARACTERS_MAX]}..."
    return text if _PLAIN.fullmatch(text) else json.dumps(text, ensure_ascii=False)


class FailureStreak(Struct, frozen=True):
    """A series of consecutive attempts that failed for the same reason. An empty `reason` means no failure.

    It is logged at growing intervals, so that it does not bury the surrounding lines.
    """

    reason: str = ""
    attempts: int = 0
    since_ms: int = 0
    now_ms: int = 0

    def add_attempt(self, reason: str, now_ms: int) -> Self:
        """Return the streak after one more attempt. A different reason, or "" for success, resets it."""
        if reason and reason == self.reason:
            return type(self)(reason, self.attempts + 1, self.since_ms, now_ms)
        return type(self)(reason, 1 if reason else 0, now_ms, now_ms)

    @property
    def log_message(self) -> str:
        """The message to log after attempt 1, 2, 4, 8 and so on; "" after any other attempt."""
        if self.attempts & (self.attempts - 1):
            return ""
        if self.attempts <= 1:
            return self.reason
        return (
            f"{self.reason}; still failing after {self.attempts} attempts in "
            f"{(self.now_ms - self.since_ms) // 1000} s"
        )
