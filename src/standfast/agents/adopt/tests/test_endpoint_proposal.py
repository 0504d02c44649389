"""The endpoint of an adopted server raises no false alarm."""

from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from standfast.agents.adopt.endpoint_proposal import choose_check
from standfast.agents.adopt.running_server import ServerProfile


def bind_fixed_port(handler):
    for port in range(23400, 23500):
        with suppress(OSError):
            return HTTPServer(("127.0.0.1", port), handler)
    raise AssertionError("no port is free")


@pytest.mark.parametrize(
    ("kind", "address", "sockets", "expected"),
    [
        ("samba", "10.0.0.1/24", [("tcp", "*", 139), ("tcp", "*", 445)], "445"),
        ("postgres-8", "fd00::1", [("tcp", "127.0.0.1", 5432)], "5432"),
        ("apache", "10.0.0.1", [("tcp", "127.0.0.1", 80)], None),
        ("systemd", "fd00::1", [("tcp", "0.0.0.0", 80)], None),
        ("systemd", "10.0.0.1", [("udp", "*", 53), ("tcp", "*", 41234), ("tcp", "10.0.0.2", 80)], None),
    ],
)
def test_only_a_fixed_port_on_the_virtual_ip_is_checked(kind, address, sockets, expected):
    profile = ServerProfile(type=kind, attributes={}, takes_address=kind != "systemd")
    assert choose_check(address, sockets, profile) == ({"tcp": expected} if expected else {})


@pytest.mark.parametrize(("status", "attribute"), [(403, "url"), (502, "tcp")])
def test_front_page_is_checked_only_if_it_would_pass(status, attribute):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_error(status)

    with bind_fixed_port(Handler) as server:
        Thread(target=server.handle_request, daemon=True).start()
        check = choose_check(
            "10.0.0.1", [("tcp", "*", server.server_port)], ServerProfile(type="nginx", attributes={})
        )
    assert (
        check[attribute]
        == {"url": f"http://:{server.server_port}/", "tcp": str(server.server_port)}[attribute]
    )
