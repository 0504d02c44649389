"""Decides which node withdraws in a partial network partition: two nodes lose contact, but a third reaches both.

No corosync ring can contain all three, and no ring is stable while all three are active, so the cluster makes no
decisions. The node that is missing from the others' ring therefore stays out until it reaches every member.
Source: docs/dev/decisions/partial-partitions.md.

A firewall between two nodes may allow TCP but block corosync's UDP. Before corosync starts, UDP is therefore
tested by listening for the pings that peers also send to offline nodes. The same pings show that a node which
sends no node list is running corosync, and may be in a ring.
Source: corosync.conf(5), knet_ping_interval.
"""

import select
import socket
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import ExitStack
from ipaddress import ip_address

from msgspec import Struct

from standfast.conf.corosync.ports import Protocol, list_link_ports
from standfast.conf.corosync.timers import (
    KNET_TICK_MS,
    WITHDRAWAL_CHECKS,
    compute_effective_token_ms,
    compute_ping_timers,
)
from standfast.conf.messaging import LinkSettings
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.linux.waiting import pause
from standfast.node.corosync.active_key import compute_fingerprint
from standfast.node.corosync.corosync_process import get_key_path, resolve_addresses
from standfast.node.corosync.node_list_sharing import (
    ASK_S_MAX,
    NodeListReplies,
    PeerCorosyncConf,
    query_node_lists,
)

RETRY_S = 2.0  # retry interval while a node waits for a link
# At startup, the extra time for a busy node to reply while another is unreachable. Starting without its reply could
# stall the cluster until this node withdraws again.
STARTUP_EXTENSION_S = 8.0
NODE_LIST_WAIT_S = 15.0  # long enough for a daemon to start or restart
NODE_LIST_RETRY_S = 0.5
PINGS = 3  # ping intervals to wait before a node counts as silent
_DATAGRAM_BYTES_MAX = 65_536


class PartialPartition(Struct, frozen=True, kw_only=True):
    """A partial partition: a ring with a majority of the votes excludes this node, which cannot reach all its members.

    `missing` names the unreachable members, and `reporter` names a node that reaches both sides.
    """

    reporter: str
    missing: tuple[str, ...]

    @property
    def description(self) -> str:
        """A description of the partition for the operator."""
        missing = ", ".join(self.missing)
        return f"{missing} and this node cannot reach each other, but {self.reporter} reaches both"


class NodeListWait(Struct, frozen=True, kw_only=True):
    """Why a starting node asks for the node list again. If `is_limited`, it gives up after NODE_LIST_WAIT_S."""

    message: str
    is_limited: bool


class WithdrawalTimer:
    """Decides when a running node withdraws: once checks have found it excluded for long enough, and none has not.

    Watchdog leases cover that time, but no more. So it is measured by the clock, and a check that learns nothing, because
    a reply was late or had no ring, neither ends nor extends it.
    """

    def __init__(self) -> None:
        self._since_s: float | None = None

    def record_check(self, partition: PartialPartition | None, began_s: float, period_s: float) -> bool:
        """Record the result of a check that learned a ring, or needed none. Return True if the node must withdraw."""
        if partition is None:
            self._since_s = None
            return False
        if self._since_s is None:
            self._since_s = began_s
        # Half a period allows for a first check that began late.
        return began_s - self._since_s >= (WITHDRAWAL_CHECKS - 1.5) * period_s


def find_partial_partition(
    cluster: Cluster, nodeid: NodeId, peer_confs: Iterable[PeerCorosyncConf], missing: Collection[str]
) -> PartialPartition | None:
    """Return the partial partition that keeps this node out of the others' ring, or None.

    `missing` names the nodes that this node cannot reach.
    """
    for peer_conf in peer_confs:
        ring = [node for node in cluster.nodes if node.nodeid in peer_conf.ring]
        has_majority = _has_majority(cluster, {node.name for node in ring})
        partition = tuple(node.name for node in ring if node.name in missing)
        if has_majority and partition and nodeid not in peer_conf.ring:
            return PartialPartition(reporter=peer_conf.sender, missing=partition)
    return None


