"""An asyncio event loop in virtual time, one per daemon incarnation, driven by the world's timeline."""

import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import Context
from functools import partial
from math import ceil
from typing import Any, Protocol, override

from standfast.devtools.simulation.timeline import Timeline

CALLBACKS_MAX = 100_000  # in one instant; more is a busy loop


class Host(Protocol):
    """The machine whose clock the loop reads, and which may be frozen."""

    def local_ms(self, now_ms: int) -> int:
        """Return the machine's monotonic time at a virtual time."""

    def virtual_ms(self, local_ms: int) -> int:
        """Return the virtual time at which the machine's clock shows `local_ms`."""

    def count_step(self) -> None:
        """Count a callback; the daemon may be killed after any of them."""

    def defer_if_frozen(self, act: Callable[[], None]) -> bool:
        """If the machine is frozen, defer `act` until it thaws and return True."""


class VirtualLoop(asyncio.BaseEventLoop):
    """Runs callbacks in the order of their scheduling. An exception in one propagates to the timeline's caller."""

    def __init__(self, timeline: Timeline, host: Host) -> None:
        super().__init__()
        self.set_debug(False)
        self.is_killed = False
        self._timeline = timeline
        self._host = host
        self._queue: deque[tuple[asyncio.Handle, Callable[..., object], tuple[object, ...]]] = deque()
        self._is_due = False
        self._tasks: list[asyncio.Task[Any]] = []

    @override
    def time(self) -> float:
        """Return the machine's monotonic time; half a millisecond is added so that truncation is exact."""
        return (self._host.local_ms(self._timeline.now_ms) + 0.5) / 1000

    @override
    def call_soon[*Arguments](
        self, callback: Callable[[*Arguments], object], *args: *Arguments, context: Context | None = None
    ) -> asyncio.Handle:
        """Run the callback in this instant of virtual time."""
        handle = asyncio.Handle(callback, args, self, context)
        self._queue.append((handle, callback, args))
        if not self._is_due:
            self._is_due = True
            self._timeline.call_in(0, self.run_ready)
        return handle

    @override
    def call_at[*Arguments](
        self,
        when: float,
        callback: Callable[[*Arguments], object],
        *args: *Arguments,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        """Run the callback when the machine's clock shows `when`."""
        handle = asyncio.TimerHandle(when, callback, args, self, context)
        local_ms = ceil(when * 1000 - 0.25)

        def expire() -> None:
            if handle.cancelled() or self.is_killed:
                return
            if (
                at_ms := self._host.virtual_ms(local_ms)
            ) > self._timeline.now_ms:  # the clock has slowed down
                self._timeline.call_at(at_ms, expire)
            else:
                self._queue.append((handle, callback, args))
                self.run_ready()

        self._timeline.call_at(self._host.virtual_ms(local_ms), expire)
        return handle

    @override
    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        """Create a task and keep it: the garbage collector must not run the `finally` blocks of a killed daemon."""
        task: asyncio.Task[Any] = super().create_task(coro, **options)
        self._tasks.append(task)
        return task

    @override
    def run_in_executor[*Arguments](
        self, _executor: object, func: Callable[[*Arguments], Any], *args: *Arguments
    ) -> asyncio.Future[Any]:
        """Run a thread's work in one step, a millisecond from now."""

        async def work() -> object:
            await asyncio.sleep(0.001)
            return func(*args)

        return self.create_task(work())

    def call_now(self, act: Callable[[], object]) -> None:
        """Call a function with this loop as the running one."""
        outer = asyncio._get_running_loop()  # noqa: SLF001 - asyncio exports these for event loops
        asyncio._set_running_loop(self)  # noqa: SLF001
        try:
            act()
        finally:
            asyncio._set_running_loop(outer)  # noqa: SLF001

    def run_ready(self) -> None:
        """Run the callbacks that are ready, and those that they schedule."""
        if not self.is_killed and not self._host.defer_if_frozen(self.run_ready):
            self._is_due = True
            self.call_now(self._drain)
            self._is_due = self.is_killed

    def kill(self) -> None:
        """Stop running callbacks, as after SIGKILL."""
        self.is_killed = self._is_due = True

    @override
    def close(self) -> None:
        """Unwind all tasks, after the run is over."""
        self.kill()
        self.call_now(partial(self._drain, is_unwinding=True))  # a task that never began leaks its coroutines
        while pending := [task for task in self._tasks if not task.done()]:
            for task in pending:
                task.cancel()
            self.call_now(partial(self._drain, is_unwinding=True))
        super().close()

    def _drain(self, *, is_unwinding: bool = False) -> None:
        for _ in range(CALLBACKS_MAX):
            if not self._queue or (self.is_killed and not is_unwinding):
                return
            handle, callback, args = self._queue.popleft()
            if not handle.cancelled():
                callback(*args)
            if not self.is_killed:
                self._host.count_step()
        raise AssertionError("the daemon's event loop never becomes idle")
