"""Helpers that keep the event loop responsive under load and reduce its wakeups when idle."""

import asyncio
from collections.abc import Callable

TIME_SLICE_S = 0.02  # longest time for which one kind of work may occupy the loop
SHORT_CHARS = 64 * 1024  # one pass over such a text takes no longer than handing it to a thread


async def run_in_thread_if_large_input[T](text: str, one_pass: Callable[[], T]) -> T:
    """Call `one_pass`, whose cost grows with `text`. A long text uses a thread, so that the daemon stays responsive."""
    return one_pass() if len(text) <= SHORT_CHARS else await asyncio.to_thread(one_pass)


def compute_aligned_delay_s(period_s: float) -> float:
    """Return the seconds until the next multiple of `period_s`, so that periodic tasks share one wakeup."""
    return period_s - asyncio.get_running_loop().time() % period_s


class TimeSlice:
    """A time slice of the event loop, shared by all tasks that do one kind of work, such as managing services."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._until_s: float | None = None  # None: no slice has begun in this loop iteration

    @property
    def is_exhausted(self) -> bool:
        """Whether the time slice is used up, so that the caller must yield to other work."""
        now_s = self._loop.time()
        if self._until_s is None:
            self._until_s = now_s + TIME_SLICE_S
            self._loop.call_soon(self._reset_slice)
        return now_s >= self._until_s

    async def acquire(self) -> None:
        """Yield to the event loop until a time slice is available."""
        while self.is_exhausted:
            await asyncio.sleep(0)

    def _reset_slice(self) -> None:
        self._until_s = None
