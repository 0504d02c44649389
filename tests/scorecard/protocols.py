"""One client request for each kind of server. Starting a client program for every request would load the machine.

A request raises OSError unless it is served. For a database, it increments a counter and returns the new value.

Source: the protocol documentation of Redis, MariaDB and PostgreSQL.
"""

import struct
from socket import socket

_MARIADB_CAPABILITIES = 0x8201  # CLIENT_MYSQL, PROTOCOL_41, SECURE_CONNECTION


def request_page(server: socket) -> None:
    server.sendall(b"GET / HTTP/1.0\r\n\r\n")
    with server.makefile("rb") as reply:
        _require(reply.read()[9:12] == b"200")


def increment_in_redis(server: socket) -> int:
    server.sendall(b"AUTH secret\r\nINCR counter\r\n")
    with server.makefile("rb") as reply:
        reply.readline()
        value = reply.readline()
    _require(value.startswith(b":"))
    return int(value[1:])


def increment_in_mariadb(server: socket) -> int:
    value = _execute_in_mariadb(server, b"update client.counter set n = last_insert_id(n + 1)")[2:]
    return value[0] if value[0] < 0xFC else int.from_bytes(value[1:3], "little")


def read_in_mariadb(server: socket) -> None:
    _execute_in_mariadb(server, b"select n into @n from client.counter")


def _execute_in_mariadb(server: socket, statement: bytes) -> bytes:
    """Return the OK packet of a statement that has no result set."""

    def send(sequence: int, packet: bytes) -> None:
        server.sendall(struct.pack("<HxB", len(packet), sequence) + packet)

    def receive() -> bytes:
        packet = _receive(server, int.from_bytes(_receive(server, 4)[:3], "little"))
        _require(packet[0] != 0xFF)
        return packet

    receive()
    send(1, struct.pack("<IIB23x", _MARIADB_CAPABILITIES, 1 << 16, 8) + b"client\0\0")
    receive()
    send(0, b"\x03" + statement)
    reply = receive()
    send(0, b"\x01")
    return reply


def increment_in_postgresql(server: socket) -> int:
    def exchange(kind: bytes, body: bytes) -> dict[bytes, bytes]:
        server.sendall(kind + struct.pack("!I", len(body) + 4) + body)
        replies: dict[bytes, bytes] = {}
        while b"Z" not in replies:
            reply, size = struct.unpack("!cI", _receive(server, 5))
            _require(reply not in b"EN")  # a warning says that the commit was not replicated
            replies[reply] = _receive(server, size - 4)
        return replies

    exchange(b"", b"\0\3\0\0user\0postgres\0\0")
    row = exchange(b"Q", b"update counter set n = n + 1 returning n\0")[b"D"]
    server.sendall(b"X\0\0\0\4")
    return int(row[6:])


def _receive(server: socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        more = server.recv(size - len(data))
        _require(bool(more))
        data += more
    return data


def _require(is_valid: bool) -> None:
    if not is_valid:
        raise ConnectionError("the server has not served the request")
