"""Reads the local interfaces and addresses over netlink, for every check and restart of a virtual IP.

Source: rtnetlink(7), recv(2).
"""

import os
import select
import socket
import struct
import sys

from standfast.agents.contract import Exit, OperationError
from standfast.agents.network.interfaces import Interface, InterfaceAddress, mark_lost_uplinks
from standfast.linux.netlink_messages import (
    ADDRESS,
    HEADER,
    IFLA_IFNAME,
    LINK,
    RTM_GETADDR,
    RTM_GETLINK,
    RTMGRP_IFADDR,
    RTMGRP_LINK,
    name_link_flags,
    parse_attributes,
    parse_local_address,
    receive_reply,
)

ANSWER_S_MAX = 10  # the kernel replies immediately unless it hangs
TRIES = 5  # attempts to dump a list that keeps changing

_REQUEST_ALL = 0x301
_IFLA_ADDRESS, _IFLA_LINK, _IFLA_MASTER, _IFLA_LINKINFO, _IFLA_LINK_NETNSID = 1, 5, 10, 18, 37
_IFLA_INFO_KIND = 1
_STACKED = frozenset(("vlan", "macvlan", "ipvlan"))
_IFA_F_NODAD, _IFA_F_DADFAILED = 0x02, 0x08
_ARPHRD_ETHER = 1
_FAMILIES: dict[int, str] = {socket.AF_INET: "inet", socket.AF_INET6: "inet6"}
_WITHOUT_COUNTERS = struct.pack("=HHI", 8, 29, 1 << 3)
"""IFLA_EXT_MASK with RTEXT_FILTER_SKIP_STATS. Without a mask, an oversized link silently ends the dump."""


def interfaces() -> tuple[Interface, ...]:
    """Return this node's interfaces with their addresses, in the order of `ip address`."""
    try:
        with _open_rtnetlink() as kernel:
            kernel.settimeout(ANSWER_S_MAX)
            links = _request_netlink_dump(
                kernel, RTM_GETLINK, bytes(LINK.size) + _WITHOUT_COUNTERS, RTMGRP_LINK
            )
            listed = _request_netlink_dump(kernel, RTM_GETADDR, bytes(ADDRESS.size), RTMGRP_IFADDR)
    except OSError as error:
        why = error.strerror or f"no answer within {ANSWER_S_MAX} s"
        text = f"cannot read this node's addresses from the kernel: {why}; try: ip address"
        raise OperationError(Exit.GENERIC, text) from None
    addresses: dict[int, dict[InterfaceAddress, None]] = {}
    for body in listed:
        family, prefix, flags, _, index = ADDRESS.unpack_from(body)
        if family in _FAMILIES and (local := parse_local_address(body)):
            found = InterfaceAddress(
                _FAMILIES[family], local, prefix, bool(flags & _IFA_F_DADFAILED), bool(flags & _IFA_F_NODAD)
            )
            addresses.setdefault(index, {})[found] = None
    latest = {LINK.unpack_from(body)[2]: body for body in links}
    return mark_lost_uplinks(
        tuple(_decode_interface(body, tuple(addresses.get(index, ()))) for index, body in latest.items())
    )


def _decode_interface(body: bytes, addresses: tuple[InterfaceAddress, ...]) -> Interface:
    _, kind, index, flags, _ = LINK.unpack_from(body)
    found = parse_attributes(body, LINK.size)
    driver = os.fsdecode(
        parse_attributes(found.get(_IFLA_LINKINFO, b""), 0).get(_IFLA_INFO_KIND, b"").rstrip(b"\0")
    )
    # else the index is another namespace's
    has_parent = driver in _STACKED and _IFLA_LINK_NETNSID not in found
    return Interface(
        name=os.fsdecode(found.get(IFLA_IFNAME, b"").partition(b"\0")[0]),
        index=index,
        flags=name_link_flags(flags),
        is_ethernet=kind == _ARPHRD_ETHER,
        mac=found.get(_IFLA_ADDRESS, b"").hex(":"),
        addresses=addresses,
        kind=driver,
        master=int.from_bytes(found.get(_IFLA_MASTER, b""), sys.byteorder),
        parent=int.from_bytes(found.get(_IFLA_LINK, b""), sys.byteorder) if has_parent else 0,
    )


def _request_netlink_dump(kernel: socket.socket, request: int, body: bytes, changes: int) -> list[bytes]:
    """Return the messages of a netlink dump. `changes` are the multicast groups that report changes to it.

    A change between two parts of a dump can hide unrelated entries. The kernel does not flag this if they are
    the last ones, so changes are monitored. If no attempt is undisturbed, the union of all is returned.
    """
    seen: list[bytes] = []
    for _ in range(TRIES):
        with _open_rtnetlink() as listener:
            listener.bind((0, changes))
            kernel.send(HEADER.pack(HEADER.size + len(body), request, _REQUEST_ALL, 1, 0) + body)
            found = list(receive_reply(kernel))
            if not select.select([listener], [], [], 0)[0]:
                return found
        seen += found
    return seen


def _open_rtnetlink() -> socket.socket:
    return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
