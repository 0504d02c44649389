"""The probes of a link, against sockets on the loopback interface."""

import socket
import time
from contextlib import closing
from itertools import islice

from standfast.fencing.link_loss import PROBES_MAX, ProbeResult
from standfast.node.corosync.lossy_link import probe_endpoints


def test_probe_tells_a_daemon_from_a_closed_port_and_from_silence() -> None:
    with (
        socket.create_server(("127.0.0.1", 0), backlog=100) as serving,
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,  # drops handshakes once one is queued
        socket.create_connection(full.getsockname()),
        socket.socket() as closed,
    ):
        closed.bind(("127.0.0.1", 0))
        endpoints = {1: serving.getsockname(), 2: closed.getsockname(), 3: full.getsockname()}
        with closing(probe_endpoints(endpoints)) as rounds:
            assert next(rounds) == {1: ProbeResult.ACCEPTED, 2: ProbeResult.REFUSED, 3: ProbeResult.LOST}


def test_server_that_accepts_nothing_answers_every_probe() -> None:
    with (
        socket.create_server(("127.0.0.1", 0), backlog=20) as busy,
        closing(probe_endpoints({1: busy.getsockname()})) as rounds,
    ):
        assert {results[1] for results in islice(rounds, 40)} == {ProbeResult.ACCEPTED}


def test_handshake_that_the_kernel_has_repeated_during_a_stall_is_lost() -> None:
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as server,
        socket.create_connection(server.getsockname()),  # fills the queue, so that handshakes are dropped
        closing(probe_endpoints({1: server.getsockname()})) as rounds,
    ):
        next(rounds)
        server.listen(PROBES_MAX)
        time.sleep(1.5)  # the stall
        results = [results[1] for results in rounds]
    assert (results[0], results[-1]) == (ProbeResult.LOST, ProbeResult.ACCEPTED)
