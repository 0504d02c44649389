"""This node's interfaces and their addresses, asked of the kernel: each check and each restart of an address needs them.

Source: rtnetlink(7); linux/netlink.h for NLM_F_DUMP_INTR.
"""

import errno
import os
import socket
import struct

from standfast.agents.contract import Exit, OperationError
from standfast.agents.network.interfaces import Interface, InterfaceAddress
from standfast.netlink_messages import (
    ADDRESS,
    HEADER,
    IFLA_IFNAME,
    LINK,
    NLMSG_ERROR,
    address_in,
    attributes,
    messages,
)

ANSWER_S_MAX = 10  # it answers at once unless it is stuck
TRIES = 5  # of a list that changes while it is read

_RTM_GETLINK, _RTM_GETADDR = 18, 22
_REQUEST_ALL = 0x301
_NLMSG_DONE = 3
_NLM_F_DUMP_INTR = 0x10
_IFLA_ADDRESS = 1
_IFA_F_DADFAILED = 0x08
_ARPHRD_ETHER = 1
_FLAGS = {"UP": 0x1, "NOARP": 0x80, "SLAVE": 0x800, "LOWER_UP": 0x10000}
_FAMILIES: dict[int, str] = {socket.AF_INET: "inet", socket.AF_INET6: "inet6"}
_ERRNO = struct.Struct("=i")
_READ_BYTES = 65536  # the kernel puts 32 KiB into one datagram at most, unless one link takes more


def interfaces() -> tuple[Interface, ...]:
    """Return this node's interfaces with their addresses, in the order of `ip address`."""
    try:
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
            kernel.settimeout(ANSWER_S_MAX)
            links = _listed(kernel, _RTM_GETLINK, bytes(LINK.size))
            listed = _listed(kernel, _RTM_GETADDR, bytes(ADDRESS.size))
    except OSError as error:
        why = error.strerror or f"no answer within {ANSWER_S_MAX} s"
        text = f"the kernel does not tell this node's addresses: {why}; try: ip address"
        raise OperationError(Exit.GENERIC, text) from None
    addresses: dict[int, dict[InterfaceAddress, None]] = {}
    for body in listed:
        family, prefix, flags, _, index = ADDRESS.unpack_from(body)
        if family in _FAMILIES and (local := address_in(body)):
            found = InterfaceAddress(_FAMILIES[family], local, prefix, bool(flags & _IFA_F_DADFAILED))
            addresses.setdefault(index, {})[found] = None
    latest = {LINK.unpack_from(body)[2]: body for body in links}
    return tuple(_interface(body, tuple(addresses.get(index, ()))) for index, body in latest.items())


def _interface(body: bytes, addresses: tuple[InterfaceAddress, ...]) -> Interface:
    _, kind, index, flags, _ = LINK.unpack_from(body)
    found = attributes(body, LINK.size)
    return Interface(
        name=os.fsdecode(found.get(IFLA_IFNAME, b"").partition(b"\0")[0]),
        index=index,
        flags=tuple(name for name, bit in _FLAGS.items() if flags & bit),
        is_ethernet=kind == _ARPHRD_ETHER,
        mac=found.get(_IFLA_ADDRESS, b"").hex(":"),
        addresses=addresses,
    )


def _listed(kernel: socket.socket, request: int, body: bytes) -> list[bytes]:
    """Return the messages of one of the kernel's lists.

    A long one comes in pieces, and a change between two may hide what has been there all the time; the kernel says so.
    Where it never holds still, all counts that any of the tries has shown.
    """
    seen: list[bytes] = []
    for _ in range(TRIES):
        kernel.send(HEADER.pack(HEADER.size + len(body), request, _REQUEST_ALL, 1, 0) + body)
        found, is_whole = _answer(kernel)
        if is_whole:
            return found
        seen += found
    return seen


def _answer(kernel: socket.socket) -> tuple[list[bytes], bool]:
    found: list[bytes] = []
    is_whole = True
    while True:
        datagram, _, how, _ = kernel.recvmsg(_READ_BYTES)
        if how & socket.MSG_TRUNC:
            raise OSError(errno.EMSGSIZE, os.strerror(errno.EMSGSIZE))
        for kind, flags, body in messages(datagram):
            is_whole &= not flags & _NLM_F_DUMP_INTR
            if kind not in {_NLMSG_DONE, NLMSG_ERROR}:
                found.append(body)
            elif number := -_ERRNO.unpack_from(body)[0]:
                raise OSError(number, os.strerror(number))
            else:
                return found, is_whole
