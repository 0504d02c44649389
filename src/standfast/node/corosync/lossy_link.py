"""Measures the packet loss on this node's first link, and keeps the node out of the ring while that is heavy.

The probes are TCP handshakes with the ports that every cluster has open: the daemons' and the quorum server's. A
handshake that is not answered before the kernel repeats it has lost a packet. knet's own counters would not do, because
corosync refuses to read them while it synchronizes a ring, and they do not cover the quorum server.
The rule is in fencing/link_loss.py.
"""

import errno
import socket
import struct
import time
from collections import deque
from collections.abc import Callable, Collection, Generator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from ipaddress import ip_address
from itertools import islice

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.model import Cluster
from standfast.fencing.link_loss import (
    CLEAN_PERCENT,
    PATIENCE_SERIES,
    PROBES_MAX,
    PROBES_MIN,
    REJOIN_PERCENT,
    WITNESS,
    ProbeResult,
    compute_loss_percent,
    find_lossy_peer,
    find_overdue_lease_ms,
    is_link_at_fault,
    is_loss_steady,
    is_peer_staying,
    list_clean_peers,
    must_yield_path,
)
from standfast.ids import NodeId
from standfast.linux.waiting import pause
from standfast.node.corosync.corosync_process import get_key_path, resolve_addresses, resolve_names
from standfast.node.corosync.node_list_sharing import query_node_lists

INTERVAL_S = 0.01  # between two probes of one peer
ANSWER_S = 0.25  # the least time for an answer
RETRY_S = 2.0
OPINION_S_MAX = 3.0  # for a third node to probe a peer
PROBES_S_MAX = 20.0  # for any function of this module that returns a result
REMEDY = "check its cable, switch port and network load; see: ip -s link"
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)
_BURST_MAX = 10  # probes of one peer at a time
_RETRANSMISSIONS = struct.Struct("100xI")  # tcpi_total_retrans in struct tcp_info
_IN_PROGRESS = (errno.EINPROGRESS, errno.EALREADY)
_RESULTS = {0: ProbeResult.ACCEPTED, errno.ECONNREFUSED: ProbeResult.REFUSED}

Endpoint = tuple[str, int]


def describe_lossy_link(
    cluster: Cluster, where: str, nodeid: NodeId, limit_percent: int, *, is_joining: bool = False
) -> str:
    """Probe the peers, and return the loss for which this node must stay out, or "". Blocks for a few seconds.

    `where` names cluster.conf in messages. One of two nodes that `is_joining` yields whatever its ID.
    Raises ConfError, OSError.
    """
    endpoints = _list_endpoints(cluster, where, nodeid)
    probes: dict[NodeId, list[ProbeResult]] = {peer: [] for peer in endpoints}
    with closing(probe_endpoints(endpoints)) as rounds:
        for results in rounds:
            for peer, result in results.items():
                probes[peer].append(result)
            if is_link_at_fault(cluster, nodeid, probes, limit_percent):
                percent = min(map(compute_loss_percent, probes.values()))
                return f"this node loses packets to all others: {percent}% of its probes get no answer"
            clean = list_clean_peers(probes, CLEAN_PERCENT)
            suspect = find_lossy_peer(cluster, nodeid, probes, limit_percent)
            if len(clean) == len(probes):
                return ""
            if clean and suspect is not None:
                break
        else:
            return ""
    if clean == [WITNESS]:
        if not is_joining and nodeid < suspect:
            return ""
        return _describe_lossy_pair(
            cluster, suspect, endpoints[suspect], 1 if is_joining else PATIENCE_SERIES
        )
    return _describe_lossy_path(
        cluster, nodeid, suspect, {peer: endpoints[peer] for peer in (*clean, suspect)}
    )


def describe_obstacle_to_joining(cluster: Cluster, where: str, nodeid: NodeId) -> str:
    """Return the loss with which this node would endanger the others' leases, or "". Raises ConfError, OSError."""
    if find_overdue_lease_ms(cluster, nodeid) is None:
        return ""
    return describe_lossy_link(cluster, where, nodeid, REJOIN_PERCENT, is_joining=True)


def is_path_clean(nodeid: NodeId, endpoint: Endpoint) -> bool:
    """Return True if hardly any probe to that node is lost. Blocks for about 1 s. Raises OSError."""
    with closing(probe_endpoints({nodeid: endpoint})) as rounds:
        results = [results[nodeid] for results in islice(rounds, PROBES_MIN)]
    return compute_loss_percent(results) < CLEAN_PERCENT


def find_closed_peers(cluster: Cluster, where: str, nodeid: NodeId, peers: Collection[NodeId]) -> set[NodeId]:
    """Return those of the peers that accept no probe at all. Raises ConfError, OSError."""
    endpoints = {peer: at for peer, at in _list_endpoints(cluster, where, nodeid).items() if peer in peers}
    closed = set(endpoints)
    with closing(probe_endpoints(endpoints)) as rounds:
        while closed and (results := next(rounds, None)):
            closed -= {peer for peer, result in results.items() if result is ProbeResult.ACCEPTED}
    return closed


