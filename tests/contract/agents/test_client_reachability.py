"""What a machine sees of the network that its services are reached by, on a real link; the neighbour is the router, too."""

import subprocess
import sys
from collections.abc import Iterator

import pytest
from msgspec import json
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.network import Cable
from tests.support.waiting import eventually

from standfast.wire.agent_calls import LOOK_AROUND, RunAgent
from standfast.wire.client_reachability import LookAround, NetworkProbe, Surroundings

ROUTER, OTHER, SERVICE = "10.1.4.202", "10.1.4.203", "10.1.4.150"
ROUTER_6 = "fe80::1"
REQUEST = LookAround(services=(SERVICE,), others=(OTHER, "192.0.2.1", "no address"))


@pytest.fixture
def server(link: Cable) -> Iterator[ForkServer]:
    """The daemon's server, on the machine that looks."""
    link.node.ip("route", "add", "default", "via", ROUTER)
    server = ForkServer(link.node.enter)
    yield server
    server.close()


def look(server: ForkServer, request: LookAround = REQUEST, kind: type = Surroundings) -> Surroundings:
    run = RunAgent(
        id=1, agent=LOOK_AROUND, operation="", environment=(("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),)
    )
    _, exited, output = server.run(run, given=json.encode(request))
    assert exited.status == 0, output
    return json.decode(output, type=kind)


def test_router_answers_and_a_dead_machine_does_not(link: Cable, server: ForkServer) -> None:
    assert look(server) == Surroundings(router=ROUTER, router_answers=True, other_answers=False)
    link.peer.ip("address", "add", f"{OTHER}/24", "dev", "eth0")
    assert look(server) == Surroundings(router=ROUTER, router_answers=True, other_answers=True)


def test_machine_without_a_link_sees_that_at_once(link: Cable, server: ForkServer) -> None:
    link.peer.ip("link", "set", "eth0", "down")
    assert eventually(lambda: "NO-CARRIER" in link.node.ip("address", "show", "dev", "eth0"))
    assert look(server) == Surroundings(has_link=False, router=ROUTER)


def test_silent_router_is_distinguished_from_none(link: Cable, server: ForkServer) -> None:
    link.peer.ip("address", "flush", "dev", "eth0")
    assert look(server) == Surroundings(router=ROUTER, other_answers=False)
    link.node.ip("route", "delete", "default")
    assert look(server) == Surroundings(other_answers=False)


@pytest.mark.parametrize("address", [SERVICE, "fd00:4::150"])
def test_link_is_silent_until_a_client_asks_for_an_address(
    link: Cable, server: ForkServer, address: str
) -> None:
    def is_silent() -> bool:
        return look(server, LookAround(services=(address,), listen_ms=1500), NetworkProbe).is_silent

    link.node.ip("route", "delete", "default")
    assert is_silent()
    client = f"import socket\nwhile True: socket.socket({2 if address == SERVICE else 10}).connect_ex(({address!r}, 80))"
    with subprocess.Popen([*link.peer.enter, sys.executable, "-c", client]) as asking:
        try:
            assert eventually(lambda: not is_silent())
        finally:
            asking.kill()


def route_through(link: Cable, router: str) -> None:
    link.node.ip("route", "delete", "default")
    link.node.ip("route", "add", "default", "via", router, "dev", "eth0", "onlink")


def test_ipv6_router_completes_its_duplicate_address_detection(link: Cable, server: ForkServer) -> None:
    def show_router_address() -> str:
        return link.peer.ip("-oneline", "address", "show", "to", ROUTER_6)

    route_through(link, ROUTER_6)
    look(server)  # the first probe loads modules, and could miss the detection
    link.peer.run("sh", "-c", "echo 2 >/proc/sys/net/ipv6/conf/eth0/dad_transmits")
    link.peer.ip("address", "add", f"{ROUTER_6}/64", "dev", "eth0")
    assert eventually(
        lambda: look(server, LookAround()).router_answers or "dadfailed" in show_router_address()
    )
    assert "dadfailed" not in show_router_address()


def test_ipv4_router_sees_no_probe_that_would_be_an_address_conflict(link: Cable, server: ForkServer) -> None:
    with link.peer.hearing("eth0", 0x0806) as frames:
        look(server, LookAround())
        assert next(frames)[28:32] == bytes((10, 1, 4, 201))


def test_router_outside_the_subnets_answers(link: Cable, server: ForkServer) -> None:
    link.peer.ip("address", "add", "192.0.2.1/32", "dev", "eth0")
    route_through(link, "192.0.2.1")
    assert look(server, LookAround()) == Surroundings(router="192.0.2.1", router_answers=True)


# What a node of an earlier release sends to check its router.
PROBING_PEER = """
import sys
from ipaddress import ip_address
from standfast.agents.network.kernel_interfaces import interfaces
from standfast.agents.network.address_claims import open_links, probe
with open_links() as open_claim:
    eth0 = next(each for each in interfaces() if each.name == "eth0")
    claim = open_claim(eth0, ip_address(sys.argv[1]))
    print(flush=True)
    while True:
        claim.claimant = None
        probe([claim])
"""


@pytest.mark.parametrize("router", ["10.1.4.254", ROUTER_6])
def test_probe_of_the_peer_is_not_the_answer_of_the_router(
    link: Cable, server: ForkServer, router: str
) -> None:
    route_through(link, router)
    command = [*link.peer.enter, sys.executable, "-c", PROBING_PEER, router]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as peer:
        try:
            assert peer.stdout
            assert peer.stdout.readline()
            assert look(server, LookAround()) == Surroundings(router=router)
        finally:
            peer.kill()
