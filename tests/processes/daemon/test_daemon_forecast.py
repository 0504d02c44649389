"""`standfast forecast` on real daemons: what was foretold is what then happens."""

import json
import subprocess

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.processes.daemon.test_daemon_plan import run
from tests.support.waiting import eventually

from standfast.wire.control.protocol import ServiceStatus

pytestmark = pytest.mark.lab

SERVICES = ("db", "here", "mail", "web")


def foretold(node: Node, lost: Node) -> dict[str, str | None]:
    """Where services go when a node dies, as another one says."""
    done = run(node, "forecast", lost.name, "--json")
    assert done.returncode == 0, done.stderr
    (failure,) = json.loads(done.stdout)["failures"]
    return {fate["service"]: fate["target"] for fate in failure["fates"]}


def placed(node: Node, running: dict[str, str | None], lost: Node) -> dict[str, str | None]:
    """Where `standfast forecast --file` has the services of the same file once a node is lost."""
    online = {owner for owner in ("vapp1", "vapp2", "vapp3") if owner != lost.name}
    pairs = [f"{service}={owner}" for service, owner in running.items()]
    done = run(
        node,
        "forecast",
        "--file",
        str(node.conf),
        "--json",
        "--online",
        ",".join(online),
        "--running",
        ",".join(pairs),
    )
    assert done.returncode == 0, done.stderr
    return {name: service["target"] for name, service in json.loads(done.stdout)["services"].items()}


def at_rest(node: Node) -> dict[str, str | None] | None:
    """Where the services are, None while one is on its way or waits for a fencing."""
    status = node.status()
    if status is None or status.services is None or status.fencing:
        return None
    if any(_is_moving(service) for service in status.services):
        return None
    return {s.name: s.owner if s.state == "started" else None for s in status.services}


def _is_moving(service: ServiceStatus) -> bool:
    return service.under_way or service.state not in ("started", "stopped")


def conf(cluster: Rig) -> str:
    """Four services, of which one has one node, and one depends on another."""
    domains = (
        '<failoverdomains><failoverdomain name="one" restricted="1"><failoverdomainnode name="vapp1"/></failoverdomain>'
        '<failoverdomain name="two" ordered="1"><failoverdomainnode name="vapp2" priority="1"/>'
        '<failoverdomainnode name="vapp1" priority="2"/></failoverdomain></failoverdomains>'
    )
    services = [
        cluster.service("db", attributes='domain="two"'),
        cluster.service("here", attributes='domain="one"'),
        cluster.service("mail"),
        cluster.service("web", attributes='depend="service:db"'),
    ]
    text = cluster.conf(domains + "".join(services))
    # Nobody comes back after a fencing: its services would, too.
    return text.replace('<device name="power"', '<device name="power" action="off"')


@pytest.mark.parametrize("number", [0, 1, 2])
def test_death_of_a_node_has_the_consequences_that_were_predicted(number: int) -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(conf(cluster))
        lost, other = cluster.nodes[number], cluster.other(cluster.nodes[number])
        for name in SERVICES:
            cluster.owner(name)
        before = eventually(lambda: at_rest(other), what="the first start")
        told = foretold(other, lost)
        assert set(told) >= {name for name, owner in before.items() if owner == lost.name}
        expected = before | told
        assert placed(other, before, lost) == expected
        lost.power_off()
        eventually(other.has_seen_a_fencing, what="the fencing")
        eventually(lambda: at_rest(other) == expected, what=f"what was foretold ({expected})")


def test_impossible_forecast_gives_a_clear_error() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        first, second, third = cluster.nodes
        assert "choose one of: vapp1, vapp2, vapp3" in refusal(run(first, "forecast", "vapp9"))
        table = run(first, "forecast")
        assert (table.returncode, "fence device power" in table.stdout) == (0, True)
        third.power_off()
        eventually(first.has_seen_a_fencing)
        assert "vapp3 is not an active member" in refusal(run(first, "forecast", "vapp3"))
        assert "web" in run(first, "forecast").stdout
        second.power_off()
        eventually(lambda: (status := first.status()) is not None and not status.quorate)
        assert "no quorum" in refusal(run(first, "forecast"))
        first.kill()
        assert "standfast node start" in refusal(run(first, "forecast", "vapp1"))


def refusal(done: subprocess.CompletedProcess[str]) -> str:
    """The sentence of a command that has failed."""
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1)
    return done.stderr
