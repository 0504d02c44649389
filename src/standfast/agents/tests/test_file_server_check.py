"""The readiness check of a `netfs` resource asks its server."""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from standfast.agents.readiness.storage import is_file_server_responding


def answer_null_call(server: socket.socket) -> None:
    with server.accept()[0] as connection:
        call_id = connection.recv(1024)[4:8]
        reply = call_id + struct.pack("!5I", 1, 0, 0, 0, 0)
        connection.sendall(struct.pack("!I", 0x8000_0000 | len(reply)) + reply)


def test_nfs_server_responds_if_it_answers_a_null_call() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as pool:
        server.settimeout(30)
        pool.submit(answer_null_call, server)
        assert is_file_server_responding("127.0.0.1", "nfs", f"hard,port={server.getsockname()[1]}")


def test_cifs_server_responds_if_it_accepts_a_connection() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert is_file_server_responding("127.0.0.1", "cifs", f"port={server.getsockname()[1]},guest")


@pytest.mark.parametrize("kind", ["nfs", "cifs"])
def test_stopped_server_does_not_respond(kind: str) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert not is_file_server_responding("127.0.0.1", kind, f"port={closed.getsockname()[1]}")
