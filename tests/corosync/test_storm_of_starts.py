"""Clusters that start with something missing, and fencing that fails first or takes its time."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from tests.corosync.storm_audit import lost
from tests.corosync.storm_lab import need_corosync, storm_rig
from tests.corosync.storm_rig import Rig, now_ms
from tests.support.waiting import WAIT_S_MAX, eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = [pytest.mark.lab, pytest.mark.long]

OFF = 'action="off"'


@pytest.fixture(autouse=True)
def _needs() -> None:
    need_corosync()


def test_node_that_never_came_is_fenced_once_and_is_welcome_later() -> None:
    with storm_rig(3, start=False) as rig:
        rig.lab.kill("vapp3")
        rig.lab.operate_daemon("vapp1", DaemonAction.START)
        rig.lab.operate_daemon("vapp2", DaemonAction.START)
        rig.audit(members=("vapp1", "vapp2"))
        for name in ("vapp1", "vapp2"):
            assert rig.events(name).count(("fence.done", "vapp3")) == 1
        rig.power_on_after_fencing("vapp3")
        rig.begin().lab.operate_daemon("vapp3", DaemonAction.START)
        rig.audit()
        assert rig.events("vapp1").count(("fence.began", "vapp3")) == 1


def test_node_whose_machine_is_on_and_late_is_not_fenced() -> None:
    with storm_rig(3, start=False) as rig:
        rig.lab.operate_daemon("vapp1", DaemonAction.START)
        rig.lab.operate_daemon("vapp2", DaemonAction.START)
        rig.logs("fence.waits subject=vapp3")
        eventually(lambda: "s to join" in rig.node("vapp2").run(["standfast", "status"]).stdout)
        rig.lab.operate_daemon("vapp3", DaemonAction.START)
        rig.audit()
        assert "fence.agent-done" not in rig.log()


def test_of_two_nodes_that_start_without_a_link_the_lower_one_wins_and_serves() -> None:
    winner, loser = "vapp1", "vapp2"
    with storm_rig(2, fence=OFF, start=False) as rig:
        rig.lab.cut(winner, loser)
        with ThreadPoolExecutor() as together:
            list(together.map(lambda name: rig.lab.operate_daemon(name, DaemonAction.START), (loser, winner)))
        eventually(lambda: len(rig.powered()) == 1, what="the fencing of one node")
        assert rig.powered() == (winner,)
        rig.audit(members=(winner,))
        eventually(lambda: f"fence.done subject={loser}" in rig.log())
        rig.lab.heal()
        rig.lab.power_on(loser)
        rig.begin().lab.operate_daemon(loser, DaemonAction.START)
        assert rig.audit() == winner


def test_service_waits_until_a_switch_that_was_unplugged_is_plugged_in_again(pair: Rig) -> None:
    owner = pair.owner()
    (other,) = pair.others(owner)
    power = pair.lab.place.power_socket
    unplugged = power.rename(power.with_name("unplugged.sock"))
    pair.lab.kill(owner)
    pair.logs(f"fence.failed subject={owner}")
    assert (pair.holders(), pair.web_servers(other)) == ((), [])
    unplugged.rename(power)
    pair.power_on_after_fencing(owner)
    assert pair.audit(explained=(*lost(owner), f"fence.failed subject={owner}")) == other


def test_service_waits_for_a_switch_that_answers_after_five_seconds() -> None:
    asked, may_answer = Event(), Event()

    def answer(action: str, name: str, lab: Callable[[str, str], str]) -> str:
        asked.set()
        may_answer.wait(WAIT_S_MAX)
        return lab(action, name)

    with storm_rig(2, switch=answer) as rig:
        owner = rig.audit()
        (other,) = rig.others(owner)
        rig.begin().lab.kill(owner)
        assert asked.wait(WAIT_S_MAX)
        asked_ms = now_ms()
        rig.passes(5000)
        assert (rig.holders(), rig.web_servers(other)) == ((), [])
        assert {probe.answer for probe in rig.probing.probes(asked_ms)} == {None}
        may_answer.set()
        rig.power_on_after_fencing(owner)
        assert rig.audit(explained=lost(owner)) == other
