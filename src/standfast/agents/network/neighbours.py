"""Finds the machine that uses an address on a link, such as the router or a peer. Needs CAP_NET_RAW."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Address, IPv6Address

from standfast.agents.contract import Exit, OperationError
from standfast.agents.network import arp_packets
from standfast.agents.network.address_claims import (
    CLAIM_WAIT_MS,
    PROBE_GAP_MS,
    Claim,
    open_links,
    receive_frames,
)
from standfast.agents.network.interfaces import Address, Interface


class Link:
    """A raw socket on one interface, for one address."""

    def __init__(self, claim: Claim) -> None:
        self._claim = claim

    def find_holder(self) -> str | None:
        """Return the link address of another machine that uses the address, or None if none answers in CLAIM_WAIT_MS.

        This is ordinary address resolution, which a machine that is still testing the address ignores (RFC 4862,
        section 5.4.3). Other machines' questions for the address are not answers. Raises OperationError.
        """
        claim = self._claim
        request = _build_request(claim.interface, claim.address)
        for wait_ms in (PROBE_GAP_MS, CLAIM_WAIT_MS - PROBE_GAP_MS):
            claim.send(request)
            if claim.error is not None:
                raise claim.error
            for frame in receive_frames(claim.link, time.monotonic() + wait_ms / 1000):
                found = claim.find_conflict(frame)
                if found and arp_packets.is_announcement(frame, packed=claim.packed):
                    return found
        return None


@contextmanager
def link_of(interface: Interface, address: Address) -> Iterator[Link]:
    """Open a raw socket on the interface. System errors become OperationError."""
    try:
        with open_links() as open_claim:
            yield Link(open_claim(interface, address))
    except OSError as error:
        raise OperationError(
            Exit.GENERIC, f'cannot ask for {address} on "{interface.name}": {error.strerror}'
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
