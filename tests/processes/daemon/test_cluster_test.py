"""standfast cluster test, with real daemons. A script in place of ssh runs commands in the other node's environment."""

import signal
import subprocess

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST, STANDFAST, run
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(600)

SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
STANDFAST_PREFIX="$(dirname "$STANDFAST_PREFIX")/$2" exec sh -c "%s ${3#* sh standfast}"
"""
HOLD_START = 'while [ "$1" = start ] && [ -e "$place.hold" ]; do sleep 0.1; done'
REPORT = "cluster-test.html"


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    (tmp_path / "ssh").write_text(SSH % STANDFAST)
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with rig() as made:
        made.start(made.conf(made.service("web", f"{FAIL_ON_REQUEST}\n{HOLD_START}"), join_s=120))
        eventually(lambda: not made.owner("web").service("web").under_way)
        yield made


def start_test(node):
    return subprocess.Popen(
        ["env", "--default-signal=INT", STANDFAST, "cluster", "test", "--yes"], env=node.environment
    )


def test_every_node_is_fenced_including_the_one_that_started_the_test(cluster):
    node = cluster.owner("web")
    other = cluster.other(node)
    run(node, "resource add web endpoint name=front command=/bin/true timeout=30 --wait")
    command = start_test(node)
    for victim, survivor in ((other, node), (node, other)):
        eventually(
            survivor.has_seen_a_fencing
            if victim is other
            else lambda: node.daemon is None and other.runs("web"),
            within_s=240,
        )
        assert f"a cluster test is running on {survivor.name}" in run(survivor, "cluster rollout -- true", 1)
        victim.boot_id += "-next"
        victim.power_on()
        victim.start()
    assert command.wait() == -signal.SIGKILL
    steps = run(node, "cluster test --result --json")["test"]["steps"]
    assert [(one["node"], one["result"], len(one["measurements"])) for one in steps] == [
        (other.name, "passed", 1),
        (other.name, "passed", 0),
        (node.name, "passed", 1),
    ]
    (failover,) = steps[-1]["measurements"]
    assert failover["target"] == failover["forecast"]["target"] == other.name
    assert failover["outage_ms"] > 0
    assert failover["endpoint_ms"] > 0
    assert (node.runs("web"), other.runs("web")) == (True, False)
    assert run(other, "cluster test --result").endswith("back on its original node\n")
    assert not node.status().attributes
    assert ": passed</h1>" in (node.state_dir / REPORT).read_text()


@pytest.mark.long
def test_failure_or_interrupt_ends_the_test_and_restores_the_placement(cluster):
    node = cluster.owner("web")
    other = cluster.other(node)
    assert "confirm with --yes" in run(node, "cluster test", 1)
    assert "No such file" in run(node, f"cluster test --yes --html {node.root}/missing/report.html", 1)
    assert "start" not in other.calls("web")

    (other.root / "service-web.fail-start").touch()
    steps = run(node, "cluster test --yes --json", 1)["test"]["steps"]
    assert [one["result"] for one in steps] == ["failed", "not run", "not run"]
    assert "cannot start today" in (node.state_dir / REPORT).read_text()

    hold = other.root / "service-web.hold"
    hold.touch()
    (other.root / "service-web.fail-start").unlink()
    command = start_test(node)
    eventually(lambda: node.service("web").owner == other.name)
    assert f"a cluster test is running on {node.name}" in run(other, "cluster test --yes", 1)
    command.send_signal(signal.SIGINT)
    hold.unlink()
    assert command.wait() == 130
    assert (node.runs("web"), other.runs("web"), node.has_seen_a_fencing()) == (True, False, False)
    assert "the test was interrupted" in (node.state_dir / REPORT).read_text()
    assert not node.status().attributes

    hold.touch()
    command = start_test(node)
    eventually(lambda: other.status().attributes)
    command.kill()
    command.wait()
    run(other, run(other, "cluster test --dry-run", 1).partition("killed, run: standfast ")[2])
    assert not other.status().attributes


@pytest.mark.long
def test_interrupt_waits_for_a_fenced_node_to_get_its_services_back(cluster):
    owner = cluster.owner("web")
    node = cluster.other(owner)
    command = start_test(node)
    eventually(lambda: node.has_seen_a_fencing() and node.runs("web"), within_s=240)
    command.send_signal(signal.SIGINT)
    owner.boot_id += "-next"
    owner.power_on()
    owner.start()
    assert command.wait() == 130
    assert (owner.runs("web"), node.runs("web")) == (True, False)
