"""Probes for virtual IPs and announces them, any number at a time.

All addresses of one family on an interface share a raw socket, all share the wait for answers, and one process repeats
all announcements. Needs CAP_NET_RAW. Source: RFC 5227.
"""

import os
import socket
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.agents.network import arp_packets
from standfast.agents.network.interfaces import Address, Interface
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.network.neighbours import (
    _NEIGHBOUR_DISCOVERY_FILTER,
    _PACKET_ADD_MEMBERSHIP,
    _PACKET_MR_MULTICAST,
    _REMOVAL_FILTER,
    _SOL_PACKET,
    ANNOUNCER_NAME,
    CLAIM_WAIT_MS,
    PROBE_GAP_MS,
    _forwards_ipv6,
    _receive_frames,
    attach_filter,
)
from standfast.linux.netlink_messages import RTMGRP_IFADDR

SEND_S_MAX = 1.0  # how long a frame may wait for room in the socket's buffer


class Claim:
    """One address on one link. `claimant` is the link address of another machine that has answered a probe for it."""

    def __init__(self, interface: Interface, address: Address, link: socket.socket) -> None:
        self.interface, self.address, self.link = interface, address, link
        self.packed = address.packed
        self.claimant: str | None = None
        self.error: OperationError | None = None  # why a frame could not be sent or received
        mac = arp_packets.parse_mac(interface.mac)
        self.announcements: tuple[bytes, ...]
        self.find_conflict: Callable[[bytes], str | None]
        if isinstance(address, IPv4Address):
            self.probe = arp_packets.build_arp_probe(mac, address)
            self.announcements = arp_packets.build_arp_announcements(mac, address)
            self.find_conflict = partial(arp_packets.find_arp_conflict, mac=mac, address=address)
        else:
            is_router = _forwards_ipv6(interface)
            self.probe = arp_packets.build_ndp_probe(mac, address)
            self.announcements = (arp_packets.build_ndp_announcement(mac, address, is_router=is_router),)
            self.find_conflict = partial(arp_packets.find_ndp_conflict, mac=mac, address=address)

    def send(self, *frames: bytes) -> None:
        """Send frames, or set `error`."""
        try:
            for frame in frames:
                self.link.send(frame)
        except OSError as error:
            self.error = _explain_error(self.interface, self.address, error)


OpenClaim = Callable[[Interface, Address], Claim]


@contextmanager
def open_links() -> Iterator[OpenClaim]:
    """Yield a function that returns the claim for an address or raises OperationError. Its sockets last for the block."""
    links: dict[tuple[int, int], socket.socket] = {}

    def open_claim(interface: Interface, address: Address) -> Claim:
        key = (interface.index, address.version)
        try:
            if key not in links:
                links[key] = _open_link(interface, address, stack)
            if not isinstance(address, IPv4Address):
                _, group_mac = arp_packets.compute_solicited_node_group(address)
                group = struct.pack("iHH8s", interface.index, _PACKET_MR_MULTICAST, 6, group_mac)
                links[key].setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, group)
        except OSError as error:
            raise _explain_error(interface, address, error) from None
        return Claim(interface, address, links[key])

    with ExitStack() as stack:
        yield open_claim


def probe(claims: Sequence[Claim]) -> None:
    """Ask twice who has each address, and set `claimant` or `error`. Each address gets at least CLAIM_WAIT_MS.

    The probe ends early if the first address is not free, because the others are not added without it.
    """
    by_link: dict[socket.socket, list[Claim]] = {}
    for claim in claims:
        by_link.setdefault(claim.link, []).append(claim)
    for wait_ms in (PROBE_GAP_MS, CLAIM_WAIT_MS - PROBE_GAP_MS) if claims else ():
        for claim in claims:
            claim.send(claim.probe)
            _read_answers(by_link[claim.link], 0.0)  # hundreds of answers would overflow the socket's buffer
            if claims[0].claimant or claims[0].error:
                return
        deadline_s = time.monotonic() + wait_ms / 1000
        for on_link in by_link.values():
            _read_answers(on_link, deadline_s)


def announce(claims: Sequence[Claim], gaps_ms: tuple[int, ...]) -> None:
    """Announce the addresses now, and from one child process after each gap. A failure sets `error`."""
    if not claims:
        return
    for claim in claims:
        claim.send(*claim.announcements)
    try:
        # The child also spares us the close of the sockets, which the kernel draws out over 15 ms and more.
        is_child = os.fork() == 0
    except OSError as error:
        for claim in claims:
            claim.error = _explain_error(claim.interface, claim.address, error)
        return
    if is_child:
        try:
            os.closerange(0, 3)  # whoever reads the agent's output must not wait for this
            with suppress(OSError):
                Path("/proc/self/comm").write_text(ANNOUNCER_NAME)
            _repeat_announcements(claims, gaps_ms)
        finally:
            os._exit(0)


def _open_link(interface: Interface, address: Address, stack: ExitStack) -> socket.socket:
    # Protocol 0 until bound: else the socket would collect the packets of all interfaces first.
    link = stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0))
    link.settimeout(SEND_S_MAX)
    if address.version == 6:
        attach_filter(link, _NEIGHBOUR_DISCOVERY_FILTER)
    link.bind(
        (interface.name, arp_packets.ETHERTYPE_ARP if address.version == 4 else arp_packets.ETHERTYPE_IPV6)
    )
    return link


def _explain_error(interface: Interface, address: Address, error: OSError) -> OperationError:
    if isinstance(error, PermissionError):
        text = f'not permitted to send raw packets on "{interface.name}"; run as root or with CAP_NET_RAW'
        return OperationError(Exit.PRIVILEGE, text)
    text = f'cannot probe or announce {address} on "{interface.name}": {error.strerror or error}'
    explained = OperationError(Exit.GENERIC, text)
    explained.__context__ = error  # a shortage is retried
    return explained


def _read_answers(claims: Sequence[Claim], deadline_s: float) -> None:
    """Note the conflicts that arrive before the deadline on the link that these claims share."""
    try:
        for frame in _receive_frames(claims[0].link, deadline_s):
            for claim in claims:
                if claim.packed in frame:
                    claim.claimant = claim.claimant or claim.find_conflict(frame)
    except OSError as error:
        for claim in claims:
            claim.error = _explain_error(claim.interface, claim.address, error)


def _repeat_announcements(claims: Sequence[Claim], gaps_ms: tuple[int, ...]) -> None:
    """Announce after each gap what the interfaces still have. Returns once all are gone, so nothing outlasts a stop."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as removals:
        attach_filter(removals, _REMOVAL_FILTER)
        removals.bind((0, RTMGRP_IFADDR))
        for gap_ms in gaps_ms:
            _await_removal(removals, claims, time.monotonic() + gap_ms / 1000)
            assigned = {(link.index, found.local) for link in interfaces() for found in link.addresses}
            claims = [claim for claim in claims if (claim.interface.index, str(claim.address)) in assigned]
            if not claims:
                return
            for claim in claims:
                claim.send(*claim.announcements)  # after an error, the link may be back for the next one


def _await_removal(removals: socket.socket, claims: Sequence[Claim], deadline_s: float) -> None:
    """Wait until the deadline, or until the kernel has reported the removal of every address."""
    left = {claim.packed for claim in claims}
    with suppress(OSError):  # the queue of messages has overflowed
        for message in _receive_frames(removals, deadline_s):
            if not (left := {packed for packed in left if packed not in message}):
                return
