"""Probes for virtual IPs and announces them, any number at a time.

All addresses of one family on an interface share a raw socket, all share the wait for answers, and one process repeats
all announcements. Needs CAP_NET_RAW. Source: RFC 5227.
"""

import array
import os
import select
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
from standfast.linux.netlink_messages import RTM_DELADDR, RTMGRP_IFADDR

SEND_S_MAX = 1.0  # how long a frame may wait for room in the socket's buffer
# Differs from rgmanager: 40 ms instead of a ping of 2 s, because every machine of a local link answers an ARP
# request or a neighbour solicitation out of its kernel, far below this, and the service is down meanwhile.
CLAIM_WAIT_MS = 40  # an answer to the probe within this time is a collision
PROBE_GAP_MS = 15  # until the probe is sent again
# Between the announcements after a start: 5 s in all.
REPEAT_GAPS_MS = (20, 180, 800, 1000, 1000, 1000, 1000)
ANNOUNCER_NAME = "vip-announcer"  # the process that sends them, as ps shows it

FilterSteps = tuple[tuple[int, int, int, int], ...]
"""A socket filter. Each step has a code, the jumps if true and if false, and an operand."""

_LATE_FRAMES_MAX = 2000  # read after the deadline; not a time limit, as a busy machine can stall the agent
_SO_ATTACH_FILTER = 26
_SOL_PACKET = 263
_PACKET_ADD_MEMBERSHIP = 1
_PACKET_MR_MULTICAST = 0
_NEIGHBOUR_DISCOVERY_FILTER = (
    (0x30, 0, 0, 20),  # load the byte "next header" of IPv6
    (0x15, 0, 4, 58),  # not ICMPv6: drop
    (0x30, 0, 0, 54),  # load the ICMPv6 type
    (0x35, 0, 2, 135),  # below a solicitation: drop
    (0x25, 1, 0, 136),  # above an advertisement: drop
    (0x06, 0, 0, 2048),  # pass
    (0x06, 0, 0, 0),  # drop
)
_REMOVAL_FILTER = (
    (0x28, 0, 0, 4),  # load the type of a netlink message
    (0x15, 0, 1, socket.htons(RTM_DELADDR)),  # not the removal of an address: drop
    (0x06, 0, 0, 2048),  # pass
    (0x06, 0, 0, 0),  # drop
)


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

    This is duplicate address detection, so it is only for addresses that this node is about to add: a machine that is
    testing the same address gives it up, and counts as a claimant. The probe ends early if the first address is not
    free, because the others are not added without it.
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
        for frame in receive_frames(claims[0].link, deadline_s):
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
        for message in receive_frames(removals, deadline_s):
            if not (left := {packed for packed in left if packed not in message}):
                return


def _forwards_ipv6(interface: Interface) -> bool:
    """Return whether the kernel calls itself a router in its own advertisements on an interface."""
    try:
        return Path("/proc/sys/net/ipv6/conf", interface.name, "forwarding").read_text().strip() != "0"
    except OSError:
        return False


def receive_frames(link: socket.socket, deadline_s: float) -> Iterator[bytes]:
    """Yield the frames that arrive before the deadline, those already waiting included even when it has passed."""
    late = 0
    while late < _LATE_FRAMES_MAX:
        left_s = deadline_s - time.monotonic()
        late += left_s <= 0
        if not select.select([link], [], [], max(0.0, left_s))[0]:
            return
        with suppress(BlockingIOError):
            yield link.recv(2048)


def attach_filter(link: socket.socket, steps: FilterSteps) -> None:
    """Let the kernel drop what a filter rejects, so that other traffic cannot crowd out the awaited message."""
    program = array.array("B", b"".join(struct.pack("HBBI", *step) for step in steps))
    at, _bytes = program.buffer_info()
    link.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(steps), at))
