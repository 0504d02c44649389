"""The end of a real daemon: in order, at once, or because its engine is gone."""

import signal
import subprocess
from contextlib import suppress

import pytest
from tests.processes.daemon.marked_processes import is_alive
from tests.processes.daemon.rig import WAIT_S_MAX, Node, rig
from tests.support.waiting import eventually

from standfast.node.daemon.exit_reason import ExitStatus
from standfast.wire.control.protocol import Acknowledged, Failure, LeaveCluster, OperateService
from standfast.wire.operations import Operation

pytestmark = pytest.mark.lab

FAIL_ON_STOP = 'if [ "$1" = stop ] && [ -f "$place.stuck" ]; then exit 1; fi'
HELD_STOP = """if [ "$1" = stop ] && [ -f "$place.pid" ]; then
touch "$place.stopping"; until [ -e "$place.go" ]; do sleep 0.05; done; fi"""
SLOW_STOP = 'if [ "$1" = stop ] && [ -f "$place.pid" ]; then touch "$place.stopping"; sleep 1000; fi'


def test_daemon_that_is_terminated_gives_its_services_away_first_and_is_no_victim() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        assert owner.end() == 0
        assert not owner.runs("web")
        eventually(lambda: other.runs("web"))
        assert "fence.began" not in [line.event for line in other.history()]


@pytest.mark.long
def test_operator_who_asks_a_node_to_leave_hears_when_it_has_left() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        answer = owner.ask(LeaveCluster())
        assert isinstance(answer, Acknowledged)
        assert owner.daemon is not None
        assert owner.daemon.wait(30) == 0
        eventually(lambda: cluster.other(owner).runs("web"))


@pytest.mark.long
def test_node_that_left_comes_back() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        second = cluster.nodes[1]
        assert second.end(signal.SIGINT) == 0
        second.start()
        cluster.wait_online(second)
        assert sum(node.runs("web") for node in cluster.nodes) == 1


@pytest.mark.long
def test_second_signal_ends_the_daemon_at_once_and_leaves_its_services_to_the_next_one() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", SLOW_STOP)))
        owner = cluster.owner("web")
        pid = owner.pid_of("web")
        assert owner.daemon is not None
        owner.daemon.send_signal(signal.SIGTERM)
        eventually((owner.root / "service-web.stopping").exists)
        assert owner.end() == ExitStatus.IMMEDIATE
        assert is_alive(pid)


@pytest.mark.long
def test_last_node_of_a_cluster_that_is_shut_down_ends_without_quorum() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(cluster.conf(cluster.service("web", HELD_STOP)))
        owner = cluster.owner("web")
        assert owner.daemon is not None
        owner.daemon.send_signal(signal.SIGTERM)
        eventually((owner.root / "service-web.stopping").exists)
        assert [node.end() for node in cluster.nodes if node is not owner] == [0, 0]
        (owner.root / "service-web.go").touch()
        assert owner.daemon.wait(WAIT_S_MAX) == 0
        assert not owner.runs("web")


def test_node_with_a_frozen_service_stays_and_says_why() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        freeze = OperateService(operation=Operation.FREEZE, service=owner.service("web").name)  # type: ignore[union-attr]
        owner.ask(freeze)
        answer = owner.ask(LeaveCluster())
        assert isinstance(answer, Failure)
        assert "frozen" in answer.text
        assert owner.runs("web")


def test_services_are_stopped_when_the_engine_is_gone_and_the_daemon_ends_with_a_sentence() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        cluster._sequencer.kill()
        assert owner.daemon is not None
        assert owner.daemon.wait(30) == ExitStatus.FAILURE
        assert not owner.runs("web")
        assert "standfastd: " in owner.log
        assert "lost the connection to the sequencer" in owner.log


def stays(node: Node) -> bool:
    """Whether the daemon is still there after a time in which one that does not wait has ended."""
    assert node.daemon is not None
    with suppress(subprocess.TimeoutExpired):
        node.daemon.wait(2)
    return node.daemon.poll() is None


