"""Monitors corosync's links, to report lost redundancy, explain a stalled cluster and resolve partial partitions.

If two nodes cannot reach each other but a third reaches both, corosync keeps forming short-lived rings until the node
that is missing from the others' ring withdraws.
Source: cmap_keys(7), stats.knet.*; docs/dev/decisions/partial-partitions.md.
"""

import asyncio
from collections.abc import Callable, Collection, Iterator, Sequence

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.corosync.timers import WITHDRAWAL_CHECK_MS_MAX
from standfast.conf.model import Cluster
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import list_reachable_nodes, read_link_statistics
from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.node.corosync.partial_split import (
    WithdrawalTimer,
    find_partial_partition,
    query_peer_node_lists,
)
from standfast.node.event_loop_yielding import compute_aligned_delay_s
from standfast.wire.health import WarningFields

REDUNDANT_POLL_S = 10.0
_NO_THREAD = (RuntimeError, MemoryError)

Link = tuple[NodeId, int]
"""A corosync link, as the peer's node id and the link number."""
CALL_S_MAX = 5.0
REPLY_S_MAX = 4.0  # a corosync that keeps forming rings answers its daemon slowly
RECHECK_S = 1.0


class PeerReachabilityMonitor:
    """Polls corosync's links to the other nodes while `has_trouble` returns True."""

    def __init__(
        self,
        nodeid: NodeId,
        cluster: Callable[[], Cluster],
        *,
        config_path: str,
        token_ms: Callable[[], int],
        has_trouble: Callable[[], bool],
        lacks_quorum: Callable[[], bool],
        withdraw: Callable[[str], None],
        record_event: Callable[[str], None],
    ) -> None:
        """`config_path` names cluster.conf in messages. `withdraw` is called with the reason when this node must withdraw.

        `record_event` receives a message whenever a different set of nodes is unreachable.
        """
        self._nodeid = nodeid
        self._cluster = cluster
        self._config_path = config_path
        self._token_ms = token_ms
        self._has_trouble = has_trouble
        self._lacks_quorum = lacks_quorum
        self._withdraw = withdraw
        self._record_event = record_event
        self._unreachable: list[str] = []
        self._withdrawal = WithdrawalTimer()
        self._is_inconclusive = False  # the last poll could not tell whether this node is excluded
        self.warning: WarningFields | None = None

    async def run(self) -> None:
        """Poll the links until cancelled; corosync has no event for link state changes."""
        while True:
            self._is_inconclusive = False
            if self._has_trouble():
                self.warning = await self._poll_links()
            else:
                self.warning, self._withdrawal = None, WithdrawalTimer()
            # Rings re-form about once per period, so each regular poll could meet corosync at the same bad moment.
            pause_s = RECHECK_S if self._is_inconclusive else compute_aligned_delay_s(self._get_period_s())
            await asyncio.sleep(pause_s)

    async def _poll_links(self) -> WarningFields | None:
        cluster = self._cluster()
        others = {node.nodeid: node.name for node in cluster.nodes if node.nodeid != self._nodeid}
        links = len(list_link_ports(cluster))
        try:
            heard = await call_in_thread_with_timeout(lambda: list_reachable_nodes(others, links), CALL_S_MAX)
        except StandfastError, CorosyncError, TimeoutError:
            self._is_inconclusive = True
            return None  # the engine reports an unresponsive corosync
        unreachable = [name for nodeid, name in others.items() if nodeid not in heard]
        names = [name for nodeid, name in others.items() if nodeid in heard]
        if unreachable and unreachable != self._unreachable:
            self._record_event(
                f"corosync reaches {' and '.join(names) or 'no other node'}; unreachable: "
                f"{' and '.join(unreachable)}"
            )
        self._unreachable = unreachable
        await self._withdraw_if_disrupting_ring(cluster, heard, unreachable)
        warning = describe_reachability(names, unreachable)
        if warning is None:
            return None
        return WarningFields(warning.problem, warning.remedy + self._format_quorum_hint(cluster, heard))

    def _format_quorum_hint(self, cluster: Cluster, heard: Collection[NodeId]) -> str:
        """Return a hint on regaining quorum without the missing nodes; "" if quorate, or if expected votes cannot help."""
        if not self._lacks_quorum() or cluster.messaging.voting_device is not None:
            return ""
        votes = sum(
            node.votes for node in cluster.nodes if node.nodeid in heard or node.nodeid == self._nodeid
        )
        hint = (
            f". To continue without nodes that are permanently off: standfast cluster quorum expect {votes}"
        )
        return hint if votes else ""

    async def _withdraw_if_disrupting_ring(
        self, cluster: Cluster, heard: Collection[NodeId], unreachable: Sequence[str]
    ) -> None:
        """Withdraw this node if it keeps breaking up a quorate ring of the other nodes."""
        partition, began_s = None, asyncio.get_running_loop().time()
        if heard and unreachable and self._lacks_quorum():
            try:
                answers = await call_in_thread_with_timeout(
                    lambda: query_peer_node_lists(cluster, self._config_path, heard, limit_s=REPLY_S_MAX),
                    CALL_S_MAX,
                )
            except StandfastError, OSError:  # missing key, unresolved name, or timeout
                self._is_inconclusive = True
                return
            if not any(peer_conf.ring for peer_conf in answers.peer_confs):
                self._is_inconclusive = True  # the peer's corosync is busy, or its daemon is restarting
                return
            partition = find_partial_partition(cluster, self._nodeid, answers.peer_confs, unreachable)
        is_due = self._withdrawal.record_check(partition, began_s, self._get_period_s())
        if partition is not None and is_due:
            self._withdraw(partition.description)

    def _get_period_s(self) -> float:
        return min(WITHDRAWAL_CHECK_MS_MAX, self._token_ms()) / 1000


