"""Sends and receives messages, optionally with file descriptors, over Unix sockets."""

import asyncio
import contextlib
import os
import socket
from collections.abc import Sequence
from pathlib import Path

from msgspec import json

from standfast.errors import StandfastError, UnreachableError
from standfast.lab.client_protocol import MESSAGE_BYTES_MAX

_DESCRIPTORS_MAX = 8
_PATH_BYTES_MAX = 107  # sun_path in unix(7), without the terminating zero


def create_socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return a pair of connected sockets."""
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)


def listen(path: Path) -> socket.socket:
    """Return a listening socket that only its owner can access. Raises StandfastError."""
    check_socket_path(path)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    listener.bind(str(path))
    path.chmod(0o600)
    listener.listen()
    listener.setblocking(False)
    return listener


def connect(path: Path) -> socket.socket:
    """Return a connection to the path; raises UnreachableError."""
    check_socket_path(path)
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        connection.connect(str(path))
    except OSError as failure:
        connection.close()
        raise UnreachableError(f"{path}: {failure.strerror}", code="lab-not-running") from failure
    return connection


def check_socket_path(path: Path) -> None:
    """Raise StandfastError if the path is too long for a Unix socket."""
    if len(os.fsencode(path)) > _PATH_BYTES_MAX:
        raise StandfastError(
            f"{path}: the socket path is longer than the kernel's limit of {_PATH_BYTES_MAX} bytes; choose "
            "a shorter directory with --dir",
            code="lab-path-too-long",
        )


def send(connection: socket.socket, message: object, descriptors: Sequence[int] = ()) -> None:
    """Send one message. Raises StandfastError if it is too long, or OSError if the peer has disconnected."""
    encoded = json.encode(message)
    if len(encoded) > MESSAGE_BYTES_MAX:
        raise StandfastError(
            f"the command line is longer than {MESSAGE_BYTES_MAX} bytes; put it into a script",
            code="lab-too-long",
        )
    socket.send_fds(connection, [encoded], list(descriptors))


def receive(connection: socket.socket) -> tuple[bytes, list[int]]:
    """Return one message and its descriptors. The message is empty if the peer has disconnected."""
    try:
        data, descriptors, _, _ = socket.recv_fds(connection, MESSAGE_BYTES_MAX, _DESCRIPTORS_MAX)
    except ConnectionError:
        return b"", []
    # A machine that boots meanwhile would otherwise keep a command's pipes open.
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)
    return data, descriptors


async def receive_async(connection: socket.socket) -> tuple[bytes, list[int]]:
    """Receive one message without blocking the event loop. The message is empty if the connection is lost."""
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(connection, readable.set)
    try:
        while True:
            with contextlib.suppress(BlockingIOError):
                return receive(connection)
            readable.clear()
            await readable.wait()
    finally:
        loop.remove_reader(connection)
