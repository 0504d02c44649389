"""Runs blocking corosync calls in separate threads, and provides waits with a timeout.

The module uses _thread because threading waits forever for a thread that runs out of memory during startup.
"""

import _thread
import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from queue import SimpleQueue

SPARE_THREADS = 6  # idle threads that the daemon keeps for a time when it cannot start any


class _ThreadPool:
    """Runs each call in a thread of its own. If no thread is idle and none can be started, the call waits for one."""

    def __init__(self) -> None:
        self._calls: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._lock = _thread.allocate_lock()
        self._reserve = 0
        self._spare = 0  # idle threads less waiting calls; a thread counts only once it runs

    def reserve_threads(self, count: int) -> None:
        self._reserve = count
        for _ in range(count):
            _thread.start_new_thread(self._run_calls, ())

    def submit(self, call: Callable[[], None]) -> None:
        if not self._reserve:  # not a running daemon
            _thread.start_new_thread(call, ())
            return
        with self._lock:
            self._calls.put(call)
            self._spare -= 1
            is_short = self._spare < self._reserve
        if is_short:
            with suppress(RuntimeError, MemoryError):
                _thread.start_new_thread(self._run_calls, ())

    def _run_calls(self) -> None:
        while True:
            with self._lock:
                if self._spare >= 2 * self._reserve:
                    return
                self._spare += 1
            with suppress(MemoryError):
                self._calls.get()()


_POOL = _ThreadPool()


def start_spare_threads() -> None:
    """Keep idle threads from now on. Raises RuntimeError."""
    _POOL.reserve_threads(SPARE_THREADS)


async def wait_at_most(limit_s: float, waiting: Awaitable[object]) -> None:
    """Await `waiting` for at most `limit_s` seconds."""
    with suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            await waiting


def call_in_background(call: Callable[[], None]) -> None:
    """Run `call` in a background thread without waiting for its result."""
    _POOL.submit(call)


async def call_in_thread_with_timeout[T](call: Callable[[], T], limit_s: float) -> T:
    """Run a blocking call in a thread. On timeout, abandon the thread and raise TimeoutError."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[T] = loop.create_future()
    limit = asyncio.timeout(limit_s)

    def settle(result: T | None, failure: BaseException | None) -> None:
        if done.done():
            return
        if failure is not None:
            done.set_exception(failure)
        else:
            done.set_result(result)  # type: ignore[arg-type]

    def run() -> None:
        if limit.expired():
            return  # it has timed out while it waited for a thread
        try:
            result, failure = call(), None
        except Exception as error:  # noqa: BLE001 - it goes on where the call is waited for
            result, failure = None, error
        try:
            loop.call_soon_threadsafe(settle, result, failure)
        except RuntimeError:
            return  # the daemon has ended meanwhile

    _POOL.submit(run)
    async with limit:
        return await done
