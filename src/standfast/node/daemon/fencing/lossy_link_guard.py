"""Withdraws this node if its lease is overdue because its own link loses packets. See fencing/link_loss.py."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from standfast.conf.fencing.self_fencing import RENEWAL_MS
from standfast.conf.model import Cluster
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import StandfastError
from standfast.fencing.link_loss import WITHDRAWAL_PERCENT, find_overdue_lease_ms
from standfast.node.corosync.lossy_link import REMEDY, describe_lossy_link
from standfast.node.daemon.exit_reason import GaveWay
from standfast.node.daemon.runtime import DaemonRuntime

PROBES_S_MAX = 10.0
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
        setup, problem = self._runtime.setup, ""
        where = str(setup.paths.cluster_conf)
        # Other checks report unresolved names, and a shortage of descriptors, threads or memory.
        with suppress(StandfastError, OSError, RuntimeError, MemoryError):
            problem = await call_in_thread_with_timeout(
                lambda: describe_lossy_link(cluster, where, setup.me.nodeid, WITHDRAWAL_PERCENT), PROBES_S_MAX
            )
        if problem and self._compute_lease_age_ms() >= overdue_ms:
            self._runtime.request_exit(GaveWay(f"{problem}; {REMEDY}", problem, is_urgent=True))
        await asyncio.sleep(PAUSE_S)
