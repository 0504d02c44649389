"""Testing the ports of other machines."""

import socket

from standfast.linux.tcp_ports import find_connection_errors


def test_only_a_host_that_was_tested_and_did_not_accept_has_an_error():
    with socket.create_server(("127.0.0.1", 0)) as server:
        errors = find_connection_errors(["127.0.0.1", "127.0.0.2", "a..b"], server.getsockname()[1])
    assert {host: type(error) for host, error in errors.items()} == {"127.0.0.2": ConnectionRefusedError}
