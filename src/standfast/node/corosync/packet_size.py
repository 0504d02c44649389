"""Tests with ICMP echo requests whether packets of the local interface's MTU reach the other nodes.

At startup, corosync copes with a switch that drops large packets silently; path_monitor.py covers later faults. But if
the local kernel rejects them with ENOBUFS, as on a virtual interface whose peer has a smaller MTU, corosync retries
the same packet forever and reaches no node.
Source: icmp(7), ip(7), ipv6(7); libknet/transport_udp.c of kronosnet 1.25 to 1.31, udp_transport_tx_sock_error.
"""

import errno
import os
import select
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from msgspec import Struct, json

from standfast.conf.model import Cluster
from standfast.errors import EngineError, StandfastError
from standfast.ids import NodeId
from standfast.node.corosync.corosync_process import read_cluster, resolve_addresses

ROUNDS = 3  # a single packet can also be rejected by a full queue or lost on a busy network
ROUND_S = 0.3
REPLY_S = 0.1  # the wait for replies while corosync runs
# A size counts as dropped if none of so many packets is answered, but most of the small ones between them are.
# Random loss of any rate produces that less than once in a million tests.
PAIRS, SMALL_REPLIES_MIN = 20, 15
_SMALL_BYTES = 64
_IP_BYTES_MAX = 65_535


class UndersizedPath(Struct, frozen=True):
    """A path to another node that does not carry packets of `size` bytes.

    `refused` means that the local kernel rejects them.
    """

    name: str
    address: str
    size: int
    refused: bool


class _IpFamilyConstants(Struct, frozen=True):
    """The constants that differ between IPv4 and IPv6. Those that Python does not name have their Linux values."""

    protocol: int
    level: int
    header: int  # length of the IP header
    request: int
    answer: int
    discover: int  # socket option for the path MTU discovery mode
    errors: int  # socket option that enables error reporting
    mtu: int


_FAMILIES = {
    socket.AF_INET: _IpFamilyConstants(socket.IPPROTO_ICMP, socket.IPPROTO_IP, 20, 8, 0, 10, 11, 14),
    socket.AF_INET6: _IpFamilyConstants(socket.IPPROTO_ICMPV6, socket.IPPROTO_IPV6, 40, 128, 129, 23, 25, 24),
}
_PROBE = 3  # IP_PMTUDISC_PROBE: never fragment, and ignore the cached path MTU


def check_local_packet_limit(cluster: Cluster, where: str, me: NodeId) -> None:
    """Raise EngineError if the local kernel would reject corosync's largest packets. `where` names cluster.conf."""
    if any(name == "knet_mtu" and size for name, size in cluster.messaging.totem.settings):
        return  # corosync sends nothing larger than knet_mtu
    for route in find_mtu_problems(cluster, where, me):
        if route.refused:
            raise EngineError(
                f"packets of {route.size} bytes cannot be sent to {route.name} ({route.address}): the local "
                "kernel rejects them, and corosync would retry forever; set the interface to the MTU of "
                f"the network (for example: ip link set eth0 mtu 1500), or set knet_mtu in {where} on every "
                'node: <totem knet_mtu="1300"/>',
                code="packets-refused",
            )


def find_mtu_problems(cluster: Cluster, where: str, me: NodeId) -> tuple[UndersizedPath, ...]:
    """Return the paths on which only small packets are answered; empty without raw socket permission. Raises ConfError."""
    addresses = resolve_addresses(cluster, where)
    names = {
        address: node.name
        for node in cluster.nodes
        if node.nodeid != me
        for address in addresses[node.nodeid]
    }
    found: list[UndersizedPath] = []
    for family in _FAMILIES:
        ours = [address for address in names if _get_family(address) == family]
        try:
            with _open_icmp_socket(family) as echo:
                near, _ = _ping_addresses(echo, dict.fromkeys(ours, _SMALL_BYTES))
                sizes = {address: _read_route_mtu(family, address) for address in ours if address in near}
                answered, refused = _ping_addresses(echo, sizes)
        except PermissionError:
            return ()
        except OSError:
            continue  # this address family is unavailable
        found += [
            UndersizedPath(names[address], address, size, address in refused)
            for address, size in sizes.items()
            if address not in answered
        ]
    return tuple(found)