def list_unreported_nodes(cluster: Cluster, nodeid: NodeId, answers: NodeListReplies) -> frozenset[str]:
    """Return the other nodes that may be in a ring that no reply describes; none if the replies cover a majority."""
    in_rings = {member for peer_conf in answers.peer_confs for member in peer_conf.ring}
    reported = {node.name for node in cluster.nodes if node.nodeid in in_rings}
    if _has_majority(cluster, reported):
        return frozenset()
    return (
        frozenset(node.name for node in cluster.nodes if node.nodeid != nodeid) - reported - answers.other_key
    )


def decide_node_list_wait(
    cluster: Cluster, running: frozenset[str], unreachable: frozenset[str]
) -> NodeListWait | None:
    """Return why a starting node must ask again, or None.

    Of the unreported nodes, `running` send corosync's pings, and `unreachable` do not respond over TCP.
    The wait has no limit if nodes without a working daemon may form a majority ring with nodes that are cut off.
    That delays no cold start, because the remaining daemons are a minority. Behind a firewall, however, a daemon may
    work and need this node for quorum.
    """
    if not running:
        return None
    without_daemon, missing = running - unreachable, unreachable - running
    problem = (
        f"corosync is running on {', '.join(sorted(without_daemon or running))}, but no node list has arrived"
    )
    remedy = (
        "run there: standfast node start"
        if without_daemon
        else f"open port {list_link_ports(cluster)[0]}/tcp (standfast cluster ports)"
    )
    if without_daemon and missing and _has_majority(cluster, without_daemon | missing):
        risk = f"joining without a link to {', '.join(sorted(missing))} could stall the cluster"
        return NodeListWait(message=f"{problem}, and {risk}. This node waits; {remedy}", is_limited=False)
    return NodeListWait(
        message=f"{problem}. This node waits up to {NODE_LIST_WAIT_S:.0f} s; {remedy}", is_limited=True
    )


def query_peer_node_lists(
    cluster: Cluster,
    where: str,
    others: Collection[NodeId],
    fingerprint: str = "",
    *,
    limit_s: float = ASK_S_MAX,
    extension_s: float = 0.0,
) -> NodeListReplies:
    """Request the node list from the nodes `others`. `where` names cluster.conf in messages. Raises ConfError, OSError."""
    addresses = resolve_addresses(cluster, where)
    peers = [(node.name, addresses[node.nodeid][0]) for node in cluster.nodes if node.nodeid in others]
    return query_node_lists(
        peers,
        list_link_ports(cluster)[0],
        cluster.name,
        get_key_path(cluster),
        limit_s,
        fingerprint=fingerprint,
        extension_s=extension_s,
    )


def wait_until_ring_reachable(
    cluster: Cluster, where: str, nodeid: NodeId, report: Callable[[str], None]
) -> NodeListReplies:
    """Query the other nodes until the running ones have replied and no partial partition excludes this node.

    Return their replies. `report` receives the reason for waiting before each retry. Raises ConfError, OSError.
    """
    others = {node.nodeid for node in cluster.nodes} - {nodeid}
    deadline = time.monotonic() + NODE_LIST_WAIT_S
    # Every cold start listens this long, so it covers a single ping.
    listen_s = compute_ping_wait_s(cluster) / PINGS + 2 * KNET_TICK_MS / 1000
    while True:
        fingerprint = compute_fingerprint(get_key_path(cluster))
        answers = query_peer_node_lists(cluster, where, others, fingerprint, extension_s=STARTUP_EXTENSION_S)
        protocol = Protocol.TCP
        partition = find_partial_partition(cluster, nodeid, answers.peer_confs, answers.unreachable)
        if partition is None:
            partition = _find_udp_partition(cluster, where, nodeid, answers.peer_confs)
            protocol = Protocol.UDP
        if partition is not None:
            report(
                f"{partition.description}: joining would stall the cluster. This node waits; fix the link, or open "
                f"port {list_link_ports(cluster)[0]}/{protocol} (standfast cluster ports)"
            )
            pause(RETRY_S)  # no event signals that the link has recovered
            deadline = time.monotonic() + NODE_LIST_WAIT_S
            continue
        unreported = list_unreported_nodes(cluster, nodeid, answers)
        running = unreported - _find_silent_peers(cluster, where, nodeid, unreported, listen_s)
        wait = decide_node_list_wait(cluster, running, answers.unreachable & unreported)
        if wait is None or (wait.is_limited and time.monotonic() >= deadline):
            if answers.other_key:
                report(
                    f"corosync on {', '.join(sorted(answers.other_key))} uses a key that differs from "
                    f"{get_key_path(cluster)} here"
                )
            return answers
        report(wait.message)
        if not wait.is_limited:  # a lost ping must not end this wait
            listen_s = max(listen_s, compute_ping_wait_s(cluster))
        pause(NODE_LIST_RETRY_S)


