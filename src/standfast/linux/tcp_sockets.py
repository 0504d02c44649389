"""Lists the TCP sockets of a network namespace. All functions raise OSError.

Source: sock_diag(7), <linux/inet_diag.h>, and struct tcp_info in <linux/tcp.h>.
"""

import os
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from enum import IntEnum
from pathlib import Path

from msgspec import Struct

from standfast.linux.kernel_calls import NEW_NETWORK, call_libc
from standfast.linux.netlink_messages import HEADER, parse_attributes, receive_reply

REPLY_S_MAX = 5.0
TIME_WAIT_MS = 60_000  # TCP_TIMEWAIT_LEN

_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _INET_DIAG_INFO = 4, 20, 2
_DUMP = 0x301  # NLM_F_REQUEST and NLM_F_DUMP
_REQUEST = struct.Struct("=BBBxIH46x")  # inet_diag_req_v2: family, protocol, extensions, states, local port
_REPLY = struct.Struct(
    "=xB2xH2x16s20xQII8xI"
)  # inet_diag_msg: state, port, address, cookie, timer, queue, inode
_INFO = struct.Struct("=44xI4xI64xQQ")  # tcp_info: ms since data were sent and received; bytes likewise
_OWN_NAMESPACE = Path("/proc/thread-self/ns/net")


class TcpState(IntEnum):
    """The kernel's states of a TCP socket, except those of a handshake."""

    ESTABLISHED = 1
    FIN_WAIT1 = 4
    FIN_WAIT2 = 5
    TIME_WAIT = 6
    CLOSE_WAIT = 8
    LAST_ACK = 9
    LISTEN = 10
    CLOSING = 11


class TcpSocket(Struct, frozen=True, kw_only=True, gc=False):
    """A listening socket or one end of a connection."""

    state: int
    address: bytes = b""  # the local one, packed; all zeros for the wildcard
    port: int = 0
    cookie: int = 0  # identifies the socket
    inode: int = 0  # 0 if no process has it open: it was not accepted yet, or has been closed
    queued: int = 0  # the connections that wait for a listener, or the unread bytes of a connection
    timer_ms: int = 0  # what remains of TIME_WAIT
    sent_bytes: int = 0  # those that the peer has acknowledged
    received_bytes: int = 0
    sent_ago_ms: int = 0
    received_ago_ms: int = 0


def list_listeners(kernel: socket.socket) -> list[TcpSocket]:
    """Return the listening sockets. The kernel scans no connections for this."""
    found = list(_dump(kernel, socket.AF_INET, 1 << TcpState.LISTEN, 0))
    with suppress(FileNotFoundError):  # the kernel has no IPv6
        found += _dump(kernel, socket.AF_INET6, 1 << TcpState.LISTEN, 0)
    return found


def list_connections(kernel: socket.socket, address: bytes, port: int) -> list[TcpSocket]:
    """Return the connections of the listeners at an address and port."""
    family = socket.AF_INET if len(address) == 4 else socket.AF_INET6
    states = sum(1 << state for state in TcpState if state is not TcpState.LISTEN)
    return [
        found for found in _dump(kernel, family, states, port) if not any(address) or found.address == address
    ]


def open_socket_table(pid: int | None = None) -> socket.socket:
    """Return a socket for the queries above, in the network namespace of a process or else of this thread.

    It keeps the namespace alive until it is closed.
    """
    if pid is None or read_network_namespace(pid) == _OWN_NAMESPACE.stat().st_ino:
        return _create_socket()
    with _OWN_NAMESPACE.open("rb") as own, Path(f"/proc/{pid}/ns/net").open("rb") as other:
        call_libc("setns", own.fileno(), NEW_NETWORK)  # proves that this thread is permitted to return
        call_libc("setns", other.fileno(), NEW_NETWORK)
        try:
            return _create_socket()
        finally:
            call_libc("setns", own.fileno(), NEW_NETWORK)


def read_network_namespace(pid: int) -> int:
    """Return the number that identifies the network namespace of a process."""
    return Path(f"/proc/{pid}/ns/net").stat().st_ino


def list_socket_inodes(pid: int) -> set[int]:
    """Return the inodes of a process's sockets; none if it has exited or may not be inspected."""
    found = set()
    with suppress(OSError), os.scandir(f"/proc/{pid}/fd") as entries:
        for entry in entries:
            with suppress(OSError):
                target = os.readlink(entry.path)  # noqa: PTH115
                if target.startswith("socket:["):
                    found.add(int(target.removeprefix("socket:[").removesuffix("]")))
    return found


def _create_socket() -> socket.socket:
    kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG)
    kernel.settimeout(REPLY_S_MAX)
    return kernel


def _dump(kernel: socket.socket, family: int, states: int, port: int) -> Iterator[TcpSocket]:
    extensions = 1 << (_INET_DIAG_INFO - 1) if port else 0
    request = _REQUEST.pack(family, socket.IPPROTO_TCP, extensions, states, socket.htons(port))
    kernel.send(HEADER.pack(HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _DUMP, 0, 0) + request)
    for body in receive_reply(kernel):
        state, local_port, address, cookie, timer_ms, queued, inode = _REPLY.unpack_from(body)
        info = parse_attributes(body, _REPLY.size).get(_INET_DIAG_INFO, b"") if port else b""
        sent_ago_ms, received_ago_ms, sent, received = _INFO.unpack_from(info.ljust(_INFO.size, b"\0"))
        yield TcpSocket(
            state=state,
            address=address[:4] if family == socket.AF_INET else address,
            port=socket.ntohs(local_port),
            cookie=cookie,
            inode=inode,
            queued=queued,
            timer_ms=timer_ms,
            sent_bytes=sent,
            received_bytes=received,
            sent_ago_ms=sent_ago_ms,
            received_ago_ms=received_ago_ms,
        )
