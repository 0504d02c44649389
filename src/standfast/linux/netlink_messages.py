"""Receives and parses netlink messages and their attributes. Source: netlink(7), rtnetlink(7)."""

import os
import socket
import struct
from collections.abc import Iterator
from ipaddress import ip_address

HEADER = struct.Struct("=IHHII")  # nlmsghdr: length, type, flags, sequence, port
ATTRIBUTE = struct.Struct("=HH")  # rtattr: length, type
LINK = struct.Struct("=BxHiII")  # ifinfomsg: family, type, index, flags, which of them change
ADDRESS = struct.Struct("=BBBBI")  # ifaddrmsg: family, prefix, flags, scope, the link's index

NLMSG_ERROR = 2
RTM_GETLINK, RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR = 18, 20, 21, 22
IFLA_IFNAME = 3
RTMGRP_LINK, RTMGRP_IFADDR = (0x1, 0x10 | 0x100)  # multicast groups; the second is for IPv4 and IPv6
_IFA_ADDRESS, _IFA_LOCAL = 1, 2
_LINK_FLAGS = {"UP": 0x1, "LOOPBACK": 0x8, "NOARP": 0x80, "SLAVE": 0x800, "LOWER_UP": 0x10000}
_NLMSG_DONE = 3
_ERRNO = struct.Struct("=i")
_PIECE_BYTES = 32 * 1024  # maximum size of one part of a dump


def receive_reply(kernel: socket.socket) -> Iterator[bytes]:
    """Yield the bodies of the messages that answer a dump or an acknowledged request. Raises OSError."""
    while True:
        length = kernel.recv_into(bytearray(1), 1, socket.MSG_PEEK | socket.MSG_TRUNC)
        for kind, body in parse_messages(kernel.recv(max(length, _PIECE_BYTES))):
            if kind not in {_NLMSG_DONE, NLMSG_ERROR}:
                yield body
            elif number := -_ERRNO.unpack_from(body)[0]:
                raise OSError(number, os.strerror(number))
            else:
                return


def parse_messages(datagram: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and body of each message in a datagram."""
    at = 0
    while at + HEADER.size <= len(datagram):
        length, kind, _, _, _ = HEADER.unpack_from(datagram, at)
        if length < HEADER.size:
            return
        yield kind, datagram[at + HEADER.size : at + length]
        at += align_length(length)


def parse_attributes(body: bytes, at: int) -> dict[int, bytes]:
    """Return a message's attributes by type. They start at offset `at` of its body."""
    found = {}
    while at + ATTRIBUTE.size <= len(body):
        length, kind = ATTRIBUTE.unpack_from(body, at)
        if length < ATTRIBUTE.size:
            break
        found[kind] = body[at + ATTRIBUTE.size : at + length]
        at += align_length(length)
    return found


def parse_local_address(body: bytes) -> str | None:
    """Return the local IP address in an address message. On a point-to-point link, IFA_ADDRESS is the peer's."""
    found = parse_attributes(body, ADDRESS.size)
    packed = found.get(_IFA_LOCAL, found.get(_IFA_ADDRESS, b""))
    return str(ip_address(packed)) if len(packed) in {4, 16} else None


def encode_attribute(kind: int, value: bytes) -> bytes:
    """Return an attribute with its header and padding."""
    length = ATTRIBUTE.size + len(value)
    return ATTRIBUTE.pack(length, kind) + value + bytes(align_length(length) - length)


def name_link_flags(flags: int) -> tuple[str, ...]:
    """Return those flags of a link that matter to a virtual IP, as `ip link` shows them."""
    return tuple(name for name, bit in _LINK_FLAGS.items() if flags & bit)


def align_length(length: int) -> int:
    """Round a length up to the netlink alignment of 4 bytes."""
    return (length + 3) & ~3
