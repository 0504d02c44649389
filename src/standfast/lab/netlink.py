"""Netlink requests that switch links on and off quickly, and that monitor the addresses of all nodes.

One socket receives all machines' address changes in kernel order (NETLINK_LISTEN_ALL_NSID), so changes on
different nodes can be compared. Source: rtnetlink(7), netlink(7).
"""

import errno
import os
import socket
import struct
from collections.abc import Iterator

from msgspec import Struct

from standfast.linux.netlink_messages import (
    HEADER,
    IFLA_IFNAME,
    LINK,
    NLMSG_ERROR,
    RTM_DELADDR,
    RTM_NEWADDR,
    RTMGRP_IFADDR,
    encode_attribute,
    parse_local_address,
    parse_messages,
)

_RTM_DELLINK = 17
_RTM_SETLINK = 19
_RTM_NEWNSID = 88
_REQUEST_AND_ACKNOWLEDGE = 0x5

_IFF_UP = 0x1
_NETNSA_NSID = 1
_NETNSA_PID = 2

_SOL_NETLINK = 270
_NETLINK_LISTEN_ALL_NSID = 8

_INTEGER = struct.Struct("=i")

RECEIVE_BYTES = 1024 * 1024  # the kernel drops events when this buffer is full
_DATAGRAM_BYTES_MAX = 65536


class AddressNotice(Struct, frozen=True):
    """An address was added or removed in the network namespace with this ID."""

    namespace: int
    added: bool
    address: str


class EventsLostError(Exception):
    """The kernel dropped address events, since they were not read in time."""


def set_link_state(name: str, *, up: bool) -> None:
    """Switch a link of this network namespace on or off; raises OSError."""
    _request(
        _RTM_SETLINK, LINK.pack(0, 0, 0, _IFF_UP if up else 0, _IFF_UP) + _encode_string(IFLA_IFNAME, name)
    )


def delete_link(name: str) -> None:
    """Remove a link of this network namespace; nothing happens if there is none of that name."""
    try:
        _request(_RTM_DELLINK, LINK.pack(0, 0, 0, 0, 0) + _encode_string(IFLA_IFNAME, name))
    except OSError as failure:
        if failure.errno != errno.ENODEV:
            raise


def assign_namespace_id(pid: int, number: int) -> None:
    """Assign an ID to a process's network namespace, so that its address changes are reported here."""
    body = b"\0\0\0\0" + _encode_integer(_NETNSA_NSID, number) + _encode_integer(_NETNSA_PID, pid)
    _request(_RTM_NEWNSID, body)


def open_address_events() -> socket.socket:
    """Return a non-blocking socket that receives the address changes of all namespaces with an ID."""
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
    events.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BYTES)
    events.setsockopt(_SOL_NETLINK, _NETLINK_LISTEN_ALL_NSID, 1)
    events.bind((0, RTMGRP_IFADDR))
    return events


def read_address_events(events: socket.socket) -> tuple[AddressNotice, ...]:
    """Return the pending address changes, oldest first. Raises EventsLostError if the kernel dropped any."""
    found: list[AddressNotice] = []
    while True:
        try:
            datagram, ancillary, _, _ = events.recvmsg(_DATAGRAM_BYTES_MAX, 256)
        except BlockingIOError:
            return tuple(found)
        except OSError as failure:
            if failure.errno == errno.ENOBUFS:
                raise EventsLostError from failure
            raise
        numbers = [
            _INTEGER.unpack(value)[0]
            for level, kind, value in ancillary
            if (level, kind) == (_SOL_NETLINK, _NETLINK_LISTEN_ALL_NSID)
        ]
        if numbers:
            found.extend(_parse_address_events(numbers[0], datagram))


def _parse_address_events(namespace: int, datagram: bytes) -> Iterator[AddressNotice]:
    for kind, body in parse_messages(datagram):
        if kind in (RTM_NEWADDR, RTM_DELADDR) and (address := parse_local_address(body)):
            yield AddressNotice(namespace, kind == RTM_NEWADDR, address)


def _request(kind: int, body: bytes) -> None:
    """Send a netlink request and wait for its acknowledgement. Raises OSError if it fails."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as channel:
        channel.bind((0, 0))
        channel.sendto(
            HEADER.pack(HEADER.size + len(body), kind, _REQUEST_AND_ACKNOWLEDGE, 1, 0) + body, (0, 0)
        )
        answer = channel.recv(_DATAGRAM_BYTES_MAX)
    for kind_of_answer, content in parse_messages(answer):
        if kind_of_answer == NLMSG_ERROR:
            number = -_INTEGER.unpack_from(content)[0]
            if number:
                raise OSError(number, os.strerror(number))


def _encode_string(kind: int, value: str) -> bytes:
    return encode_attribute(kind, value.encode() + b"\0")


def _encode_integer(kind: int, value: int) -> bytes:
    return encode_attribute(kind, _INTEGER.pack(value))
