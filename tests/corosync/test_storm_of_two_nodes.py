"""Two nodes on corosync whose links fail: the one that can serve goes on, and nobody is switched off without need."""

import pytest
from tests.corosync.storm_lab import need_corosync, storm_town
from tests.corosync.storm_town import Town, now_ms
from tests.corosync.waiting import eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = pytest.mark.lab

OFF = 'action="off"'


@pytest.fixture(autouse=True)
def _needs() -> None:
    need_corosync()


def set_link(town: Town, name: str, state: str) -> None:
    """Pull a node's cable, or plug it in; its fence device has a network of its own."""
    town.shell(name, f"ip link set eth0 {state}")


def test_owner_that_loses_its_link_leaves_the_other_alone_which_takes_over() -> None:
    with storm_town(2, fence=OFF) as town:
        owner = town.owner()
        (other,) = town.others(owner)
        set_link(town, owner, "down")
        town.answers(other)
        assert town.powered() == (other,)


def test_two_whose_switch_was_away_meet_again_and_both_keep_their_power() -> None:
    with storm_town(2, fence=OFF) as town:
        for name in town.names:
            set_link(town, name, "down")
        for name in town.names:
            town.logs(f"{name} has no link to the network of its services")
        for name in town.names:
            set_link(town, name, "up")
        town.answers(since_ms=now_ms())
        eventually(lambda: all(map(town.takes_part, town.names)), what="both to take part")
        assert town.powered() == town.names


def test_node_that_has_fenced_the_other_and_is_stopped_in_order_does_not_think_that_it_was_fenced() -> None:
    with storm_town(2, fence=OFF, start=False) as town:
        town.lab.cut(*town.names)
        town.lab.operate_daemon("vapp2", DaemonAction.START)
        town.answers("vapp2")
        town.lab.operate_daemon("vapp2", DaemonAction.STOP)
        assert '"tries":0' in town.shell("vapp2", "cat /var/lib/standfast/race.json")
