"""Warns if a firewall keeps this node from the TCP port of another member's daemon.

A cluster runs without that port. But it is how a node with a broken or lossy link finds out that it must withdraw, and
otherwise every watchdog lease expires. See docs/dev/decisions/partial-partitions.md.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.state import MemberStatus
from standfast.conf.corosync.ports import list_link_ports
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import StandfastError
from standfast.fencing.link_loss import find_overdue_lease_ms
from standfast.ids import NodeId
from standfast.node.corosync.lossy_link import PROBES_S_MAX, find_closed_peers
from standfast.wire.health import WarningFields

INTERVAL_S = 30.0
RECHECK_S = 5.0  # while a port appears to be blocked
FAILURES_MIN = 3  # in a row; a node that has lost power remains a member for a while


class BlockedPortMonitor:
    """Probes the online members, if this node depends on a lease."""

    def __init__(self, get_participant: Callable[[], Participant], where: str) -> None:
        """`where` names cluster.conf in messages."""
        self._get_participant = get_participant
        self._where = where
        self._failures: Counter[NodeId] = Counter()

    @property
    def warning(self) -> WarningFields | None:
        """The members whose port is blocked, or None."""
        cluster = self._get_participant().session.config
        names = [node.name for node in cluster.nodes if self._failures[node.nodeid] >= FAILURES_MIN]
        if not names:
            return None
        return WarningFields(
            f"it cannot reach port {list_link_ports(cluster)[0]}/tcp on {', '.join(names)}, "
            "so one faulty link can make the watchdogs reset every node",
            "open that port between the nodes, as shown by: standfast cluster ports",
        )

    async def run(self) -> None:
        """Probe until cancelled."""
        while True:
            await asyncio.sleep(RECHECK_S if self._failures else INTERVAL_S)
            # Other checks report unresolved names, and a shortage of descriptors, threads or memory.
            with suppress(StandfastError, OSError, RuntimeError, MemoryError):
                closed = await self._find_closed_members()
                self._failures = Counter({peer: self._failures[peer] + 1 for peer in closed})

    async def _find_closed_members(self) -> set[NodeId]:
        node = self._get_participant()
        state, me = node.session.state, node.session.me.nodeid
        if state is None or not compute_permission(node).may_act:
            return set()
        if find_overdue_lease_ms(state.config, me) is None:
            return set()
        online = {member.nodeid for member in state.members if member.status is MemberStatus.ONLINE} - {me}
        return await call_in_thread_with_timeout(
            lambda: find_closed_peers(state.config, self._where, me, online), PROBES_S_MAX
        )