def wait_until_link_works(
    cluster: Cluster, where: str, nodeid: NodeId, report: Callable[[str], None]
) -> None:
    """Delay the start of corosync while this node would endanger the others' leases. Raises ConfError, OSError."""
    is_reported = False
    while problem := describe_obstacle_to_joining(cluster, where, nodeid):
        if not is_reported:
            report(f"{problem}, and joining would stall the cluster. This node waits; {REMEDY}")
        is_reported = True
        pause(RETRY_S)  # no event signals that the link has recovered


def probe_endpoints(endpoints: Mapping[NodeId, Endpoint]) -> Generator[dict[NodeId, ProbeResult]]:
    """Connect to all endpoints PROBES_MAX times, and yield the results of each round in order. Raises OSError."""
    pending: deque[tuple[float, dict[NodeId, _Handshake]]] = deque()
    began_s, sent = time.monotonic(), 0
    with ExitStack() as opened:
        while pending or sent < PROBES_MAX:
            # The clock sets the pace, because a busy machine oversleeps, and the other nodes' leases run out meanwhile.
            due = min(PROBES_MAX, sent + _BURST_MAX, 1 + int((time.monotonic() - began_s) / INTERVAL_S))
            while sent < due:
                handshakes = {peer: _Handshake(endpoint, opened) for peer, endpoint in endpoints.items()}
                pending.append((time.monotonic() + ANSWER_S, handshakes))
                sent += 1
            pause(INTERVAL_S)
            now_s = time.monotonic()
            for _, handshakes in pending:
                for handshake in handshakes.values():
                    handshake.poll()
            while pending and pending[0][0] <= now_s:
                yield {peer: handshake.finish() for peer, handshake in pending.popleft()[1].items()}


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
            # The kernel repeats a lost packet after 1 s, which a stalled thread must not take for an answer.
            info = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _RETRANSMISSIONS.size)
            (repeats,) = _RETRANSMISSIONS.unpack(info)
            self._result = ProbeResult.LOST if repeats else _RESULTS.get(error, ProbeResult.LOST)
            self._socket.close()

    def finish(self) -> ProbeResult:
        """Give up, unless it has ended."""
        self._socket.close()
        return self._result or ProbeResult.LOST


def _describe_lossy_pair(cluster: Cluster, peer: NodeId, endpoint: Endpoint, series: int) -> str:
    """Return why this node must yield to its only peer, or "" if that peer withdraws or the loss ends meanwhile."""
    results: list[ProbeResult] = []
    for _ in range(series):
        results = [latest[peer] for latest in probe_endpoints({peer: endpoint})]
        if not is_peer_staying(results):
            return ""
    (name,) = (node.name for node in cluster.nodes if node.nodeid == peer)
    return (
        f"the path between this node and {name} loses packets: {compute_loss_percent(results)}% of the probes "
        "get no answer, but the quorum server answers"
    )


def _describe_lossy_path(
    cluster: Cluster, nodeid: NodeId, suspect: NodeId, endpoints: Mapping[NodeId, Endpoint]
) -> str:
    """Ask the other `endpoints` to probe the suspect, and return why this end of the path must withdraw, or "".

    This node keeps probing meanwhile, because a link that flaps or has just been repaired would look clean to them.
    """
    names = {node.nodeid: node.name for node in cluster.nodes}
    others = [(names[peer], at[0]) for peer, at in endpoints.items() if peer not in (WITNESS, suspect)]
    port, key = list_link_ports(cluster)[0], get_key_path(cluster)
    results: list[ProbeResult] = []
    with ThreadPoolExecutor(1) as executor, closing(probe_endpoints({suspect: endpoints[suspect]})) as rounds:
        query = executor.submit(
            query_node_lists, others, port, cluster.name, key, OPINION_S_MAX, suspect=suspect
        )
        while not query.done():
            if (latest := next(rounds, None)) is None:
                return ""
            results.append(latest[suspect])
    for answer in query.result().peer_confs:
        if (
            answer.reaches_suspect
            and is_loss_steady(results)
            and must_yield_path(nodeid, suspect, answer.ring)
        ):
            return (
                f"the path between this node and {names[suspect]} loses packets: {compute_loss_percent(results)}% of "
                f"the probes get no answer, but {answer.sender} reaches both"
            )
    return ""


def _list_endpoints(cluster: Cluster, where: str, nodeid: NodeId) -> dict[NodeId, Endpoint]:
    port, device = list_link_ports(cluster)[0], cluster.messaging.device
    endpoints = {
        peer: (own[0], port) for peer, own in resolve_addresses(cluster, where).items() if peer != nodeid
    }
    if device is not None and (addresses := resolve_names(cluster, (device.host,))[device.host].addresses):
        endpoints[WITNESS] = addresses[0], device.port
    return endpoints
