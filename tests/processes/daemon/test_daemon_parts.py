"""Parts of services, and services beside each other, on real daemons: what fails, hangs or is slow disturbs nothing else."""

import os
import resource
import signal

import pytest
from tests.processes.daemon.marked_processes import children_of
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.node.tests.undying import undying
from standfast.wire.control.protocol import (
    DrainNode,
    GetHistory,
    History,
    Moves,
    OperateService,
    PlanOperation,
    ServiceOperationResult,
)
from standfast.wire.operations import Code, Operation

pytestmark = pytest.mark.lab

OFTEN = '<action name="status" interval="1s"/>'
POLL = 'status_poll_interval="1"'
HANG_ONCE = 'if [ "$1" = status ] && [ -f "$place.slow" ]; then rm "$place.slow"; sleep 1000; fi'
HANG_ON_START = 'if [ "$1" = start ]; then echo $$ >"$place.hangs"; sleep 1000; fi'


def operate(node: Node, operation: Operation, service: str) -> ServiceOperationResult:
    answer = node.ask(OperateService(operation=operation, service=ServiceName(f"service:{service}")))
    assert isinstance(answer, ServiceOperationResult)
    return answer


def history(node: Node, service: str) -> list[str]:
    """What has happened to a service, by the node's own history."""
    answer = node.ask(GetHistory(100))
    assert isinstance(answer, History)
    return [line.event for line in answer.lines if line.subject == f"service:{service}"]


def two_parts(cluster: Rig, attributes: str) -> str:
    """A service of a script that matters and of one that contains its failures."""
    scripts = "".join(
        f'<script name="{name}" file="{cluster.script(name)}" {more}>{OFTEN}</script>'
        for name, more in (("main", ""), ("side", attributes))
    )
    return cluster.conf(f'<service name="web">{scripts}</service>', rm=POLL)


def die(node: Node, name: str) -> int:
    """Let a script's process be gone, and return what it was."""
    pid = node.pid_of(name)
    (node.root / f"service-{name}.pid").write_text("999999999")
    return pid


def test_independent_part_is_restarted_in_place_while_the_rest_continues() -> None:
    with rig("vapp1") as cluster:
        cluster.start(two_parts(cluster, '__independent_subtree="1"'))
        owner = cluster.owner("web")
        main, side = owner.pid_of("main"), die(owner, "side")
        eventually(lambda: owner.runs("side") and owner.pid_of("side") != side)
        assert (owner.runs("main"), owner.pid_of("main")) == (True, main)
        assert owner.calls("main").count("start") == 1
        eventually(lambda: "parts.started" in history(owner, "web"))
        told = ["check.failed", "part.down", "part.failed", "part.restarted", "parts.started"]
        assert history(owner, "web")[-5:] == told


@pytest.mark.long
def test_processes_killed_for_a_restart_in_place_are_reported() -> None:
    with rig("vapp1") as cluster:
        command = (
            f"/bin/sh -c 'trap : TERM; echo $$ >>{cluster.nodes[0].root}/deaf; while :; do sleep 1; done'"
        )
        part = f'<process name="deaf" command="{command}" shutdown_wait="0" __independent_subtree="1">{OFTEN}</process>'
        cluster.start(cluster.conf(f'<service name="web">{part}</service>', rm=POLL))
        owner = cluster.owner("web")
        noted = owner.root / "deaf"
        os.kill(int(eventually(lambda: noted.exists() and noted.read_text())), signal.SIGSTOP)
        eventually(lambda: "part.restarted" in history(owner, "web"))
        assert "stop.warning" in history(owner, "web")


@pytest.mark.long
def test_cause_of_a_failed_stop_has_the_whole_message_of_the_agent() -> None:
    message = "busy; fix the cause in the application"  # resembles the advice in a legacy text
    with rig("vapp1") as cluster:
        script = cluster.nodes[0].root / "app"
        script.write_text(
            f"#!/bin/sh\ncase $1 in start) touch $0.up;; status) test -e $0.up;;\n"
            f'stop) if test -e $0.up; then echo "{message}"; exit 1; fi;; esac\n'
        )
        script.chmod(0o755)
        cluster.start(cluster.conf(f'<service name="web"><script name="app" file="{script}"/></service>'))
        owner = cluster.owner("web")
        operate(owner, Operation.DISABLE, "web")
        cause = owner.service("web").cause
        script.with_suffix(".up").unlink()
        assert (cause.action, cause.resource_type, cause.resource) == ("stop", "script", "app")
        assert message in cause.text


@pytest.mark.long
def test_warning_of_a_start_is_in_history_and_status_until_the_stop() -> None:
    with rig("vapp1") as cluster:
        (cluster.nodes[0].run_dir / "output/process%3Anap").mkdir(parents=True)
        cluster.start(
            cluster.conf('<service name="web"><process name="nap" command="/bin/sleep 1000"/></service>')
        )
        owner, lost = cluster.owner("web"), "the output of the program is lost"
        assert [lost in line.text for line in owner.history() if line.event == "start.warning"] == [True]
        assert lost in str(owner.service("web"))
        assert operate(owner, Operation.DISABLE, "web").code is Code.SUCCESS
        eventually(lambda: lost not in str(owner.service("web")))


