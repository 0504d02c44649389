"""Leaving the event loop time for its other work where much comes at once, and to sleep where nothing does."""

import asyncio
from collections.abc import Callable
from typing import TypeVar

BREATH_S = 0.02  # longest time that one kind of work keeps the loop for itself
SHORT_CHARS = 64 * 1024  # one pass over such a text takes no longer than handing it to a thread

T = TypeVar("T")


async def aside_if_long(text: str, one_pass: Callable[[], T]) -> T:
    """Do what takes as long as the text is: for megabytes in a thread, since the others wait for a sign of life."""
    return one_pass() if len(text) <= SHORT_CHARS else await asyncio.to_thread(one_pass)


def until_next_s(period_s: float) -> float:
    """Return how long to wait for what is done once in a period: all that is done so comes at one time, and wakes once."""
    return period_s - asyncio.get_running_loop().time() % period_s


class Breath:
    """The time of one kind of work, such as that on services, which may be asked for by hundreds of tasks at once."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._until_s: float | None = None  # None: the loop has looked at everything else since

    @property
    def is_over(self) -> bool:
        """Whether this work has had its time, and is to go on after everything else."""
        now_s = self._loop.time()
        if self._until_s is None:
            self._until_s = now_s + BREATH_S
            self._loop.call_soon(self._begin_anew)
        return now_s >= self._until_s

    async def taken(self) -> None:
        """Return when there is time for this work."""
        while self.is_over:
            await asyncio.sleep(0)

    def _begin_anew(self) -> None:
        self._until_s = None