def update_path_limits(
    addresses: Collection[str], known: Mapping[str, int], size_max: int, on_found: Callable[[], None]
) -> dict[str, int]:
    """Return the largest packet size of each path that silently drops packets which corosync may send.

    `known` is the previous result, and `size_max` is the configured knet_mtu or 0. `on_found` is called as soon as a new
    limit is certain, before it is measured. A path that answers no echo request keeps its previous result.
    """

    def read_full_size(address: str) -> int:
        try:
            return min(_read_route_mtu(_get_family(address), address), size_max or _IP_BYTES_MAX)
        except OSError:  # no route
            return _SMALL_BYTES

    full = {address: read_full_size(address) for address in addresses}
    replies = _count_replies({at: {size, known.get(at, size), _SMALL_BYTES} for at, size in full.items()})
    limits = {at: known[at] for at, size in full.items() if at in known and not replies[at, size]}
    in_use = {at: limits.get(at, size) for at, size in full.items()}
    suspects = {
        at: size for at, size in in_use.items() if replies[at, _SMALL_BYTES] and not replies[at, size]
    }
    replies = _count_replies({at: (size, _SMALL_BYTES) * PAIRS for at, size in suspects.items()})
    dropped = {
        at: size
        for at, size in suspects.items()
        # A router that reports its MTU has lowered that of the route by now, and knet follows it.
        if not replies[at, size]
        and replies[at, _SMALL_BYTES] >= SMALL_REPLIES_MIN
        and size <= read_full_size(at)
    }
    if dropped:
        on_found()
    return limits | _measure_limits(dropped)


