"""What a machine sees of the network that its services are reached by, on a real link; the neighbour is the router, too."""

from collections.abc import Iterator

import pytest
from msgspec import json
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.network import Cable
from tests.support.waiting import eventually

from standfast.wire.agent_calls import LOOK_AROUND, RunAgent
from standfast.wire.client_reachability import LookAround, Surroundings

ROUTER, OTHER, SERVICE = "10.1.4.202", "10.1.4.203", "10.1.4.150"
REQUEST = LookAround(services=(SERVICE,), others=(OTHER, "192.0.2.1", "no address"))


@pytest.fixture
def server(link: Cable) -> Iterator[ForkServer]:
    """The daemon's server, on the machine that looks."""
    link.node.ip("route", "add", "default", "via", ROUTER)
    server = ForkServer(link.node.enter)
    yield server
    server.close()


def look(server: ForkServer, request: LookAround = REQUEST) -> Surroundings:
    run = RunAgent(
        id=1, agent=LOOK_AROUND, operation="", environment=(("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),)
    )
    _, exited, output = server.run(run, given=json.encode(request))
    assert exited.status == 0, output
    return json.decode(output, type=Surroundings)


def test_router_answers_and_a_dead_machine_does_not(link: Cable, server: ForkServer) -> None:
    assert look(server) == Surroundings(router=ROUTER, router_answers=True, other_answers=False)
    link.peer.ip("address", "add", f"{OTHER}/24", "dev", "eth0")
    assert look(server) == Surroundings(router=ROUTER, router_answers=True, other_answers=True)


def test_machine_without_a_link_sees_that_at_once(link: Cable, server: ForkServer) -> None:
    link.peer.ip("link", "set", "eth0", "down")
    assert eventually(lambda: "NO-CARRIER" in link.node.ip("address", "show", "dev", "eth0"))
    assert look(server) == Surroundings(has_link=False, router=ROUTER)


def test_silent_router_is_told_from_none(link: Cable, server: ForkServer) -> None:
    link.peer.ip("address", "flush", "dev", "eth0")
    assert look(server) == Surroundings(router=ROUTER, other_answers=False)
    link.node.ip("route", "delete", "default")
    assert look(server) == Surroundings(other_answers=False)
