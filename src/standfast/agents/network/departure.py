"""Resets the TCP connections of virtual IPs that leave this node, so that their clients reconnect at once.

Until another node announces an address, clients still send to this one. One short-lived process answers them with
resets; silence would make them wait for a retransmission. No firewall rule is used, so a crash leaves nothing behind.
"""

import contextlib
import os
import select
import socket
import time
from collections.abc import Iterator, Sequence
from ipaddress import ip_address
from pathlib import Path

from standfast.agents.network import arp_packets, tcp_resets
from standfast.agents.network.address_claims import FilterSteps, attach_filter
from standfast.agents.network.bulk_changes import try_destroying_sockets
from standfast.agents.network.interfaces import Address, Interface
from standfast.linux.netlink_messages import RTM_NEWADDR, RTMGRP_IFADDR, parse_local_address, parse_messages

RESET_S_MAX = 3.0  # longer than a switchover; afterwards the address is simply absent
LINGER_S = 0.1  # after the announcement, for segments that were sent before their client had seen it
RESETTER_NAME = "vip-resetter"  # the process, as ps shows it

_ALL_PROTOCOLS = 3
_FRAME_BYTES = 256  # enough for all headers
_NETLINK_BYTES = 65536


def name_balancer_directory(address: Address) -> str:
    """Return the subdirectory of the run directory that has a file for each running lvs resource with this address."""
    return f"lvs/{address}"


def is_balanced(run_directory: Path, address: Address) -> bool:
    """Return whether the address has a virtual server. Its connections end on other machines, and can outlive a move."""
    return any((run_directory / name_balancer_directory(address)).glob("[!.]*"))


@contextlib.contextmanager
def reset_clients(places: Sequence[tuple[Interface, Address]]) -> Iterator[set[Address]]:
    """Reset the addresses' connections, and refuse new ones after the block, which must remove the addresses.

    The block adds to the yielded set those that it could not remove. Whatever the kernel or this process's privileges
    do not allow is skipped, because the stop must not fail for it.
    """
    with contextlib.ExitStack() as stack:
        links = _open_links(places, stack)
        try_destroying_sockets([address for _, address in places])
        kept: set[Address] = set()
        yield kept
        # Clients may have reconnected before their address was gone.
        try_destroying_sockets([address for _, address in places if address not in kept])
        removed = {link: set(addresses) - kept for link, addresses in links.items()}
        if any(removed.values()):
            with contextlib.suppress(OSError):
                _start_resetter(removed, stack)


def _open_links(
    places: Sequence[tuple[Interface, Address]], stack: contextlib.ExitStack
) -> dict[socket.socket, list[Address]]:
    """Return a raw socket for each interface and address family, with the addresses whose frames it receives."""
    groups: dict[tuple[str, int], list[Address]] = {}
    for interface, address in places:
        if interface.asks_neighbours:
            groups.setdefault((interface.name, address.version), []).append(address)
    links = {}
    for (name, _), addresses in groups.items():
        with contextlib.suppress(OSError):
            link = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0))
            attach_filter(link, _build_filter(addresses))
            link.bind((name, _ALL_PROTOCOLS))
            links[link] = addresses
    return links


def _build_filter(addresses: Sequence[Address]) -> FilterSteps:
    """Pass the frames with the end of an address in their destination, or in the field that announces an address."""
    tails = [int.from_bytes(address.packed[-4:], "big") for address in addresses]
    steps = []
    for offset in (30, 28) if addresses[0].version == 4 else (50, 74):
        steps.append((0x20, 0, 0, offset))  # load four bytes
        steps += [(0x15, len(tails) - done, 0, tail) for done, tail in enumerate(tails)]  # equal: pass
        steps.append((0x05, 0, 0, 1))  # none is equal: skip the next step
        steps.append((0x06, 0, 0, _FRAME_BYTES))  # pass
    return (*steps, (0x06, 0, 0, 0))  # drop


def _start_resetter(links: dict[socket.socket, set[Address]], stack: contextlib.ExitStack) -> None:
    """Fork the process that refuses connections. Raises OSError."""
    # Opened after the removals, whose messages could overflow it.
    additions = stack.enter_context(socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE))
    additions.bind((0, RTMGRP_IFADDR))
    if os.fork() == 0:
        try:
            os.closerange(0, 3)  # whoever reads the agent's output must not wait for this
            with contextlib.suppress(OSError):
                Path("/proc/self/comm").write_text(RESETTER_NAME)
            _refuse_connections(links, additions)
        finally:
            os._exit(0)


def _refuse_connections(links: dict[socket.socket, set[Address]], additions: socket.socket) -> None:
    """Answer each segment with a reset, until some machine has its address again. Raises OSError."""
    deadline_s = time.monotonic() + RESET_S_MAX
    deadlines = {address.packed: deadline_s for addresses in links.values() for address in addresses}
    by_packed = {link: {address.packed: address for address in found} for link, found in links.items()}
    while (left_s := max(deadlines.values()) - time.monotonic()) > 0:
        readable = select.select([*links, additions], [], [], left_s)[0]
        if additions in readable:  # first, because a frame may belong to a new connection
            for kind, body in parse_messages(additions.recv(_NETLINK_BYTES)):
                if kind == RTM_NEWADDR and (local := parse_local_address(body)):
                    deadlines[ip_address(local).packed] = 0.0
        else:
            for link in readable:
                _handle_frame(link, by_packed[link], deadlines)


def _handle_frame(
    link: socket.socket, addresses: dict[bytes, Address], deadlines: dict[bytes, float]
) -> None:
    """Read one frame. Reset it if it is a segment, and bring the deadline forward if it is an announcement."""
    frame, (_, ethertype, direction, *_) = link.recvfrom(_FRAME_BYTES)
    now_s = time.monotonic()
    for packed, address in addresses.items():
        if packed not in frame or deadlines[packed] <= now_s:
            continue
        if direction != socket.PACKET_OUTGOING and arp_packets.is_announcement(frame, packed):
            deadlines[packed] = min(deadlines[packed], now_s + LINGER_S)
        carrier = tcp_resets.ETHERTYPE_IPV4 if address.version == 4 else arp_packets.ETHERTYPE_IPV6
        is_for_this_node = direction == socket.PACKET_HOST and ethertype == carrier
        if is_for_this_node and (reset := tcp_resets.build_reset(frame, address)):
            link.send(reset)
