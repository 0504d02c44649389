"""One client request for each kind of server. Starting a client program for every request would load the machine.

A request raises OSError unless it is served. For a database, it increments a counter and returns the new value.

Source: the protocol documentation of Redis, MariaDB and PostgreSQL.
"""

import struct
from collections.abc import Callable
from socket import socket

_MARIADB_CAPABILITIES = 0x8201  # CLIENT_MYSQL, PROTOCOL_41, SECURE_CONNECTION


def request_page(server: socket) -> None:
    server.sendall(b"GET / HTTP/1.0\r\n\r\n")
    with server.makefile("rb") as reply:
        _require(reply.read()[9:12] == b"200")


class NumberedWrites:
    """A request that stores a number, and returns how many are stored. It repeats a number until that is acknowledged.

    With a plain counter, a request that timed out and was still applied would hide the loss of an acknowledged one.
    """

    def __init__(self, store: Callable[[socket, int], int]) -> None:
        self._store, self._number = store, 0

    def __call__(self, server: socket) -> int:
        count = self._store(server, self._number)
        self._number += 1
        return count


def increment_in_redis(server: socket) -> int:
    return _execute_in_redis(server, "INCR counter")


def store_in_redis(server: socket, number: int) -> int:
    return _execute_in_redis(server, f"SADD numbers {number}", "SCARD numbers")


def _execute_in_redis(server: socket, *commands: str) -> int:
    """Return the last result of commands that each return an integer."""
    server.sendall("\r\n".join(("AUTH secret", *commands, "")).encode())
    with server.makefile("rb") as reply:
        reply.readline()
        values = [reply.readline() for _ in commands]
    _require(all(value.startswith(b":") for value in values))
    return int(values[-1][1:])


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
    return _execute_in_postgresql(server, "update counter set n = n + 1 returning n")


def store_in_postgresql(server: socket, number: int) -> int:
    insert = f"insert into numbers values ({number}) on conflict (n) do update set n = excluded.n"
    return _execute_in_postgresql(server, f"{insert}; select count(*) from numbers")


def _execute_in_postgresql(server: socket, query: str) -> int:
    """Return the integer that a transaction selects, once it has committed."""

    def exchange(kind: bytes, body: bytes) -> dict[bytes, bytes]:
        server.sendall(kind + struct.pack("!I", len(body) + 4) + body)
        replies: dict[bytes, bytes] = {}
        while b"Z" not in replies:
            reply, size = struct.unpack("!cI", _receive(server, 5))
            _require(reply not in b"EN")  # a warning says that the commit was not replicated
            replies[reply] = _receive(server, size - 4)
        return replies

    exchange(b"", b"\0\3\0\0user\0postgres\0\0")
    row = exchange(b"Q", query.encode() + b"\0")[b"D"]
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
