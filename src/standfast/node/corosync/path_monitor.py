"""Monitors the paths to the other nodes for packet loss and dropped large packets, and makes corosync's packets fit.

If a path begins to drop large packets silently, knet takes many minutes to notice, and meanwhile one large message
stalls the whole ring. A write to `totem.knet_mtu` makes knet fragment its messages at once.
Source: docs/dev/decisions/packet-size.md.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import closing, suppress
from itertools import count

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.model import Cluster
from standfast.engine.corosync.blocking import call_in_background
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import (
    STATISTICS,
    CmapConnection,
    read_cmap,
    read_node_addresses,
    write_cmap,
)
from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.node.corosync.knet_links import Link
from standfast.node.corosync.packet_loss import LossEstimator
from standfast.node.corosync.packet_size import update_path_limits
from standfast.node.corosync.retransmissions import KNET_MTU_MIN, RetransmissionTracker
from standfast.wire.health import Check, WarningFields

POLL_S = 0.25  # of the retransmissions; corosync breaks the ring up after a second or two of them
POLLS_PER_ECHO = 4
POLLS_PER_SAMPLE = 8  # of knet's counters
_MTU_KEY = "totem.knet_mtu"
_RETRANSMISSIONS_KEY = "stats.srp.mcast_retx"
_COUNTERS = ("connected", "mtu", "tx_ping_retries", "tx_ping_packets", "rx_pong_packets")
_MTU_REMEDY = (
    "give all interfaces and switches on the path the same MTU, or let large pings through its firewall, "
    "then run: standfast doctor"
)
_UNKNOWN_LIMIT = WarningFields(
    "a path to another node drops corosync's large packets, so corosync now sends smaller ones",
    "check the MTU of all interfaces and switches; with ping allowed between the nodes, standfast status names the path",
)


class PathMonitor:
    """Tests the connected links in a thread of its own, which works without quorum and beside a busy event loop."""

    def __init__(self, nodeid: NodeId, cluster: Callable[[], Cluster]) -> None:
        self._nodeid = nodeid
        self._cluster = cluster
        self._stopped = threading.Event()
        self._addresses: dict[Link, str] = {}  # of the connected links
        self._losses: dict[Link, LossEstimator] = {}
        self._limits: dict[str, int] = {}  # by address
        self._payload = 0  # the smallest that knet uses on a connected link
        self._retransmissions = RetransmissionTracker()
        self._may_be_limited = True  # an earlier daemon may have left a limit
        self.warnings: tuple[tuple[Check, WarningFields], ...] = ()

    async def run(self) -> None:
        """Monitor the paths until cancelled."""
        call_in_background(self._poll_until_stopped)
        try:
            await asyncio.Event().wait()
        finally:
            self._stopped.set()

    def _poll_until_stopped(self) -> None:
        while not self._stopped.wait(POLL_S * POLLS_PER_ECHO):
            # Other checks report an unresponsive corosync and a shortage of descriptors or memory.
            with (
                suppress(StandfastError, CorosyncError, OSError, MemoryError),
                closing(CmapConnection(STATISTICS)) as statistics,
            ):
                for poll in count():
                    cluster = self._cluster()
                    if poll % POLLS_PER_SAMPLE == 0:
                        self._sample_links(cluster, statistics)
                    self._check_retransmissions(cluster, statistics)
                    if poll % POLLS_PER_ECHO == 0:
                        self._test_packet_sizes(cluster)
                        self._update_warnings(cluster)
                    if self._stopped.wait(POLL_S):
                        return

    def _sample_links(self, cluster: Cluster, statistics: CmapConnection) -> None:
        links = len(list_link_ports(cluster))
        losses: dict[Link, LossEstimator] = {}
        payloads = []
        for nodeid in {node.nodeid for node in cluster.nodes} - {self._nodeid}:
            for number in range(links):
                keys = [f"stats.knet.node{nodeid}.link{number}.{name}" for name in _COUNTERS]
                found = statistics.read(keys)
                is_connected, payload, retries, sends, replies = (int(found.get(key, 0)) for key in keys)
                if is_connected:
                    payloads.append(payload)
                    losses[nodeid, number] = self._losses.get((nodeid, number)) or LossEstimator()
                    # knet also counts a send that it had to repeat, as after an ICMP error from a stopped node.
                    losses[nodeid, number].record_counters(sends - retries, replies)
        self._losses, self._payload = losses, min(payloads, default=0)
        if losses.keys() != self._addresses.keys():
            known = read_node_addresses(len(cluster.nodes), links)
            self._addresses = {(peer, n): known[peer][n] for peer, n in losses if n in known.get(peer, ())}

    def _check_retransmissions(self, cluster: Cluster, statistics: CmapConnection) -> None:
        total = int(statistics.read((_RETRANSMISSIONS_KEY,)).get(_RETRANSMISSIONS_KEY, 0))
        # On a lossy link, more fragments would make a large message even less likely to arrive.
        has_other_cause = bool(self._limits) or any(loss.is_suspected for loss in self._losses.values())
        before = self._retransmissions.knet_mtu
        self._retransmissions.record_reading(
            time.monotonic(), total, self._payload, has_other_cause=has_other_cause
        )
        if self._retransmissions.knet_mtu != before:
            self._fit_packet_size(cluster)

    def _test_packet_sizes(self, cluster: Cluster) -> None:
        self._limits = update_path_limits(
            self._addresses.values(),
            self._limits,
            _get_configured_mtu(cluster),
            lambda: self._set_knet_mtu(KNET_MTU_MIN),
        )
        self._fit_packet_size(cluster)  # even without a change, because a reload removes the limit

    def _fit_packet_size(self, cluster: Cluster) -> None:
        """Limit corosync's packets to what every path carries, or restore the configured size."""
        if self._limits:
            self._set_knet_mtu(max(KNET_MTU_MIN, min(self._limits.values())))
        elif self._retransmissions.knet_mtu is not None:
            self._set_knet_mtu(self._retransmissions.knet_mtu)
        elif self._may_be_limited:
            self._set_knet_mtu(_get_configured_mtu(cluster))
            self._may_be_limited = False

    def _set_knet_mtu(self, size: int) -> None:
        self._may_be_limited = True
        if read_cmap(_MTU_KEY).get(_MTU_KEY, 0) != size:
            write_cmap(_MTU_KEY, size)

    def _update_warnings(self, cluster: Cluster) -> None:
        unknown = ((Check.NETWORK_PATH, _UNKNOWN_LIMIT),) if self._retransmissions.is_confirmed else ()
        self.warnings = unknown + tuple(
            describe_faulty_paths(
                {node.nodeid: node.name for node in cluster.nodes},
                self._losses.keys(),
                limits={link: self._limits[at] for link, at in self._addresses.items() if at in self._limits},
                losses={link: loss.percent for link, loss in self._losses.items() if loss.percent},
            )
        )


