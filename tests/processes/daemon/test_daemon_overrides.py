"""The commands that set a safeguard aside say what must hold, and the status of real daemons repeats it."""

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_daemon_cman import THREE, cman
from tests.processes.daemon.test_service_commands import run
from tests.support.waiting import eventually

from standfast.wire.health import ProblemKind

pytestmark = pytest.mark.lab

KEEP_OFF = "keep each absent node (vapp2, vapp3) off until it can reach this cluster"


def list_overrides(node):
    return [problem.key for problem in node.status().problems if problem.kind == ProblemKind.OVERRIDE]


def test_expected_votes_are_a_promise_until_a_node_has_rejoined():
    with rig(*THREE) as cluster:
        first, second, _ = cluster.nodes
        for node in (first, second):
            node.conf.write_text(cluster.conf(join_s=120))
        first.power_on()
        first.start()
        eventually(lambda: (status := first.status()) and status.election.total_votes == 1)

        assert KEEP_OFF in run(first, "cluster quorum expect 1 --dry-run")
        assert list_overrides(first) == []
        assert KEEP_OFF in run(first, "cluster quorum expect 1 --yes")
        status, out, err = cman(first, "expected", "-e", "1")
        assert (status, out, KEEP_OFF in err) == (0, "", True)
        assert KEEP_OFF in " ".join(run(first, "status --all").split())

        second.power_on()
        second.start()
        eventually(lambda: list_overrides(first) == [])


@pytest.mark.long
def test_changed_votes_and_a_permanent_leave_are_promises():
    with rig(*THREE) as cluster:
        cluster.start(cluster.conf())
        first, second, third = cluster.nodes
        status, out, err = cman(first, "votes", "-v", "3")
        assert (status, out, "only while it can reach all running nodes" in err) == (0, "", True)
        assert cman(first, "votes", "-v", "1") == (0, "", "")

        assert "keep it off until it can reach them" in run(third, "node stop --remove")
        assert list_overrides(first) == []
        run(second, "node stop --remove")
        eventually(lambda: list_overrides(first) == ["override:lowered-votes"])


@pytest.mark.long
def test_forced_debug_start_is_shown_on_other_nodes_until_its_debug_stop():
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)

        said = run(other, "service debug-start --force web")
        assert "keep it disabled, and stopped on all other nodes" in said
        assert list_overrides(owner) == [f"override:debug-start:service:web:{other.name}"]
        run(owner, "wait --timeout 10")

        assert "run on this node: standfast service debug-stop --force web" in said
        run(other, "service debug-stop --force web")
        assert (other.runs("web"), owner.runs("web"), list_overrides(owner)) == (False, True, [])
