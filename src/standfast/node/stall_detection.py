"""Detects stalls of the daemon, caused by a stop signal, a paused machine or CPU starvation.

The engine pings each attached daemon ten times per token timeout, so the event loop never sleeps for long. After a
longer gap, the other nodes may have declared this node lost and failed its services over.
"""

import selectors
import time
from collections.abc import Callable
from typing import override

STALL_THRESHOLD_MS = 700  # longest normal gap between event loop wakeups, at a token timeout of 1000 ms
TOKEN_MS = 1000


def compute_stall_threshold_ms(token_ms: int) -> int:
    """Return the longest gap between wakeups that is not a stall. It is always shorter than the token timeout."""
    return token_ms * STALL_THRESHOLD_MS // TOKEN_MS


def read_boottime_ms() -> int:
    """Return a monotonic time in milliseconds that also advances while the machine is suspended."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000


class StallDetector:
    """Detects stalls by measuring the time between wakeups of the daemon. Inactive until `start` is called."""

    def __init__(self) -> None:
        self._alive_ms = read_boottime_ms()
        self._threshold_ms: int | None = None
        self._on_stall: Callable[[int], None] = _ignore_stall
        self._stall_ms = 0

    def start(self, longest_ms: int, on_stall: Callable[[int], None]) -> None:
        """Start detection: call `on_stall` with the duration of each gap that exceeds `longest_ms`."""
        self._alive_ms = read_boottime_ms()
        self._threshold_ms = longest_ms
        self._on_stall = on_stall

    def set_threshold(self, longest_ms: int) -> None:
        """Change the stall threshold to `longest_ms`. Has no effect before `start`."""
        if self._threshold_ms is not None:
            self._threshold_ms = longest_ms

    def take_longest_stall_ms(self) -> int:
        """Return the longest time that the event loop was overdue since the previous call."""
        stall_ms, self._stall_ms = self._stall_ms, 0
        return stall_ms

    def detect_stall(self, sleep_s: float | None = 0) -> None:
        """Record a wakeup, and report a stall if the previous wakeup was too long ago.

        `sleep_s` is how long the loop intended to sleep since then; None means indefinitely.
        """
        now_ms = read_boottime_ms()
        silence_ms = now_ms - self._alive_ms
        self._alive_ms = now_ms
        if self._threshold_ms is not None and sleep_s is not None:
            self._stall_ms = max(self._stall_ms, silence_ms - int(sleep_s * 1000))
        if self._threshold_ms is not None and silence_ms > self._threshold_ms:
            self._on_stall(silence_ms)


class StallDetectingSelector(selectors.EpollSelector):
    """An event loop selector that checks for a stall at each wakeup, before the loop handles any event."""

    def __init__(self, stall_detector: StallDetector) -> None:
        super().__init__()
        self._stall_detector = stall_detector

    @override
    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        """Wait for I/O events, then check for a stall."""
        ready = super().select(timeout)
        self._stall_detector.detect_stall(timeout)
        return ready


def _ignore_stall(_ms: int) -> None:
    return