@pytest.mark.long
def test_a_stop_without_the_cluster_continues_when_the_daemon_is_also_told_to_end() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", HELD_STOP)))
        owner = cluster.owner("web")
        cluster._sequencer.kill()
        eventually((owner.root / "service-web.stopping").exists)
        assert owner.daemon is not None
        owner.daemon.send_signal(signal.SIGTERM)
        assert stays(owner)
        (owner.root / "service-web.go").touch()
        assert owner.daemon.wait(WAIT_S_MAX) == ExitStatus.FAILURE
        assert not owner.runs("web")


@pytest.mark.long
@pytest.mark.parametrize("is_patient", [True, False])
def test_a_stop_without_quorum_outlasts_the_engine_but_not_a_second_signal(is_patient: bool) -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(cluster.conf(cluster.service("web", HELD_STOP)))
        owner = cluster.owner("web")
        for node in cluster.nodes:
            if node is not owner:
                node.power_off()
        eventually((owner.root / "service-web.stopping").exists)
        assert owner.daemon is not None
        owner.daemon.send_signal(signal.SIGTERM)
        eventually(lambda: "services.emergency-stop" in owner.log)
        cluster._sequencer.kill()
        assert stays(owner)
        if is_patient:
            (owner.root / "service-web.go").touch()
            assert owner.daemon.wait(WAIT_S_MAX) == ExitStatus.CLEAN
        else:
            assert owner.end() == ExitStatus.IMMEDIATE
        assert owner.runs("web") is not is_patient


@pytest.mark.long
def test_node_without_quorum_that_cannot_stop_a_service_has_not_left() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.power.answer = lambda action, name: "error no power here"
        cluster.start(cluster.conf(cluster.service("web", FAIL_ON_STOP)))
        owner = cluster.owner("web")
        (owner.root / "service-web.stuck").touch()
        for node in cluster.nodes:
            if node is not owner:
                node.power_off()
        eventually(lambda: (status := owner.status()) is not None and not status.quorate)
        answer = owner.ask(LeaveCluster())
        assert isinstance(answer, Failure)
        assert (answer.code, "service:web could not be stopped" in answer.text) == ("services-left", True)
        assert owner.daemon is not None
        assert owner.daemon.wait(WAIT_S_MAX) == ExitStatus.FAILURE
        assert owner.runs("web")


def test_operator_hears_that_a_node_which_cannot_stop_a_service_stays() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web", FAIL_ON_STOP)))
        owner = cluster.owner("web")
        (owner.root / "service-web.stuck").touch()
        answer = owner.ask(LeaveCluster())
        assert isinstance(answer, Failure)
        assert "the cluster cancelled this node's leave" in answer.text
        assert owner.status() is not None


def test_services_are_stopped_when_quorum_is_lost_and_started_when_it_is_regained() -> None:
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.power.answer = lambda action, name: "error no power here"
        cluster.start(
            cluster.conf(cluster.service("web", attributes='domain="d"'), rm="").replace(
                "<rm >",
                '<rm><failoverdomains><failoverdomain name="d" ordered="1" restricted="0">'
                '<failoverdomainnode name="vapp1" priority="1"/></failoverdomain></failoverdomains>',
            )
        )
        first, second, third = cluster.nodes
        assert cluster.owner("web") is first
        second.kill()
        third.kill()
        for node in (second, third):
            node.power_off()
        eventually(lambda: not first.runs("web"))
        assert first.status() is not None
        for node in (second, third):
            node.boot_id = f"{node.name}-boot-2"
            node.power_on()
            node.start()
        eventually(lambda: any(node.runs("web") for node in cluster.nodes))


@pytest.mark.long
def test_hangup_changes_nothing_and_is_noted() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        node = cluster.nodes[0]
        assert node.daemon is not None
        node.daemon.send_signal(signal.SIGHUP)
        eventually(lambda: "SIGHUP is ignored" in node.log)
        assert node.daemon.poll() is None


@pytest.mark.long
def test_history_survives_the_daemon() -> None:
    with rig("vapp1") as cluster:
        cluster.start(cluster.conf())
        node = cluster.nodes[0]
        assert node.end() == 0
        node.start()
        cluster.wait_online(node)
        assert [line.event for line in node.history()].count("daemon.started") == 2
