"""The questions of an operator after a night, asked of real daemons, and of a node whose daemon is down."""

import io
import json
import time
from functools import partial

import pytest
from tests.processes.daemon.rig import Node, rig
from tests.support.waiting import eventually

from standfast.cli.ledger.query_context import QueryContext
from standfast.command_line.dispatch import dispatch_command
from standfast.linux.control_client import send_daemon_request
from standfast.wire.control.protocol import OperateService
from standfast.wire.operations import Operation
from standfast.wire.paths import paths_under

pytestmark = pytest.mark.lab


def told(node: Node, command: str, *argv: str) -> tuple[int, str]:
    """What a command on this node answers, and its exit status."""
    daemon = partial(send_daemon_request, socket_path=paths_under(str(node.root)).control_socket)
    out = io.StringIO()
    here = QueryContext(str(node.root), lambda: time.time_ns() // 1_000_000)
    return dispatch_command(
        "standfast", [command, *argv], out, io.StringIO(), ask=daemon, here=here
    ), out.getvalue()


def test_night_is_explained_on_each_node_and_without_its_daemon() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        failing = 'test "$1" = start -a -e "$place.broken" && { echo "port 80 is taken" >&2; exit 1; }'
        cluster.start(cluster.conf(cluster.service("web", failing, 'recovery="relocate"')))
        owner = cluster.owner("web")
        broken, last = (node for node in cluster.nodes if node is not owner)
        (broken.root / "service-web.broken").touch()
        move = OperateService(operation=Operation.RELOCATE, service="service:web", target=broken.name)
        last.ask(move)
        runs_on = cluster.owner("web")

        status, text = told(last, "why", "web")
        assert status == 0
        assert f"it failed on {broken.name}" in text
        assert "port 80 is taken" in text
        _, line = told(last, "why", "web", broken.name)
        assert line.startswith(f"service:web is not on {broken.name}: it is as suitable as {runs_on.name}")
        assert "the service failed to start there" in line

        runs_on.power_off()
        (broken.root / "service-web.broken").unlink()
        there = [node for node in cluster.nodes if node is not runs_on]
        new = eventually(
            lambda: next((node for node in there if node.runs("web")), None), what="the takeover"
        )
        for node in there:
            eventually(
                lambda node=node: f"running on {new.name}" in told(node, "why", "web")[1],
                what=f"{node.name} to know it",
            )
            assert f"because {runs_on.name} was lost" in told(node, "why", "web")[1]
        heard = f"it lost contact with {runs_on.name}"
        eventually(
            lambda: told(new, "why", "--node", runs_on.name)[1].count(heard) == 2, what="both to tell of it"
        )
        fenced = json.loads(told(new, "why", "--node", runs_on.name, "--json")[1])
        assert fenced["last"]["victim"] == fenced["ledger"]["node"] == runs_on.name

        new.end()
        status, text = told(new, "why", "web")
        assert (status, text.startswith("service:web was ")) == (1, True)
        assert told(new, "why", "--node", runs_on.name)[0] == 1
