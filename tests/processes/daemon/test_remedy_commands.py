"""The commands that remedies name, run against real daemons."""

import json
from io import StringIO

import pytest
from tests.processes.daemon.rig import Node, rig
from tests.processes.daemon.test_daemon_parts import die, two_parts
from tests.support.waiting import eventually

from standfast.command_line.dispatch import dispatch_command
from standfast.wire.control.protocol import LockServices, Status

pytestmark = pytest.mark.lab


def run(node: Node, line: str, *, answer: str = "", status: int = 0) -> str:
    out = StringIO()
    found = dispatch_command("standfast", line.split(), out, out, node.environment, stdin=StringIO(answer))
    assert found == status, out.getvalue()
    return out.getvalue()


def fetch_status(node: Node) -> Status:
    return eventually(node.status)


def test_repair_unlock_unfence_and_debug() -> None:
    with rig("vapp1") as cluster:
        unfence = '</fence><unfence><device name="power" plug="vapp1" action="on"/></unfence>'
        cluster.start(two_parts(cluster, '__independent_subtree="2"').replace("</fence>", unfence))
        node = cluster.owner("web")
        main = node.pid_of("main")
        assert "no stopped resource" in run(node, "service repair web")
        run(node, "service repair web --dry-run")
        die(node, "side")
        eventually(lambda: (found := node.service("web")) is not None and found.partial)
        assert "standfast service repair web" in str(node.service("web"))
        assert json.loads(run(node, "service repair web --dry-run --json"))["changed"]
        assert "would start" in run(node, "service repair web --dry-run")
        assert not node.runs("side")
        assert "is repaired" in run(node, "service repair web")
        assert (node.runs("side"), node.pid_of("main")) == (True, main)

        node.ask(LockServices(locked=True))
        assert "would be unlocked" in run(node, "service unlock --dry-run")
        assert fetch_status(node).locked
        assert json.loads(run(node, "service unlock --json")) == {"changed": True}
        assert "not locked" in run(node, "service unlock")

        before = cluster.power.asked.count("on vapp1")
        cluster.power.power["vapp1"] = "off"
        assert "would be unfenced" in run(node, "fence unfence --dry-run")
        assert cluster.power.asked.count("on vapp1") == before
        assert "unfence vapp1 success" in run(node, "fence unfence")
        assert cluster.power.power["vapp1"] == "on"

        run(node, "node debug on --dry-run")
        run(node, "service restart web")
        assert " DEBUG " not in node.log
        run(node, "node debug on")
        run(node, "service restart web")
        eventually(lambda: " DEBUG " in node.log, within_s=10)
        assert json.loads(run(node, "node debug off --json")) == {"debug": False}


def test_expected_votes_restore_quorum_only_after_confirmation() -> None:
    with rig("a", "b", "c") as cluster:
        cluster.start(cluster.conf())
        node, *others = cluster.nodes
        assert "has no unfence device" in run(node, "fence unfence", status=2)
        for other in others:
            other.power_off()
        eventually(lambda: not fetch_status(node).quorate)
        assert "absent nodes: b, c" in run(node, "cluster quorum expect 1 --dry-run")
        assert "split-brain" in run(node, "cluster quorum expect 1", answer="no\n", status=1)
        assert "quorum" in run(node, "cluster quorum expect 2 --yes", status=1)
        assert not fetch_status(node).quorate
        run(node, "cluster quorum expect 1", answer="yes\n")
        eventually(lambda: fetch_status(node).quorate)