def _get_configured_mtu(cluster: Cluster) -> int:
    return dict(cluster.messaging.totem.settings).get("knet_mtu", 0)


def describe_faulty_paths(
    names: Mapping[NodeId, str],
    connected: Collection[Link],
    *,
    limits: Mapping[Link, int],
    losses: Mapping[Link, int],
) -> Iterator[tuple[Check, WarningFields]]:
    """Yield a warning for each link with a size limit in bytes or a loss in percent.

    Both ends of a path see its fault. It is attributed to this node only if it affects several peers, and all of them.
    """

    def group_by_link(faults: Mapping[Link, int]) -> Iterator[tuple[Check, str, Collection[int]]]:
        for number in sorted({n for peer, n in faults if peer in names}):
            found = {
                names[peer]: value for (peer, n), value in faults.items() if n == number and peer in names
            }
            is_local = 1 < len(found) == sum(n == number for _, n in connected)
            check = Check.NETWORK if is_local else Check.NETWORK_PATH
            yield check, f"link {number} to {', '.join(sorted(found))}", found.values()

    for check, path, sizes in group_by_link(limits):
        effect = (
            "so corosync now sends smaller ones"
            if min(sizes) >= KNET_MTU_MIN
            else f"but corosync needs {KNET_MTU_MIN} bytes"
        )
        problem = f"{path} drops packets larger than {min(sizes)} bytes, {effect}"
        yield check, WarningFields(problem, _MTU_REMEDY)
    for check, path, percents in group_by_link(losses):
        problem = f"{path} loses packets: about {max(percents)}% of corosync's pings get no reply"
        remedy = "check the cables, switch ports and network load; see: ip -s link"
        yield check, WarningFields(problem, remedy)
