"""`standfast cluster rollout` on real daemons: one node after the other, what stops it, and what does not."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.wire.boot_receipt import RECEIPT_PATH
from standfast.wire.control.protocol import DrainNode, LeaveCluster, OperateService
from standfast.wire.control.rollout import BeginRollout, RolloutOrder
from standfast.wire.operations import Operation

pytestmark = pytest.mark.lab

STANDFAST = (
    sys.executable,
    "-c",
    "import sys; from standfast.cli.start import standfast; sys.exit(standfast())",
)
UPDATE = """#!/bin/sh
# Notes that it ran, and what ran beside it; waits while "hold" is there, and fails while "fail" is.
cd "$STANDFAST_PREFIX"
echo $PPID >turn.pid
echo "$STANDFAST_NODE $1" $(ls service-*.pid 2>/dev/null) >>../updates
while [ -e hold ]; do sleep 0.1; done
[ ! -e fail ] || { echo "no room in /boot"; exit 7; }
echo updated
"""
BROKEN = '[ "$1" != start ] || [ ! -e "$STANDFAST_PREFIX/broken" ] || exit 1'
DOMAINS = """<failoverdomains>
<failoverdomain name="first" ordered="1" nofailback="1"><failoverdomainnode name="vapp1" priority="1"/></failoverdomain>
<failoverdomain name="only" restricted="1"><failoverdomainnode name="vapp2"/></failoverdomain>
</failoverdomains>"""


@pytest.fixture(name="three", scope="module")
def _three() -> Iterator[Rig]:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        pinned = cluster.service("pinned", attributes='domain="only" autostart="0"')
        cluster.start(cluster.conf(DOMAINS + cluster.service("web", BROKEN) + pinned))
        cluster.script("update", text=UPDATE)
        yield cluster


@pytest.fixture(name="cluster")
def _cluster(three: Rig) -> Rig:
    """Three nodes at rest, with the service on vapp2."""
    first = three.nodes[0]
    rollout(first, "--cancel")
    (three.folder / "updates").write_text("")
    for node in three.nodes:
        for name in ("hold", "fail", "broken", RECEIPT_PATH):
            (node.root / name).unlink(missing_ok=True)
        first.ask(DrainNode(nodename=node.name, drained=False))
    first.ask(OperateService(operation=Operation.DISABLE, service="service:pinned"))
    first.ask(OperateService(operation=Operation.DISABLE, service="service:web"))
    first.ask(OperateService(operation=Operation.ENABLE, service="service:web", target="vapp2"))
    assert three.owner("web").name == "vapp2"
    return three


def rollout(node: Node, *words: str) -> subprocess.CompletedProcess[str]:
    command = (*STANDFAST, "cluster", "rollout", *words)
    return subprocess.run(
        command, capture_output=True, check=False, env=node.environment, text=True, timeout=200
    )


def update(cluster: Rig, *options: str) -> subprocess.CompletedProcess[str]:
    program = str(cluster.folder / "update.sh")
    return rollout(cluster.nodes[0], "--settle", "0", *options, "--", program, "$a; b")


def updated(cluster: Rig) -> list[str]:
    """The nodes on which the command has begun; none had a service then, and the argument has met no shell."""
    return [line.removesuffix(" $a; b") for line in (cluster.folder / "updates").read_text().splitlines()]


def drained(cluster: Rig) -> list[str]:
    return [node.name for node in cluster.nodes[0].status().nodes if node.drained]


def test_command_runs_on_each_empty_node_and_on_this_one_last(cluster: Rig) -> None:
    done = update(cluster)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    assert updated(cluster) == ["vapp2", "vapp3", "vapp1"]
    assert "vapp2: draining; service:web vapp2 -> vapp" in done.stdout
    assert "vapp3| updated\n" in done.stdout
    assert done.stdout.endswith("vapp1: done\nThe rollout is done: vapp2, vapp3, vapp1.\n")
    assert (cluster.owner("web").name, drained(cluster)) == ("vapp2", [])
    assert not any("$a" in line.text for node in cluster.nodes for line in node.history())


def test_failed_command_stops_it_until_an_operator_lets_it_continue(cluster: Rig) -> None:
    vapp1, vapp2, vapp3 = cluster.nodes
    (vapp2.root / "fail").touch()
    stopped = update(cluster, "--without", "vapp1")
    assert stopped.returncode == 1
    assert "vapp2| no room in /boot\nvapp2: the command exited with status 7" in stopped.stdout
    assert (updated(cluster), drained(cluster)) == (["vapp2"], ["vapp2"])
    assert any("a rollout has stopped at vapp2" in worry for worry in vapp1.status().worries)
    assert "another rollout is at vapp2" in update(cluster).stderr

    (vapp2.root / "fail").unlink()
    assert rollout(vapp3, "--continue").returncode == 0
    assert (updated(cluster), drained(cluster)) == (["vapp2", "vapp2", "vapp3"], [])


@pytest.mark.long
def test_it_continues_when_the_daemon_restarts_beside_the_command(cluster: Rig) -> None:
    _, vapp2, vapp3 = cluster.nodes
    (vapp2.root / "hold").touch()
    assert update(cluster, "--no-wait", "--without", "vapp1,vapp3").returncode == 0
    eventually(lambda: updated(cluster), what="the command")
    subprocess.run((*STANDFAST, "node", "restart-daemon"), check=True, env=vapp2.environment)
    (vapp2.root / "hold").unlink()
    done = rollout(vapp3)
    assert done.returncode == 0, done.stdout
    assert (updated(cluster), cluster.owner("web").name) == (["vapp2"], "vapp2")


@pytest.mark.long
def test_command_whose_end_nobody_has_seen_is_not_run_again_unasked(cluster: Rig) -> None:
    vapp1, vapp2, _ = cluster.nodes
    (vapp2.root / "hold").touch()
    update(cluster, "--no-wait")
    eventually(lambda: updated(cluster), what="the command")
    eventually(lambda: json.loads((vapp2.state_dir / "rollout.json").read_text())["pid"], what="its note")
    os.kill(int((vapp2.root / "turn.pid").read_text()), signal.SIGKILL)
    eventually(
        lambda: "the command is still running" in rollout(vapp1, "--json").stdout, what="the next program"
    )
    (vapp2.root / "hold").unlink()
    assert "vapp2: the result of the command is unknown" in rollout(vapp1).stdout
    assert (
        "vapp2 stays in standby until you run: standfast node unstandby vapp2"
        in rollout(vapp1, "--cancel").stdout
    )
    assert updated(cluster) == ["vapp2"]


@pytest.mark.long
def test_service_that_does_not_start_on_the_updated_node_stops_it(cluster: Rig) -> None:
    (cluster.nodes[1].root / "broken").touch()
    stopped = update(cluster)
    assert "vapp2: service:web did not return to this node" in stopped.stdout
    assert "Not started: vapp3, vapp1." in stopped.stdout
    assert (stopped.returncode, cluster.owner("web").name != "vapp2") == (1, True)


@pytest.mark.long
def test_node_whose_service_starts_nowhere_else_keeps_it_and_is_not_touched(cluster: Rig) -> None:
    vapp1, vapp2, vapp3 = cluster.nodes
    (vapp1.root / "broken").touch()
    (vapp3.root / "broken").touch()
    stopped = update(cluster)
    assert "the node accepts services again" in stopped.stdout
    assert (stopped.returncode, updated(cluster), cluster.owner("web")) == (1, [], vapp2)


@pytest.mark.long
def test_step_that_takes_too_long_stops_it(cluster: Rig) -> None:
    (cluster.nodes[2].root / "hold").touch()
    stopped = update(cluster, "--limit", "3", "--without", "vapp1,vapp2")
    assert (stopped.returncode, "vapp3: after 3 s, it" in stopped.stdout) == (1, True)


@pytest.mark.long
def test_service_that_would_be_down_or_is_frozen_refuses_it(cluster: Rig) -> None:
    vapp1 = cluster.nodes[0]
    vapp1.ask(OperateService(operation=Operation.ENABLE, service="service:pinned", target="vapp2"))
    assert "cannot start the rollout: service:pinned would be down without vapp2" in update(cluster).stderr
    done = update(cluster, "--may-stop", "pinned", "--without", "vapp1,vapp3")
    assert done.returncode == 0, done.stdout
    assert cluster.owner("pinned").name == "vapp2"

    vapp1.ask(OperateService(operation=Operation.FREEZE, service="service:web"))
    refused = update(cluster, "--may-stop", "pinned")
    vapp1.ask(OperateService(operation=Operation.UNFREEZE, service="service:web"))
    assert "service:web cannot leave vapp2: it is frozen" in refused.stderr
    assert updated(cluster) == ["vapp2"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("apt-get",), 'put it after "--"'),
        (("--",), "a command is required"),
        (("--cancel", "--", "true"), "-- cannot be used with --cancel"),
        (("--limit", "5"), "--limit requires a command"),
        (("--limit", "soon", "--", "true"), '"soon" is not a number of seconds'),
        (("--without", "vapp9", "--", "true"), 'there is no "vapp9" in cluster.conf'),
        (("--without", "vapp1", "--without", "vapp2", "--", "true"), "specify --without once"),
        (("--without", "vapp1,vapp2,vapp3", "--", "true"), "leaves no node"),
        (("--reboot",), "requires a node that was booted with systemd"),
        (("--", "echo", "\udcff"), "is not UTF-8"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_call_gives_a_clear_error(three: Rig, words: tuple[str, ...], said: str) -> None:
    refused = rollout(three.nodes[0], *words)
    assert (refused.returncode, said in refused.stderr) == (1, True), refused.stderr


def test_diskless_node_names_the_boot_server_instead_of_rebooting_after_an_update(cluster: Rig) -> None:
    vapp1, vapp2, _ = cluster.nodes
    (vapp2.root / RECEIPT_PATH).touch()
    remedy = "run on the boot server: standfast boot image build"
    refused = rollout(vapp2, "--reboot", "--", "true")
    assert (refused.returncode, remedy in refused.stderr) == (1, True), refused.stderr
    assert remedy in rollout(vapp2, "--plan", "--", "true").stdout

    order = RolloutOrder(id="1", nodes=("vapp2",), command=("false",), reboot=True, limit_s=60, settle_s=0)
    vapp1.ask(BeginRollout(order))
    assert (remedy in rollout(vapp1).stdout, drained(cluster)) == (True, [])


@pytest.mark.long
def test_command_that_is_too_long_or_not_there_is_named(cluster: Rig) -> None:
    vapp1 = cluster.nodes[0]
    assert "put the command into a script" in rollout(vapp1, "--", "echo", "x" * 40_000).stderr
    stopped = rollout(vapp1, "--without", "vapp2,vapp3", "--", "no-such-program")
    assert "vapp1: no-such-program: No such file or directory" in stopped.stdout


@pytest.mark.long
def test_no_second_node_goes_out_and_none_that_quorum_needs(cluster: Rig) -> None:
    vapp1, _, vapp3 = cluster.nodes
    vapp1.ask(DrainNode(nodename="vapp3", drained=True))
    assert "vapp3 is in standby; end that" in update(cluster).stderr
    vapp1.ask(DrainNode(nodename="vapp3", drained=False))
    vapp3.ask(LeaveCluster())
    vapp3.daemon.wait(60)
    try:
        eventually(lambda: not vapp1.sees("vapp3").manager, what="its absence")
        assert "or skip it: --without vapp3" in update(cluster).stderr
        assert (
            "without vapp2 the cluster would have no quorum" in update(cluster, "--without", "vapp3").stderr
        )
        assert updated(cluster) == []
    finally:
        vapp3.start()
        cluster.wait_online(vapp3)


@pytest.mark.parametrize(
    ("broken", "nodes"),
    [pytest.param(["vapp1"], [], marks=pytest.mark.long), ([], ["vapp2"])],
    ids=["away", "back"],
)
def test_endpoint_that_fails_after_a_move_stops_the_rollout(broken: list[str], nodes: list[str]) -> None:
    with rig("vapp1", "vapp2") as cluster:
        first, marks = cluster.nodes[0], cluster.folder / "marks"
        marks.mkdir()
        for name in broken:
            (marks / name).touch()
        endpoints = (
            '<endpoint name="failed-before" command="/bin/false" startup_wait="0"/>'
            f'<endpoint name="front" command="/usr/bin/test ! -e {marks}/{{node}}" startup_wait="0"/>'
        )
        service = cluster.service("web", attributes='autostart="0"')
        cluster.start(cluster.conf(service.replace("</service>", f"{endpoints}</service>")))
        first.ask(OperateService(operation=Operation.ENABLE, service="service:web", target="vapp2"))
        done = rollout(first, "--settle", "0", "--", "/bin/sh", "-c", f"touch {marks}/$STANDFAST_NODE")
        assert done.returncode == 1, done.stdout
        assert "service:web: endpoint front does not answer" in done.stdout
        assert ([path.name for path in marks.iterdir()], drained(cluster)) == (broken + nodes, [])
