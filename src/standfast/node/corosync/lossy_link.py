"""Measures the packet loss on this node's first link, and keeps the node out of the ring while that is heavy.

The probes are TCP handshakes with the ports that every cluster has open: the daemons' and the quorum server's. A
handshake that is not answered before the kernel repeats it has lost a packet. knet's own counters would not do, because
corosync refuses to read them while it synchronizes a ring, and they do not cover the quorum server.
The rule is in fencing/link_loss.py.
"""

import errno
import socket
import struct
from collections import deque
from collections.abc import Callable, Generator, Mapping
from contextlib import ExitStack, closing
from ipaddress import ip_address

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.model import Cluster
from standfast.fencing.link_loss import (
    PROBES_MAX,
    REJOIN_PERCENT,
    WITNESS,
    ProbeResult,
    compute_loss_percent,
    find_overdue_lease_ms,
    is_link_at_fault,
)
from standfast.ids import NodeId
from standfast.linux.waiting import pause
from standfast.node.corosync.corosync_process import resolve_addresses, resolve_names

INTERVAL_S = 0.01  # between two probes of one peer
ANSWER_INTERVALS = 25  # the time for an answer; the kernel repeats a handshake only after 1 s
RETRY_S = 2.0
REMEDY = "check its cable, switch port and network load; see: ip -s link"
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)
_IN_PROGRESS = (errno.EINPROGRESS, errno.EALREADY)
_RESULTS = {0: ProbeResult.ACCEPTED, errno.ECONNREFUSED: ProbeResult.REFUSED}

Endpoint = tuple[str, int]


def describe_lossy_link(cluster: Cluster, where: str, nodeid: NodeId, limit_percent: int) -> str:
    """Probe the peers, and return how this node's link is at fault, or "". Blocks for up to about 2 s.

    `where` names cluster.conf in messages. Raises ConfError, OSError.
    """
    endpoints = _list_endpoints(cluster, where, nodeid)
    probes: dict[NodeId, list[ProbeResult]] = {peer: [] for peer in endpoints}
    with closing(probe_endpoints(endpoints)) as rounds:
        for results in rounds:
            for peer, result in results.items():
                probes[peer].append(result)
            is_at_fault = is_link_at_fault(cluster, nodeid, probes, limit_percent)
            if is_at_fault:
                percent = min(map(compute_loss_percent, probes.values()))
                return f"this node loses packets to all others: {percent}% of its probes get no answer"
            if is_at_fault is not None:
                break
    return ""


def wait_until_link_works(
    cluster: Cluster, where: str, nodeid: NodeId, report: Callable[[str], None]
) -> None:
    """Delay the start of corosync while this node would endanger the others' leases. Raises ConfError, OSError."""
    if find_overdue_lease_ms(cluster, nodeid) is None:
        return
    is_reported = False
    while problem := describe_lossy_link(cluster, where, nodeid, REJOIN_PERCENT):
        if not is_reported:
            report(f"{problem}, and joining would stall the cluster. This node waits; {REMEDY}")
        is_reported = True
        pause(RETRY_S)  # no event signals that the link has recovered


def probe_endpoints(endpoints: Mapping[NodeId, Endpoint]) -> Generator[dict[NodeId, ProbeResult]]:
    """Connect to all endpoints PROBES_MAX times, and yield the results of each round in order. Raises OSError."""
    pending: deque[dict[NodeId, _Handshake]] = deque()
    with ExitStack() as opened:
        for number in range(PROBES_MAX + ANSWER_INTERVALS):
            if number < PROBES_MAX:
                pending.append({peer: _Handshake(endpoint, opened) for peer, endpoint in endpoints.items()})
            pause(INTERVAL_S)
            for handshakes in pending:
                for handshake in handshakes.values():
                    handshake.poll()
            if number >= ANSWER_INTERVALS:
                yield {peer: handshake.finish() for peer, handshake in pending.popleft().items()}


class _Handshake:
    """One attempt to connect, which is aborted before its last packet, so that only the peer's kernel sees it.

    Completed connections would fill the queue of a busy server, whose kernel would then drop handshakes as a lossy link
    does. Source: tcp(7), TCP_QUICKACK; socket(7), SO_LINGER.
    """

    def __init__(self, endpoint: Endpoint, opened: ExitStack) -> None:
        family = socket.AF_INET6 if ip_address(endpoint[0]).version == 6 else socket.AF_INET
        self._endpoint = endpoint
        self._socket = opened.enter_context(socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        self._result: ProbeResult | None = None
        self.poll()

    def poll(self) -> None:
        """Begin the attempt, or collect its result: a repeated connect(2) does that."""
        if self._result is None and (error := self._socket.connect_ex(self._endpoint)) not in _IN_PROGRESS:
            self._result = _RESULTS.get(error, ProbeResult.LOST)
            self._socket.close()

    def finish(self) -> ProbeResult:
        """Give up, unless it has ended."""
        self._socket.close()
        return self._result or ProbeResult.LOST


def _list_endpoints(cluster: Cluster, where: str, nodeid: NodeId) -> dict[NodeId, Endpoint]:
    port, device = list_link_ports(cluster)[0], cluster.messaging.device
    endpoints = {
        peer: (own[0], port) for peer, own in resolve_addresses(cluster, where).items() if peer != nodeid
    }
    if device is not None and (addresses := resolve_names(cluster, (device.host,))[device.host].addresses):
        endpoints[WITNESS] = addresses[0], device.port
    return endpoints