def _has_majority(cluster: Cluster, names: Collection[str]) -> bool:
    votes = {node.name: node.votes for node in cluster.nodes}
    return 2 * sum(votes[name] for name in names) > sum(votes.values())


def _find_silent_peers(
    cluster: Cluster, where: str, nodeid: NodeId, names: Collection[str], limit_s: float
) -> frozenset[str]:
    if not names:
        return frozenset()
    addresses = resolve_addresses(cluster, where)
    peers = {node.name: addresses[node.nodeid] for node in cluster.nodes if node.name in names}
    links = tuple(zip(addresses[nodeid], list_link_ports(cluster), strict=False))
    return find_silent_nodes(links, peers, limit_s)


def _find_udp_partition(
    cluster: Cluster, where: str, nodeid: NodeId, peer_confs: Collection[PeerCorosyncConf]
) -> PartialPartition | None:
    """Return a partial partition that affects only UDP, although TCP reaches all ring members; otherwise None.

    A node that receives UDP from no member cannot disturb the ring, so that case does not count.
    """
    ring = {other for peer_conf in peer_confs for other in peer_conf.ring} - {nodeid}
    members = {node.name for node in cluster.nodes if node.nodeid in ring}
    silent = _find_silent_peers(cluster, where, nodeid, members, compute_ping_wait_s(cluster))
    return find_partial_partition(cluster, nodeid, [b for b in peer_confs if b.sender not in silent], silent)


def compute_ping_wait_s(cluster: Cluster) -> float:
    """Return the longest time to wait for pings from the other nodes."""
    links = (LinkSettings(number=0), *cluster.messaging.totem.links)
    token_ms = compute_effective_token_ms(cluster)
    return PINGS * max(compute_ping_timers(token_ms, link).interval_ms for link in links) / 1000


def find_silent_nodes(
    own: Collection[tuple[str, int]], others: Mapping[str, Collection[str]], limit_s: float
) -> frozenset[str]:
    """Return the names of the nodes from which no datagram arrives within `limit_s`.

    `own` holds the addresses and ports of this node's links, and `others` maps node names to addresses. The call
    returns early once every node has sent a datagram. Raises OSError.
    """
    names = {_normalize_address(address): name for name, addresses in others.items() for address in addresses}
    silent = set(others)
    deadline = time.monotonic() + limit_s
    with ExitStack() as opened:
        links = [opened.enter_context(_bind_udp_socket(address, port)) for address, port in own]
        while silent and (left_s := deadline - time.monotonic()) > 0:
            for link in select.select(links, (), (), left_s)[0]:
                _, sender = link.recvfrom(_DATAGRAM_BYTES_MAX)
                silent.discard(names.get(_normalize_address(sender[0]), ""))
    return frozenset(silent)


def _bind_udp_socket(address: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ip_address(address).version == 6 else socket.AF_INET
    link = socket.socket(family, socket.SOCK_DGRAM)
    try:
        link.bind((address, port))
    except OSError:
        link.close()
        raise
    return link


def _normalize_address(address: str) -> str:
    return str(ip_address(address.partition("%")[0]))
