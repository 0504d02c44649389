"""Probes whether clients can reach this node, by checking its link, its router and the peer on that network.

The daemon runs it when one of two nodes misses the other.
"""

import select
import socket
import threading
import time
from collections.abc import Iterable
from contextlib import ExitStack
from ipaddress import ip_address, ip_interface
from typing import TextIO

from msgspec import json, to_builtins

from standfast.agents.contract import OperationError
from standfast.agents.network.interfaces import Address, Interface
from standfast.agents.network.iproute import default_route
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.network.neighbours import link_of
from standfast.decoding import from_json
from standfast.wire.client_reachability import BYTES_MAX, LookAround, Surroundings

ADDRESSES_MAX = 32  # limit on peer addresses, which are probed in parallel
ROUNDS = 2  # probes per address

_ALL_PROTOCOLS, _IPV4, _ARP, _IPV6 = 0x0003, 0x0800, 0x0806, 0x86DD
_IPV6_SOURCE = slice(8, 10)  # the beginning of the source address in an IPv6 header


def main(given: TextIO, out: TextIO) -> int:
    """Answer one request. Results that cannot be determined are left unknown."""
    request = from_json(given.read(BYTES_MAX).encode(), LookAround, bytes_max=BYTES_MAX)
    try:
        seen = to_builtins(probe_reachability(request)) | {"networks": _list_own_networks(request.services)}
        if listen_ms := request.listen_ms:
            seen["is_silent"] = _is_silent(
                _find_service_interfaces(interfaces(), request.services), listen_ms
            )
    except OperationError:
        seen = Surroundings()
    out.write(json.encode(seen).decode())
    return 0


def probe_reachability(request: LookAround) -> Surroundings:
    """Run the reachability probes and return their results. Raises OperationError if `ip` fails."""
    known = interfaces()
    gateway, name = default_route()
    way = next((each for each in known if each.name == name), None)
    serving = _find_service_interfaces(known, request.services) or (() if way is None else (way,))
    if serving and not any(each.has_link for each in serving):
        return Surroundings(has_link=False, router="" if gateway is None else str(gateway))
    near = serving if way is None else (way,)
    if getattr(request, "on_all_links", False):  # the records of earlier releases lack it
        near = tuple(known)
    asked = _select_peer_addresses(known, request.others, near)
    wanted = asked if gateway is None or way is None else ((way, gateway), *asked)
    found = _probe_addresses(wanted)
    router = None if gateway is None else found.get(gateway)
    return Surroundings(
        router="" if gateway is None or gateway not in found else str(gateway),
        router_answers=bool(router),
        other_answers=any(found.get(address) for _, address in asked) if asked else None,
    )


def _is_silent(serving: Iterable[Interface], listen_ms: int) -> bool:
    """Return True if these links are known to have received no packet of another machine in this time.

    A switch port that does not forward yet still sends the switch's own frames, so only ARP and IP count, and no IPv6
    packet with a link-local or unspecified source.
    """
    deadline_s = time.monotonic() + listen_ms / 1000
    try:
        with ExitStack() as stack:
            links = []
            for interface in (each for each in serving if each.asks_neighbours):
                links.append(stack.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0)))
                links[-1].bind((interface.name, _ALL_PROTOCOLS))
            while links and (left_s := deadline_s - time.monotonic()) > 0:
                if any(map(_receives_forwarded_packet, select.select(links, [], [], left_s)[0])):
                    return False
            return bool(links)
    except OSError:
        return False


def _receives_forwarded_packet(link: socket.socket) -> bool:
    """Read one packet, and return whether it has come through the switch. Raises OSError."""
    packet, (_, protocol, direction, *_) = link.recvfrom(64)
    if direction == socket.PACKET_OUTGOING:
        return False
    return protocol in (_IPV4, _ARP) or (
        protocol == _IPV6 and packet[_IPV6_SOURCE] not in (b"\xfe\x80", b"\0\0")
    )


def _list_own_networks(services: Iterable[str]) -> list[str]:
    """Return the networks of this machine's addresses, without the addresses that move with a service."""
    moving = set(map(_parse_address, services))
    found = (
        ip_interface(f"{own.local}/{own.prefix}")
        for each in interfaces()
        for own in each.addresses
        if own.family in {"inet", "inet6"}
    )
    return sorted({str(address.network) for address in found if address.ip not in moving})


def _find_service_interfaces(known: Iterable[Interface], services: Iterable[str]) -> tuple[Interface, ...]:
    """Return the interfaces that the services' addresses go on."""
    wanted = [address for address in map(_parse_address, services) if address is not None]
    return tuple(each for each in known if any(_is_beside(each, address) for address in wanted))


def _select_peer_addresses(
    known: Iterable[Interface], others: Iterable[str], near: tuple[Interface, ...]
) -> tuple[tuple[Interface, Address], ...]:
    """Return the other node's addresses that lie in the networks of these interfaces, each with its interface."""
    wanted = [address for address in map(_parse_address, others) if address is not None]
    return tuple(
        (each, address)
        for each in known
        if each in near and each.asks_neighbours and each.has_link
        for address in wanted
        if _is_beside(each, address)
    )[:ADDRESSES_MAX]


def _is_beside(interface: Interface, address: Address) -> bool:
    """Whether the interface has another address in the same network."""
    return "SLAVE" not in interface.flags and any(
        not own.has(address) and address in ip_interface(f"{own.local}/{own.prefix}").network
        for own in interface.addresses
        if own.family in {"inet", "inet6"}
    )


def _probe_addresses(wanted: tuple[tuple[Interface, Address], ...]) -> dict[Address, str]:
    """Probe addresses in parallel, and return the MAC address of each, or "" if there is no reply.

    Addresses that cannot be probed are omitted.
    """
    found: dict[Address, str] = {}

    def ask(interface: Interface, address: Address) -> None:
        try:
            with link_of(interface, address) as link:
                answers = (link.find_holder() for _ in range(ROUNDS))
                found[address] = next((answer for answer in answers if answer), "")
        except OperationError:
            return

    threads = [threading.Thread(target=ask, args=pair) for pair in wanted if pair[0].asks_neighbours]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return found


def _parse_address(text: str) -> Address | None:
    try:
        return ip_address(text)
    except ValueError:
        return None
