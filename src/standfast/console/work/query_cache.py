"""Caches the results of node queries, so that a live page never waits for a node."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from msgspec import Struct

from standfast.console.changes import ChangeNotifier

INTERVAL_MS = 2000  # minimum time between two runs of one query
RETRY_MS = 15_000  # after a failure, unless the cluster has changed
UNUSED_MS = 3600_000  # a result that no page has shown for this long is dropped


class QueryError(Exception):
    """A query has failed; the page displays the message in place of its result."""


class CachedResult[T](Struct, frozen=True):
    """The latest result of a query. Both `value` and `error` are empty until its first run ends."""

    value: T | None = None
    error: str = ""
    is_current: bool = False  # the cluster has not changed since the query ran


class CachedQuery[T]:
    """One query, which runs again when the state that it depends on changes."""

    def __init__(self, fetch: Callable[[], Awaitable[T]]) -> None:
        """`fetch` runs the query, and may raise QueryError."""
        self.fetch = fetch
        self.value: T | None = None
        self.error = ""
        self.wanted_state: object = None
        self.fetched_state: object = None
        self.fetched_ms = 0
        self.used_ms = 0
        self.is_due = False
        self.is_running = False


class QueryCache:
    """Runs the queries that pages ask for, and notifies open pages of their results."""

    def __init__(self, changes: ChangeNotifier, clock_ms: Callable[[], int]) -> None:
        """Start with no results."""
        self._changes = changes
        self._clock_ms = clock_ms
        self._queries: dict[tuple[str, str], CachedQuery[Any]] = {}
        self._has_work = asyncio.Event()

    def get[T](
        self, cluster: str, name: str, state: object, fetch: Callable[[], Awaitable[T]]
    ) -> CachedResult[T]:
        """Return the latest result at once, and schedule `fetch` if that result was for another `state`."""
        now_ms = self._clock_ms()
        query = self._queries.setdefault((cluster, name), CachedQuery(fetch))
        query.fetch, query.wanted_state, query.used_ms = fetch, state, now_ms
        is_current, age_ms = query.fetched_state == state, abs(now_ms - query.fetched_ms)
        is_due = bool(query.error) and age_ms >= RETRY_MS if is_current else age_ms >= INTERVAL_MS
        if is_due and not query.is_running:
            query.is_due = True
            self._has_work.set()
        return CachedResult(query.value, query.error, is_current)

    async def fetch_now(self, cluster: str, within_s: float) -> bool:
        """Run a cluster's scheduled queries for up to `within_s`. Return whether there were any."""
        due = [query for key, query in self._queries.items() if key[0] == cluster and query.is_due]
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s), asyncio.TaskGroup() as tasks:
                for query in due:
                    self._start_query(tasks, cluster, query)
        return bool(due)

    async def run(self) -> None:
        """Run the scheduled queries until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                await self._has_work.wait()
                self._has_work.clear()
                for key, query in [*self._queries.items()]:
                    if query.is_due:
                        self._start_query(tasks, key[0], query)
                    elif self._clock_ms() - query.used_ms > UNUSED_MS:
                        del self._queries[key]

    def _start_query[T](self, tasks: asyncio.TaskGroup, cluster: str, query: CachedQuery[T]) -> None:
        query.is_due, query.is_running = False, True
        tasks.create_task(self._run_query(cluster, query))

    async def _run_query[T](self, cluster: str, query: CachedQuery[T]) -> None:
        state = query.wanted_state
        try:
            query.value, query.error = await query.fetch(), ""
        except QueryError as failure:
            query.value, query.error = None, str(failure)
        finally:
            query.is_running = False
        query.fetched_state, query.fetched_ms = state, self._clock_ms()
        self._changes.notify(f"cluster {cluster}")
