"""Virtual time: the queue of scheduled events and the log of past ones."""

from collections.abc import Callable
from heapq import heappop, heappush
from random import Random


class Timeline:
    """The queue of scheduled events. Simultaneous events run in the order in which they were scheduled."""

    def __init__(self, *, keep_log: bool = False) -> None:
        self.now_ms = 0
        self.keep_log = keep_log
        self.log: list[str] = []
        self._queue: list[tuple[int, int, Callable[[], None]]] = []
        self._order = 0

    def call_at(self, at_ms: int, act: Callable[[], None]) -> None:
        """Schedule a callback at a virtual time."""
        self._order += 1
        heappush(self._queue, (at_ms if at_ms > self.now_ms else self.now_ms, self._order, act))  # noqa: FURB136

    def call_in(self, ms: int, act: Callable[[], None]) -> None:
        """Schedule a callback `ms` from now."""
        self.call_at(self.now_ms + ms, act)

    def advance(self, until_ms: int, at_most: int) -> bool:
        """Run the events up to a time. Return False if there are more than `at_most`."""
        queue = self._queue
        for _ in range(at_most):
            if not queue or queue[0][0] > until_ms:
                self.now_ms = max(self.now_ms, until_ms)
                return True
            self.now_ms, _, act = heappop(queue)
            act()
        return False

    def log_line(self, text: str) -> None:
        """Add a line to the log, if logging is enabled."""
        if self.keep_log:
            self.log.append(f"{self.now_ms:8d} {text}")


def derive_rng(seed: int, purpose: str) -> Random:
    """Return a random number generator for one purpose in a run, independent of those for other purposes."""
    return Random(f"{seed} {purpose}")