def describe_reachability(heard: Sequence[str], unreachable: Sequence[str]) -> WarningFields | None:
    """Return which nodes are reachable and what to do, or None if all are reachable."""
    if not unreachable:
        return None
    missing = ", ".join(unreachable)
    if not heard:
        return WarningFields(
            f"it reaches no other node ({missing})", "start them, or fix this node's network"
        )
    return WarningFields(
        f"it reaches {', '.join(heard)} but not {missing}",
        "start any node that is off. If an unreachable node is running, fix the link to it: until then, "
        "one of the two withdraws so that the cluster can continue",
    )


class RedundantLinkMonitor:
    """Polls this node's redundant links and logs their changes. `standfast alerts` sends the notifications separately.

    `clustat` does not show a failed redundant link, but the next link failure would get a node fenced.
    """

    def __init__(
        self, nodeid: NodeId, cluster: Callable[[], Cluster], record_event: Callable[[str, str], None]
    ) -> None:
        """`record_event` logs an event name and a message."""
        self._nodeid = nodeid
        self._cluster = cluster
        self._record_event = record_event
        self._suspects: frozenset[Link] = frozenset()
        self._reported: dict[Link, str] = {}  # links reported as down, with the peer's name

    @property
    def warnings(self) -> tuple[WarningFields, ...]:
        """One warning for each link that is down."""
        return tuple(_describe_down_links(self._reported))

    async def run(self) -> None:
        """Poll the links until cancelled; corosync has no event for link state changes."""
        while True:
            await self.poll_links()
            await asyncio.sleep(compute_aligned_delay_s(REDUNDANT_POLL_S))

    async def poll_links(self) -> None:
        """Poll the links once. A link must be down in two consecutive polls, since links come up one by one at startup."""
        cluster = self._cluster()
        names = {node.nodeid: node.name for node in cluster.nodes if node.nodeid != self._nodeid}
        figures = await _read_link_statistics(names, len(list_link_ports(cluster)))
        if figures is not None:
            up = {link for link, (is_connected, *_) in figures.items() if is_connected}
            heard = {nodeid for nodeid, _ in up}
            down = frozenset(link for link in figures if link not in up and link[0] in heard)
            self._log_link_changes({link: names[link[0]] for link in down & self._suspects}, up)
            self._suspects = down

    def _log_link_changes(self, down: dict[Link, str], up: Collection[Link]) -> None:
        for warning in _describe_down_links(
            {link: name for link, name in down.items() if link not in self._reported}
        ):
            self._record_event("link.down", warning.text)
        for link, name in self._reported.items():
            if link in up:
                self._record_event("link.up", f"link {link[1]} to {name} works again")
        self._reported = down


async def _read_link_statistics(others: Collection[NodeId], links: int) -> dict[Link, tuple[int, ...]] | None:
    """Return the link statistics: empty with a single link, None if corosync is unresponsive (the engine reports that)."""
    try:
        return (
            await call_in_thread_with_timeout(lambda: read_link_statistics(others, links), CALL_S_MAX)
            if links > 1
            else {}
        )
    except (StandfastError, CorosyncError, TimeoutError, *_NO_THREAD):
        return None


def _describe_down_links(down: dict[Link, str]) -> Iterator[WarningFields]:
    for number in sorted({number for _, number in down}):
        peers = tuple(sorted(name for link, name in down.items() if link[1] == number))
        yield WarningFields(
            f"link {number} to {', '.join(peers)} is down, and the cluster is using another link",
            "fix the cable, switch or firewall to restore redundancy; see: corosync-cfgtool -s",
            link=number,
            peers=peers,
        )