def test_part_that_is_not_critical_is_stopped_until_an_operator_convalesces_the_service() -> None:
    with rig("vapp1") as cluster:
        cluster.start(two_parts(cluster, '__independent_subtree="2"'))
        owner = cluster.owner("web")
        main = owner.pid_of("main")
        die(owner, "side")
        eventually(lambda: (found := owner.service("web")) is not None and found.partial)
        assert "side.sh status returned" in str(owner.service("web"))  # the agent's message
        assert not owner.runs("side")
        assert operate(owner, Operation.CONVALESCE, "web").code is Code.SUCCESS
        assert (owner.runs("side"), owner.pid_of("main")) == (True, main)
        found = owner.service("web")
        assert found is not None
        assert (found.state, found.partial) == ("started", False)


@pytest.mark.long
def test_check_that_was_only_late_once_stops_nothing() -> None:
    with rig("vapp1") as cluster:
        path = cluster.script("web", HANG_ONCE)
        action = '<action name="status" interval="1s" timeout="5s"/>'
        script = f'<script name="web" file="{path}" __enforce_timeouts="1">{action}</script>'
        cluster.start(cluster.conf(f'<service name="web">{script}</service>', rm=POLL))
        owner = cluster.owner("web")
        (owner.root / "service-web.slow").touch()
        eventually(lambda: "timed out after 5 seconds; retrying once" in owner.log)
        checked = owner.calls("web").count("status")
        eventually(lambda: owner.calls("web").count("status") > checked)
        assert (owner.calls("web").count("start"), owner.runs("web")) == (1, True)


@pytest.mark.long
def test_checks_that_cannot_be_run_for_want_of_descriptors_stop_nothing() -> None:
    with rig("vapp1") as cluster:
        path = cluster.script("web")
        script = f'<script name="web" file="{path}">{OFTEN}</script>'
        cluster.start(cluster.conf(f'<service name="web">{script}</service>', rm=POLL))
        owner = cluster.owner("web")
        (server,) = children_of(owner.daemon.pid)
        before = resource.prlimit(server, resource.RLIMIT_NOFILE)
        resource.prlimit(server, resource.RLIMIT_NOFILE, (3, before[1]))
        eventually(lambda: "agents.put-off" in owner.log)
        checked = owner.calls("web").count("status")
        resource.prlimit(server, resource.RLIMIT_NOFILE, before)
        eventually(lambda: owner.calls("web").count("status") > checked)
        assert (owner.calls("web").count("start"), owner.runs("web")) == (1, True)


@pytest.mark.long
def test_service_whose_start_hangs_in_the_kernel_starts_nowhere_else() -> None:
    with rig() as cluster:
        path = cluster.script("web", f'[ -f "$place.free" ] || {{ {HANG_ON_START}; }}')
        script = f'<script name="web" file="{path}"><action name="start" timeout="5s"/></script>'
        cluster.start(cluster.conf(f'<service name="web" hardrecovery="0">{script}</service>'))
        node, mark = eventually(
            lambda: next(
                (
                    (n, m)
                    for n in cluster.nodes
                    if (m := n.root / "service-web.hangs").exists() and m.read_text()
                ),
                None,
            )
        )
        with undying(int(mark.read_text())):
            eventually(lambda: (found := node.service("web")) is not None and found.state == "failed")
            disabled = operate(cluster.other(node), Operation.DISABLE, "web")
            refused = operate(cluster.other(node), Operation.ENABLE, "web")
            assert (disabled.code, refused.code) == (Code.WARNING, Code.AGAIN)
            for answer in (disabled, refused):
                assert f"it may still run on {node.name} (stop failed: " in answer.text
                assert f"(process {mark.read_text().strip()}) hangs in the kernel" in answer.text
        for each in cluster.nodes:
            (each.root / "service-web.free").touch()
        assert "start" not in cluster.other(node).calls("web")
        assert operate(node, Operation.DISABLE, "web").code is Code.SUCCESS
        assert operate(node, Operation.ENABLE, "web").code is Code.SUCCESS


@pytest.mark.long
def test_start_that_hangs_delays_no_other_service() -> None:
    with rig("vapp1") as cluster:
        services = cluster.service("slow", HANG_ON_START)
        path = cluster.script("web")
        services += f'<service name="web"><script name="web" file="{path}">{OFTEN}</script></service>'
        cluster.start(cluster.conf(services, rm=POLL))
        node = cluster.owner("web")
        eventually((node.root / "service-slow.hangs").exists)
        pid = die(node, "web")
        eventually(lambda: node.runs("web") and node.pid_of("web") != pid)
        assert operate(node, Operation.DISABLE, "web").code is Code.SUCCESS
        assert operate(node, Operation.ENABLE, "web").code is Code.SUCCESS
        slow = node.service("slow")
        assert slow is not None
        assert slow.state == "starting"


def test_drained_node_is_empty_and_is_filled_again_when_it_is_undrained() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web") + cluster.service("mail")))
        first = cluster.owner("web")
        other = cluster.other(first)
        move = PlanOperation(operation=Operation.RELOCATE, service=ServiceName("service:web"))
        planned = other.ask(move), other.ask(DrainNode(nodename=first.name, drained=True, plan=True))
        answer = other.ask(DrainNode(nodename=first.name, drained=True))
        assert planned == (answer, answer)
        assert isinstance(answer, Moves)
        assert [(move.service, move.target) for move in answer.moves] == [("service:web", other.name)]
        eventually(lambda: cluster.owner("web") is other)
        assert not first.runs("web")
        other.ask(DrainNode(nodename=first.name, drained=False))
        eventually(lambda: cluster.owner("web") is first)
        assert cluster.owner("mail") is other