def _measure_limits(dropped: Mapping[str, int]) -> dict[str, int]:
    """Return the largest size that each address answers, by bisection below a size that it does not answer."""
    good, bad = dict.fromkeys(dropped, _SMALL_BYTES), dict(dropped)
    while sizes := {at: (good[at] + bad[at]) // 2 for at in dropped if bad[at] - good[at] > 1}:
        replies = _count_replies({at: (size,) * ROUNDS for at, size in sizes.items()})
        for at, size in sizes.items():
            (good if replies[at, size] else bad)[at] = size
    return good


def _count_replies(sizes: Mapping[str, Collection[int]]) -> Counter[tuple[str, int]]:
    """Send echo requests of these sizes to each address, and count the replies by address and size."""
    replies: Counter[tuple[str, int]] = Counter()
    echoes: dict[int, tuple[socket.socket, str]] = {}
    poller, sent = select.poll(), 0
    with ExitStack() as opened:
        for address, own in sizes.items():
            with suppress(OSError):  # no route, or no permission for raw sockets
                family = _get_family(address)
                echo = opened.enter_context(_open_icmp_socket(family))
                echo.setsockopt(_FAMILIES[family].level, _FAMILIES[family].errors, 0)
                echo.connect(_make_socket_address(address))  # other nodes' packets must not fill its buffer
                echoes[echo.fileno()] = echo, address
                poller.register(echo, select.POLLIN)
                sent += sum(_send_echo_request(echo, address, size, n) for n, size in enumerate(own))
        deadline = time.monotonic() + REPLY_S
        # Replies that are queued at the deadline are still read, because this thread may have been stalled.
        while replies.total() < sent and (ready := poller.poll(max(0, deadline - time.monotonic()) * 1000)):
            for descriptor, _ in ready:
                echo, address = echoes[descriptor]
                if reply := _receive_echo_reply(echo):
                    replies[address, reply[1]] += 1
    return replies


def _get_family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _ping_addresses(echo: socket.socket, sizes: Mapping[str, int]) -> tuple[frozenset[str], frozenset[str]]:
    """Ping each address with its size and with retries. Return those that answered, and those rejected in every round."""
    waiting, refused = {_strip_scope(address): address for address in sizes}, frozenset(sizes)
    for number in range(ROUNDS):
        refused &= frozenset(
            address
            for address in waiting.values()
            if not _send_echo_request(echo, address, sizes[address], number)
        )
        deadline = time.monotonic() + ROUND_S
        while set(waiting.values()) - refused and (left_s := deadline - time.monotonic()) > 0:
            if select.select((echo,), (), (), left_s)[0] and (reply := _receive_echo_reply(echo)):
                waiting.pop(reply[0], None)
    missing = frozenset(waiting.values())
    return frozenset(sizes) - missing, refused & missing


def _open_icmp_socket(family: socket.AddressFamily) -> socket.socket:
    kind = _FAMILIES[family]
    echo = socket.socket(family, socket.SOCK_RAW, kind.protocol)
    echo.setsockopt(kind.level, kind.discover, _PROBE)
    echo.setsockopt(kind.level, kind.errors, 1)
    echo.setblocking(False)
    return echo


def _send_echo_request(echo: socket.socket, address: str, size: int, number: int) -> bool:
    """Send one echo request of `size` bytes including headers. Return False if the kernel rejects it with ENOBUFS."""
    kind = _FAMILIES[socket.AddressFamily(echo.family)]
    head = bytes((kind.request, 0, 0, 0)) + _get_echo_identifier() + number.to_bytes(2, "big")
    packet = head + bytes(size - kind.header - len(head))
    if echo.family == socket.AF_INET:
        packet = packet[:2] + _compute_icmp_checksum(packet) + packet[4:]
    try:
        echo.sendto(packet, _make_socket_address(address))
    except OSError as failure:
        return failure.errno != errno.ENOBUFS
    return True


def _receive_echo_reply(echo: socket.socket) -> tuple[str, int] | None:
    """Receive one packet. Return its sender and size if it is an echo reply for this process."""
    kind = _FAMILIES[socket.AddressFamily(echo.family)]
    try:
        data, sender = echo.recvfrom(_IP_BYTES_MAX)
    except OSError:  # an error caused by an earlier packet
        return None
    if echo.family == socket.AF_INET:
        data = data[4 * (data[0] & 0x0F) :]
    is_reply = data[:1] == bytes((kind.answer,)) and data[4:6] == _get_echo_identifier()
    return (_strip_scope(str(sender[0])), kind.header + len(data)) if is_reply else None


def _read_route_mtu(family: socket.AddressFamily, address: str) -> int:
    """Return the local MTU of the route to an address."""
    kind = _FAMILIES[family]
    with socket.socket(family, socket.SOCK_DGRAM) as route:
        route.connect(_make_socket_address(address))  # nothing is sent
        return min(route.getsockopt(kind.level, kind.mtu), _IP_BYTES_MAX)


def _make_socket_address(address: str) -> tuple[Any, ...]:
    return socket.getaddrinfo(address, None, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)[0][4]


def _strip_scope(address: str) -> str:
    return address.partition("%")[0]


def _get_echo_identifier() -> bytes:
    return (os.getpid() & 0xFFFF).to_bytes(2, "big")


def _compute_icmp_checksum(packet: bytes) -> bytes:
    """The Internet checksum. Source: RFC 1071."""
    padded = packet + bytes(len(packet) % 2)
    total = sum(int.from_bytes(padded[place : place + 2], "big") for place in range(0, len(padded), 2))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return (~total & 0xFFFF).to_bytes(2, "big")


def main(argv: Sequence[str]) -> int:
    """Print the paths with MTU problems as JSON, for `standfast doctor`. `argv` is cluster.conf's path and the node id."""
    file, nodeid = argv
    try:
        routes = find_mtu_problems(read_cluster(Path(file)), file, NodeId(int(nodeid)))
    except StandfastError:
        return 1  # other checks report errors in the file or in name resolution
    sys.stdout.write(json.encode(routes).decode() + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
