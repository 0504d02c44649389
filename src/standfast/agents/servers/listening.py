"""Finds a program's listening sockets through the kernel and probes them with the program's protocol.

So no agent has to understand its program's configuration to know whether it works.
Source: proc_pid_net(5), proc_pid_fd(5), sock_diag(7).
"""

import socket
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from queue import Empty, SimpleQueue

from msgspec import Struct

from standfast.agents.contract import PROBE_S_MIN
from standfast.linux.tcp_sockets import list_listeners, list_socket_inodes, open_socket_table

_LISTEN = "0A"  # TCP_LISTEN
_ACCEPTS = 0x10000  # the flag of a listening Unix socket
_RESPONSE_BYTES = 1024


class Endpoint(Struct, frozen=True, order=True):
    """A listening socket. For a Unix socket, `port` is 0 and `host` is the path."""

    host: str
    port: int


class ProtocolProbe(Struct, frozen=True, kw_only=True):
    """A protocol probe: the client's request and the acceptable prefixes of the response.

    Without `responses`, it is enough that the socket listens. No connection is made, because a proxy would forward it.
    `closes` ends the client's side of the connection after the request. `reply` returns what to send in answer to the
    response, if anything. `from_loopback` makes a loopback address the source of TCP connections.
    """

    request: bytes = b""
    responses: tuple[bytes, ...] = ()
    closes: bool = False
    reply: Callable[[bytes], bytes] = lambda _response: b""
    from_loopback: bool = False


HTTP_PROBE = ProtocolProbe(request=b"OPTIONS * HTTP/1.0\r\n\r\n", responses=(b"HTTP/",))
"""A request to the server itself, which runs no application (RFC 9110, 9.3.7)."""

CLOSE_PROBE = ProtocolProbe(responses=(b"",), closes=True)
"""An empty connection. Only a live worker closes it, and a web server does not log it."""


def list_endpoints(pid: int) -> tuple[Endpoint, ...]:
    """Return the listening sockets of a process."""
    own = set(map(str, list_socket_inodes(pid)))
    found: set[Endpoint] = set()
    with suppress(OSError):
        found = query_tcp_listeners(own)
    # The kernel may lack sock_diag, or the process may be in another network namespace.
    for name in () if found else ("tcp", "tcp6"):
        with suppress(OSError):
            found |= parse_tcp_listeners(Path(f"/proc/{pid}/net/{name}").read_text(), own)
    with suppress(OSError):
        found |= parse_unix_listeners(Path(f"/proc/{pid}/net/unix").read_text(errors="replace"), own)
    return tuple(sorted(found))


def query_tcp_listeners(own: set[str]) -> set[Endpoint]:
    """Return the listening TCP sockets with these inodes. Unlike /proc, this scans no connections. Raises OSError."""
    with open_socket_table() as kernel:
        listeners = [found for found in list_listeners(kernel) if str(found.inode) in own]
    return {Endpoint(_format_listen_address(found.address), found.port) for found in listeners}


def parse_tcp_listeners(text: str, own: set[str]) -> set[Endpoint]:
    """Read /proc/PID/net/tcp or tcp6, and take the listening sockets with these inodes."""
    found = set()
    for line in text.splitlines()[1:]:
        fields = line.split()
        if len(fields) > 9 and fields[3] == _LISTEN and fields[9] in own:
            address, port = fields[1].split(":")
            found.add(Endpoint(_decode_listen_address(address), int(port, 16)))
    return found


def parse_unix_listeners(text: str, own: set[str]) -> set[Endpoint]:
    """Read /proc/PID/net/unix, and take the listening sockets with these inodes."""
    found = set()
    for line in text.splitlines()[1:]:
        fields = line.split(None, 7)
        if len(fields) == 8 and int(fields[3], 16) & _ACCEPTS and fields[6] in own and fields[7][0] == "/":
            found.add(Endpoint(fields[7], 0))
    return found


def is_responding(
    where: Iterable[Endpoint],
    exchange: ProtocolProbe,
    by_port: Mapping[int, ProtocolProbe] | None = None,
    limit_s: float = PROBE_S_MIN,
) -> bool:
    """Return whether the server responds on any endpoint within `limit_s`. `by_port` overrides the probe for some ports.

    Unix sockets are tried first, because no firewall applies to them. A silent endpoint may be
    slow or speak another protocol, so its probe stays open while the next one is tried.
    """
    places = sorted(where, key=lambda place: place.port > 0)
    deadline = time.monotonic() + limit_s
    answers: SimpleQueue[bool] = SimpleQueue()

    def probe(place: Endpoint) -> None:
        answers.put(_probe_endpoint(place, (by_port or {}).get(place.port, exchange), limit_s))

    pending = 0
    for place in places:
        try:
            threading.Thread(target=probe, args=(place,), daemon=True).start()
        except RuntimeError:  # the node is short of processes
            probe(place)
        try:
            if answers.get(timeout=min(PROBE_S_MIN, limit_s / len(places))):
                return True
        except Empty:
            pending += 1
    with suppress(Empty):
        return any(answers.get(timeout=max(0, deadline - time.monotonic())) for _ in range(pending))
    return False


def _probe_endpoint(where: Endpoint, exchange: ProtocolProbe, limit_s: float) -> bool:
    if not exchange.responses:
        return True
    try:
        with _connect(where, exchange, limit_s) as connection:
            connection.sendall(exchange.request)
            if exchange.closes:
                connection.shutdown(socket.SHUT_WR)
            response = connection.recv(_RESPONSE_BYTES)
            with suppress(OSError):
                if reply := exchange.reply(response):
                    connection.sendall(reply)
            return response.startswith(exchange.responses)
    except OSError:
        return False


def _connect(where: Endpoint, exchange: ProtocolProbe, limit_s: float) -> socket.socket:
    if where.port:
        # Not create_connection: its name lookup imports a codec in every forked monitor.
        family, loopback = (socket.AF_INET6, "::1") if ":" in where.host else (socket.AF_INET, "127.0.0.1")
    else:
        family, loopback = socket.AF_UNIX, ""
    connection = socket.socket(family)
    connection.settimeout(limit_s)
    try:
        if exchange.from_loopback and loopback:
            connection.bind((loopback, 0))
        connection.connect((where.host, where.port) if where.port else where.host)
    except OSError:
        connection.close()
        raise
    return connection


def _decode_listen_address(text: str) -> str:
    """Decode an address from /proc/net/tcp."""
    words = [int(text[at : at + 8], 16).to_bytes(4, "little") for at in range(0, len(text), 8)]
    return _format_listen_address(b"".join(words))


def _format_listen_address(packed: bytes) -> str:
    """Return an address as text, mapping the wildcard address to loopback."""
    address = ip_address(packed)
    if address.is_unspecified:
        return "127.0.0.1" if address.version == 4 else "::1"
    return str(address)
