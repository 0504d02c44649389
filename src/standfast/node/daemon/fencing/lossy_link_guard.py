"""Withdraws this node if its lease is overdue because its link or one of its paths is lossy. See fencing/link_loss.py."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from standfast.conf.fencing.self_fencing import RENEWAL_MS
from standfast.conf.model import Cluster
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import StandfastError
from standfast.fencing.link_loss import choose_withdrawal_percent, find_overdue_lease_ms
from standfast.node.corosync.lossy_link import PROBES_S_MAX, REMEDY, describe_lossy_link
from standfast.node.corosync.running_corosync import kill_corosync
from standfast.node.daemon.exit_reason import GaveWay
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import StartupInputs
from standfast.node.files.event_history import NodeHistory
from standfast.node.stall_detection import read_boottime_ms

PAUSE_S = 1.0  # between two tests, because the lease of a node without quorum stays overdue


class LossyLinkGuard:
    """Tests the link for as long as the lease is overdue."""

    def __init__(self, runtime: DaemonRuntime, compute_lease_age_ms: Callable[[], int]) -> None:
        self._runtime = runtime
        self._compute_lease_age_ms = compute_lease_age_ms
        self._test: asyncio.Task[None] | None = None

    def check_lease(self) -> None:
        """Begin a test of the link if one is due."""
        runtime, age_ms = self._runtime, self._compute_lease_age_ms()
        if age_ms < 2 * RENEWAL_MS or runtime.setup.engine != "corosync" or runtime.dispatcher.is_closed:
            return
        cluster = runtime.get_participant().session.config
        overdue_ms = find_overdue_lease_ms(cluster, runtime.setup.me.nodeid)
        if overdue_ms is not None and age_ms >= overdue_ms and (self._test is None or self._test.done()):
            self._test = runtime.tasks.create_task(self._withdraw_if_at_fault(cluster, overdue_ms))

    async def _withdraw_if_at_fault(self, cluster: Cluster, overdue_ms: int) -> None:
        problem = await _test_link(self._runtime.setup, cluster, self._compute_lease_age_ms())
        if problem and self._compute_lease_age_ms() >= overdue_ms:
            self._runtime.request_exit(GaveWay(f"{problem}; {REMEDY}", problem, is_urgent=True))
        await asyncio.sleep(PAUSE_S)


@asynccontextmanager
async def guard_link_while_connecting(setup: StartupInputs, history: NodeHistory) -> AsyncIterator[None]:
    """Kill corosync if a starting daemon waits for it because of this node's link. The connection then fails.

    Such a corosync stalls the other nodes as well, and its daemon would never get far enough to miss a lease.
    """

    async def guard() -> None:
        began_ms = read_boottime_ms()
        await asyncio.sleep(2 * RENEWAL_MS / 1000)
        while not (
            problem := await _test_link(setup, setup.config, read_boottime_ms() - began_ms, is_joining=True)
        ):
            await asyncio.sleep(PAUSE_S)
        history.add("node.gives-way", setup.me.name, f"{problem}; {REMEDY}")
        with suppress(StandfastError, OSError):  # the next daemon tries again
            await asyncio.to_thread(kill_corosync)

    if find_overdue_lease_ms(setup.config, setup.me.nodeid) is None:
        yield
        return
    try:
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(guard())
            yield
            task.cancel()
    except ExceptionGroup as failures:  # callers expect the connection's own error
        raise failures.exceptions[0] from None


async def _test_link(setup: StartupInputs, cluster: Cluster, age_ms: int, *, is_joining: bool = False) -> str:
    percent = choose_withdrawal_percent(cluster, setup.me.nodeid, age_ms)
    where = str(setup.paths.cluster_conf)
    # Other checks report unresolved names, and a shortage of descriptors, threads or memory.
    with suppress(StandfastError, OSError, RuntimeError, MemoryError):
        return await call_in_thread_with_timeout(
            lambda: describe_lossy_link(cluster, where, setup.me.nodeid, percent, is_joining=is_joining),
            PROBES_S_MAX,
        )
    return ""
