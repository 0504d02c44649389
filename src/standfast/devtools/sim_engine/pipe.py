"""A simulated network channel that delivers items in order after a delay in virtual time."""

from collections import deque
from collections.abc import Callable

from msgspec import Struct, field


class Pipe[T](Struct, eq=False):
    """First in, first out, in virtual time; can be paused, and its newest content taken back."""

    deliver: Callable[[T], None]  # receives each item
    latency_ms: Callable[[], int]  # returns the delay of the next item
    call_at: Callable[[int, Callable[[], None]], None]
    now_ms: Callable[[], int]
    _items: deque[tuple[int, T]] = field(default_factory=deque)  # with the time at which each comes out
    _is_armed: bool = False
    _is_paused: bool = False
    is_closed: bool = False

    def put(self, item: T) -> None:
        """Send an item. A closed pipe drops it."""
        if self.is_closed:
            return
        due_ms = self.now_ms() + self.latency_ms()
        if self._items:
            due_ms = max(due_ms, self._items[-1][0])
        self._items.append((due_ms, item))
        if not self._is_armed:
            self._schedule_delivery()

    def pause(self) -> None:
        """Deliver nothing until `resume`."""
        self._is_paused = True

    def resume(self) -> None:
        """Resume, and deliver overdue items in order."""
        self._is_paused = False
        self._schedule_delivery()

    def close(self) -> tuple[T, ...]:
        """Close the pipe, and return the items in transit, oldest first."""
        self.is_closed = True
        things = tuple(thing for _, thing in self._items)
        self._items.clear()
        return things

    def count_newest_matching(self, belongs: Callable[[T], bool]) -> int:
        """Count the consecutive newest items in transit that satisfy `belongs`."""
        count = 0
        for _, thing in reversed(self._items):
            if not belongs(thing):
                break
            count += 1
        return count

    def drop_newest(self, count: int) -> None:
        """Remove the newest `count` items in transit."""
        for _ in range(count):
            self._items.pop()

    def _schedule_delivery(self) -> None:
        if self._items and not (self._is_armed or self._is_paused):
            self._is_armed = True
            self.call_at(max(self.now_ms(), self._items[0][0]), self._deliver_due_item)

    def _deliver_due_item(self) -> None:
        self._is_armed = False
        if self._is_paused or not self._items:
            return
        if self._items[0][0] <= self.now_ms():
            _, thing = self._items.popleft()
            self.deliver(thing)
        if self._items:
            self._schedule_delivery()
