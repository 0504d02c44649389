"""Finds the machine that has an address on a link, and announces a virtual IP to the neighbours.

Raw packets on one interface: needs CAP_NET_RAW. Source: RFC 5227.
"""

import array
import contextlib
import os
import select
import socket
import struct
import time
from collections.abc import Callable, Iterator
from functools import partial
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.agents.network import arp_packets
from standfast.agents.network.interfaces import Address, Interface
from standfast.agents.network.kernel_interfaces import is_assigned
from standfast.linux.netlink_messages import RTM_DELADDR, RTMGRP_IFADDR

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


class Link:
    """A raw socket on one interface, for one address."""

    def __init__(self, interface: Interface, address: Address, link: socket.socket) -> None:
        self._interface, self._address, self._link = interface, address, link
        mac = arp_packets.parse_mac(interface.mac)
        self._announcements: tuple[bytes, ...]
        if isinstance(address, IPv4Address):
            self._probe, self._announcements = (
                arp_packets.build_arp_probe(mac, address),
                arp_packets.build_arp_announcements(mac, address),
            )
            self._recognise = partial(arp_packets.find_arp_conflict, mac=mac, address=address)
        else:
            self._probe, self._announcements = (
                arp_packets.build_ndp_probe(mac, address),
                (arp_packets.build_ndp_announcement(mac, address, is_router=_forwards_ipv6(interface)),),
            )
            self._recognise = partial(arp_packets.find_ndp_conflict, mac=mac, address=address)

    def claimant(self) -> str | None:
        """Return the link address of another machine that answers for the address in CLAIM_WAIT_MS; None: none does.

        This is duplicate address detection, so it is only for an address that this node is about to add: a machine that
        is testing the same address gives it up, and counts as a claimant.
        """
        return self._ask(self._probe, lambda _frame: True)

    def find_holder(self) -> str | None:
        """Return the link address of another machine that uses the address, or None if none answers in CLAIM_WAIT_MS.

        This is ordinary address resolution, which a machine that is still testing the address ignores (RFC 4862,
        section 5.4.3). Other machines' questions for the address are not answers. Raises OperationError.
        """
        request = _build_request(self._interface, self._address)
        return self._ask(request, partial(arp_packets.is_announcement, packed=self._address.packed))

    def _ask(self, question: bytes, is_answer: Callable[[bytes], bool]) -> str | None:
        for wait_ms in (PROBE_GAP_MS, CLAIM_WAIT_MS - PROBE_GAP_MS):
            self._link.send(question)
            for frame in _receive_frames(self._link, time.monotonic() + wait_ms / 1000):
                found = self._recognise(frame)
                if found and is_answer(frame):
                    return found
        return None

    def announce(self, gaps_ms: tuple[int, ...]) -> None:
        """Announce the address now, and from a child process after each gap, as long as the interface still has it."""
        self._send_announcements()
        # The child also spares us the close of the socket, which the kernel draws out over 15 ms and more.
        if os.fork() == 0:
            try:
                os.closerange(0, 3)  # whoever reads the agent's output must not wait for this
                with contextlib.suppress(OSError):
                    Path("/proc/self/comm").write_text(ANNOUNCER_NAME)
                self._repeat_announcements(gaps_ms)
            finally:
                os._exit(0)

    def _repeat_announcements(self, gaps_ms: tuple[int, ...]) -> None:
        """Announce after each gap. Returns as soon as the address is removed, so that nothing outlasts a stop."""
        packed = self._address.packed
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as removals:
            attach_filter(removals, _REMOVAL_FILTER)
            removals.bind((0, RTMGRP_IFADDR))
            for gap_ms in gaps_ms:
                with contextlib.suppress(OSError):  # the queue of messages has overflowed
                    for message in _receive_frames(removals, time.monotonic() + gap_ms / 1000):
                        if packed in message:
                            break
                if not is_assigned(self._interface, self._address):
                    return
                with contextlib.suppress(OSError):  # the link may be back for the next one
                    self._send_announcements()

    def _send_announcements(self) -> None:
        for frame in self._announcements:
            self._link.send(frame)


@contextlib.contextmanager
def link_of(interface: Interface, address: Address) -> Iterator[Link]:
    """Open a raw socket on the interface. System errors become OperationError."""
    ethertype = arp_packets.ETHERTYPE_ARP if address.version == 4 else arp_packets.ETHERTYPE_IPV6
    try:
        # Protocol 0 until bound: else the socket would collect the packets of all interfaces first.
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as link:
            link.setblocking(False)
            if not isinstance(address, IPv4Address):
                attach_filter(link, _NEIGHBOUR_DISCOVERY_FILTER)
            link.bind((interface.name, ethertype))
            if not isinstance(address, IPv4Address):
                group = struct.pack(
                    "iHH8s",
                    interface.index,
                    _PACKET_MR_MULTICAST,
                    6,
                    arp_packets.compute_solicited_node_group(address)[1],
                )
                link.setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, group)
            yield Link(interface, address, link)
    except PermissionError:
        raise OperationError(
            Exit.PRIVILEGE,
            f'not permitted to send raw packets on "{interface.name}"; run as root or with CAP_NET_RAW',
        ) from None
    except OSError as error:
        raise OperationError(
            Exit.GENERIC,
            f'cannot probe or announce {address} on "{interface.name}": {error.strerror}',
        ) from None


def _build_request(interface: Interface, address: Address) -> bytes:
    """Return the frame that asks for an address in the name of one of the interface's own. Raises OperationError."""
    mac = arp_packets.parse_mac(interface.mac)
    usable = [own for own in interface.addresses if not own.dadfailed and not own.has(address)]
    if isinstance(address, IPv4Address):
        # The primary address comes first. A router outside all subnets may ignore any source but 0.0.0.0.
        source = next((own.local for own in usable if own.shares_subnet_with(address)), "0.0.0.0")
        return arp_packets.build_arp_request(mac, IPv4Address(source), address)
    sources = [own for own in usable if own.family == "inet6"]
    if not sources:
        raise OperationError(
            Exit.GENERIC, f'cannot ask for {address}: "{interface.name}" has no IPv6 address'
        )
    # Virtual IPs have the flag nodad, and come last because another node may have them too.
    best = min(sources, key=lambda own: (own.nodad, not own.shares_subnet_with(address)))
    return arp_packets.build_ndp_request(mac, IPv6Address(best.local), address)


def _forwards_ipv6(interface: Interface) -> bool:
    """Return whether the kernel calls itself a router in its own advertisements on an interface."""
    try:
        return Path("/proc/sys/net/ipv6/conf", interface.name, "forwarding").read_text().strip() != "0"
    except OSError:
        return False


def _receive_frames(link: socket.socket, deadline_s: float) -> Iterator[bytes]:
    """Yield the frames that arrive before the deadline, those already waiting included even when it has passed."""
    late = 0
    while late < _LATE_FRAMES_MAX:
        left_s = deadline_s - time.monotonic()
        late += left_s <= 0
        if not select.select([link], [], [], max(0.0, left_s))[0]:
            return
        with contextlib.suppress(BlockingIOError):
            yield link.recv(2048)


def attach_filter(link: socket.socket, steps: FilterSteps) -> None:
    """Let the kernel drop what a filter rejects, so that other traffic cannot crowd out the awaited message."""
    program = array.array("B", b"".join(struct.pack("HBBI", *step) for step in steps))
    at, _bytes = program.buffer_info()
    link.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(steps), at))
