"""Finding and probing real listening sockets."""

import os
import socket

from standfast.agents.servers.listening import Endpoint, ProtocolProbe, is_responding, query_tcp_listeners


def test_kernel_reports_only_the_requested_listener() -> None:
    with socket.create_server(("127.0.0.2", 0)) as server, socket.create_server(("127.0.0.1", 0)):
        inode = str(os.fstat(server.fileno()).st_ino)
        assert query_tcp_listeners({inode}) == {Endpoint(*server.getsockname())}


def test_silent_server_fails_a_probe_that_comes_from_loopback() -> None:
    with socket.create_server(("127.0.0.2", 0)) as server:
        probe = ProtocolProbe(responses=(b"",), closes=True, from_loopback=True)
        assert not is_responding((Endpoint(*server.getsockname()),), probe, limit_s=0.05)
        connection, (host, _) = server.accept()
        with connection:
            assert (host, connection.recv(1)) == ("127.0.0.1", b"")
