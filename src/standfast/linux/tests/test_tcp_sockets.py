"""The kernel's table of TCP sockets, for connections on the loopback interface."""

import os
import socket

import pytest

from standfast.linux.tcp_sockets import (
    list_connections,
    list_listeners,
    list_socket_inodes,
    open_socket_table,
)


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0"])
def test_waiting_and_accepted_connections_are_distinguished(host: str) -> None:
    with socket.create_server((host, 0)) as server, open_socket_table(os.getpid()) as kernel:
        address = "127.0.0.1", server.getsockname()[1]
        with (
            socket.create_connection(address) as first,
            server.accept()[0] as peer,
            socket.create_connection(address),
        ):
            first.sendall(b"request")
            peer.recv(3)
            own = list_socket_inodes(os.getpid())
            (listener,) = (found for found in list_listeners(kernel) if found.port == address[1])
            connections = list_connections(kernel, listener.address, listener.port)
    assert (listener.inode in own, listener.queued) == (True, 1)
    assert sorted((found.inode in own, found.received_bytes, found.queued) for found in connections) == [
        (False, 0, 0),
        (True, 7, 4),
    ]
