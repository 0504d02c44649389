"""Reads the kernel's IP addresses and changes their lifetimes, over netlink.

The kernel has no request that only changes an address: NLM_F_REPLACE creates one that is missing. The table therefore
follows the kernel's removal notices from the moment it lists the addresses. It skips an address that has been removed
since, and removes one again whose notice arrives during the request.

The sockets stay open, so that a shortage of file descriptors cannot prevent a renewal.
Source: rtnetlink(7), ip-address(8).
"""

import errno
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from enum import IntFlag

from msgspec import Struct

from standfast.linux import netlink_messages as netlink

FOREVER = 0xFFFFFFFF  # the lifetime of a permanent address
TRIES = 5  # attempts to list addresses that keep changing

_REQUEST_ALL, _ACKNOWLEDGED, _ACKNOWLEDGED_REPLACE = 0x301, 0x5, 0x105
_IFA_CACHEINFO, _IFA_FLAGS = 6, 8
_CACHEINFO = struct.Struct("=II8x")  # ifa_cacheinfo: preferred and valid lifetime, two timestamps
_FLAGS = struct.Struct("=I")
_DATAGRAM_BYTES = 65536


class AddressFlag(IntFlag):
    """The IFA_F_ flags of an address that concern its lifetime."""

    SECONDARY = 0x01
    NODAD = 0x02
    DEPRECATED = 0x20
    NOPREFIXROUTE = 0x200


class KernelAddress(Struct, frozen=True, kw_only=True):
    """An address on the interface with this `index`. `message` is the kernel's complete description of it."""

    index: int
    local: str
    prefix: int
    flags: int
    valid_s: int  # the remaining lifetime
    message: bytes

    @property
    def key(self) -> tuple[int, str]:
        """The interface and the address."""
        return self.index, self.local

    @property
    def is_ipv6(self) -> bool:
        """Whether this is an IPv6 address."""
        return ":" in self.local

    @property
    def nodad(self) -> bool:
        """Whether it was added without IPv6 duplicate address detection."""
        return bool(self.flags & AddressFlag.NODAD)


class KernelLink(Struct, frozen=True):
    """A network interface. `flags` are named as by `ip link`."""

    name: str
    flags: tuple[str, ...]


class AddressTable:
    """The addresses of this network namespace. All methods but `close` raise OSError."""

    def __init__(self) -> None:
        with ExitStack() as stack:
            self._requests, self._notices = (stack.enter_context(_open_socket()) for _ in range(2))
            self._notices.bind((0, netlink.RTMGRP_IFADDR))
            stack.pop_all()
        self._removed: set[tuple[int, str | None]] = set()  # since the last listing began

    def close(self) -> None:
        """Close the sockets."""
        self._requests.close()
        self._notices.close()

    def list_addresses(self) -> list[KernelAddress]:
        """Return all addresses in the kernel's order. A concurrent change can hide some, so it causes another dump."""
        _discard_messages(self._requests)  # of a request that failed half-way
        _discard_messages(self._notices)
        self._removed.clear()
        found: dict[tuple[int, str], KernelAddress] = {}
        for _ in range(TRIES):
            bodies = self._request(netlink.RTM_GETADDR, _REQUEST_ALL, bytes(netlink.ADDRESS.size))
            has_changed = self._read_notices()
            found |= {address.key: address for address in map(_decode_address, bodies) if address}
            if not has_changed:
                break
        return [address for key, address in found.items() if key not in self._removed]

    def read_link(self, index: int) -> KernelLink:
        """Return the interface with this index."""
        (body,) = self._request(netlink.RTM_GETLINK, _ACKNOWLEDGED, netlink.LINK.pack(0, 0, index, 0, 0))
        name = netlink.parse_attributes(body, netlink.LINK.size)[netlink.IFLA_IFNAME].partition(b"\0")[0]
        flags = netlink.name_link_flags(netlink.LINK.unpack_from(body)[3])
        return KernelLink(name.decode(errors="surrogateescape"), flags)

    def set_lifetime(self, address: KernelAddress, valid_s: int, flags: int) -> None:
        """Set the lifetime and flags of an address from the last listing, unless it has been removed since.

        Its other properties stay as they are, and so does a preferred lifetime of 0.
        """
        preferred_s = 0 if address.flags & AddressFlag.DEPRECATED else valid_s
        attributes = netlink.parse_attributes(address.message, netlink.ADDRESS.size)
        attributes |= {_IFA_CACHEINFO: _CACHEINFO.pack(preferred_s, valid_s), _IFA_FLAGS: _FLAGS.pack(flags)}
        body = address.message[: netlink.ADDRESS.size] + b"".join(
            netlink.encode_attribute(kind, value) for kind, value in attributes.items()
        )
        self._read_notices()
        if address.key in self._removed:
            return
        self._request(netlink.RTM_NEWADDR, _ACKNOWLEDGED_REPLACE, body)
        self._read_notices()
        if address.key in self._removed:
            try:
                self._request(netlink.RTM_DELADDR, _ACKNOWLEDGED, body)
            except OSError as failure:
                if failure.errno != errno.EADDRNOTAVAIL:  # the removal came after the request
                    raise

    def _request(self, kind: int, flags: int, body: bytes) -> list[bytes]:
        self._requests.send(netlink.HEADER.pack(netlink.HEADER.size + len(body), kind, flags, 1, 0) + body)
        return list(netlink.receive_reply(self._requests))

    def _read_notices(self) -> bool:
        """Record the removals that the kernel has reported, and return whether it has reported any change."""
        has_changed = False
        for datagram in _receive_queued(self._notices):
            has_changed = True
            self._removed.update(
                (netlink.ADDRESS.unpack_from(body)[4], netlink.parse_local_address(body))
                for kind, body in netlink.parse_messages(datagram)
                if kind == netlink.RTM_DELADDR
            )
        return has_changed


def _open_socket() -> socket.socket:
    """Return a non-blocking socket. The kernel queues its reply before a request returns."""
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)


def _receive_queued(source: socket.socket) -> Iterator[bytes]:
    with suppress(BlockingIOError):
        while True:
            yield source.recv(_DATAGRAM_BYTES)


def _discard_messages(source: socket.socket) -> None:
    try:
        list(_receive_queued(source))
    except OSError:  # an overflow is reported once, before the queued messages
        list(_receive_queued(source))


def _decode_address(body: bytes) -> KernelAddress | None:
    family, prefix, _, _, index = netlink.ADDRESS.unpack_from(body)
    if family not in (socket.AF_INET, socket.AF_INET6) or not (local := netlink.parse_local_address(body)):
        return None
    attributes = netlink.parse_attributes(body, netlink.ADDRESS.size)
    if not {_IFA_FLAGS, _IFA_CACHEINFO} <= attributes.keys():  # a sandbox that emulates Linux
        return None
    (flags,) = _FLAGS.unpack(attributes[_IFA_FLAGS])
    _, valid_s = _CACHEINFO.unpack(attributes[_IFA_CACHEINFO])
    return KernelAddress(index=index, local=local, prefix=prefix, flags=flags, valid_s=valid_s, message=body)
