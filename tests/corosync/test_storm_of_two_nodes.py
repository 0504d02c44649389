"""Two nodes on corosync whose links fail: the one that can serve goes on, and nobody is switched off without need."""

import re

import pytest
from tests.corosync.storm_lab import ADDRESS, need_corosync, storm_rig
from tests.corosync.storm_rig import SERVICE, Rig, now_ms
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = [pytest.mark.lab, pytest.mark.timing]

OFF = 'action="off"'


@pytest.fixture(autouse=True)
def _needs() -> None:
    need_corosync()


def set_link(rig: Rig, name: str, state: str) -> None:
    """Pull a node's cable, or plug it in; its fence device has a network of its own."""
    rig.shell(name, f"ip link set eth0 {state}")


def is_owner(rig: Rig, name: str) -> bool:
    """Whether a node says that the service is its own."""
    status = rig.status(name)
    return status is None or any(service.owner == name for service in status.services or ())


def sees_both(rig: Rig, name: str) -> bool:
    """Whether both nodes take part, as this one has it."""
    status = rig.status(name)
    return status is not None and all(node.manager and not node.victim for node in status.nodes)


@pytest.mark.parametrize("keeps_addresses", [True, False], ids=["cable", "ifdown"])
def test_owner_that_loses_its_link_leaves_the_other_alone_which_takes_over(keeps_addresses: bool) -> None:
    with storm_rig(2, fence=OFF) as rig:
        owner = rig.owner()
        (other,) = rig.others(owner)
        if not keeps_addresses:
            rig.shell(owner, "ip address flush dev eth0")
        set_link(rig, owner, "down")
        rig.answers(other)
        assert rig.powered() == (other,)


@pytest.mark.long
def test_two_whose_switch_was_away_meet_again_and_both_keep_their_power() -> None:
    with storm_rig(2, fence=OFF) as rig:
        for name in rig.names:
            set_link(rig, name, "down")
        for name in rig.names:
            rig.logs(f"{name} has no link to the network of its services")
        for name in rig.names:
            set_link(rig, name, "up")
        rig.answers(since_ms=now_ms())
        eventually(lambda: all(map(rig.takes_part, rig.names)), what="both to take part")
        assert rig.powered() == rig.names


@pytest.mark.long
def test_owner_whose_service_has_stopped_for_want_of_a_link_still_goes_first() -> None:
    """Else both go second, and in the same moment: the other one still takes it for the owner."""
    with storm_rig(2, fence=OFF) as rig:
        if rig.owner() != "vapp2":  # which does not go first by its node id
            rig.shell("vapp1", f"clusvcadm -r {SERVICE} -m vapp2")
        rig.answers("vapp2")
        for name in rig.names:
            set_link(rig, name, "down")
        for name in rig.names:
            rig.logs(f"{name} has no link to the network of its services")
        eventually(lambda: not is_owner(rig, "vapp2"), what="the end of the service")
        rig.lab.cut(*rig.names)
        rig.begin()
        set_link(rig, "vapp2", "up")
        assert eventually(lambda: re.findall(r"fence\.race stance=\"?(fence.*)", rig.log()))[0].endswith(
            '"fences first"'
        )


@pytest.mark.long
def test_node_that_has_fenced_the_other_and_is_stopped_in_order_does_not_think_that_it_was_fenced() -> None:
    with storm_rig(2, fence=OFF, start=False) as rig:
        rig.lab.cut(*rig.names)
        rig.lab.operate_daemon("vapp2", DaemonAction.START)
        rig.answers("vapp2")
        rig.lab.operate_daemon("vapp2", DaemonAction.STOP)
        assert '"tries":0' in rig.shell("vapp2", "cat /var/lib/standfast/race.json")


@pytest.mark.long
def test_fenced_node_that_boots_alone_and_gets_its_cable_back_leaves_the_owner_its_power() -> None:
    with storm_rig(2, fence=OFF) as rig:
        fenced = rig.owner()
        (other,) = rig.others(fenced)
        set_link(rig, fenced, "down")
        rig.answers(other)
        rig.lab.cut(fenced, other)  # nothing passes between its boot and the next line
        rig.begin().lab.power_on(fenced)
        set_link(rig, fenced, "down")
        rig.lab.heal()
        rig.logs(f"{fenced} has no link to the network of its services")
        server = rig.web_server(other)
        set_link(rig, fenced, "up")
        eventually(lambda: sees_both(rig, other) or other not in rig.powered(), what="the two to meet")
        assert (rig.powered(), rig.owner(), rig.web_server(other)) == (rig.names, other, server)
        assert f"fence.done subject={other}" not in rig.log()


@pytest.mark.long
def test_address_that_is_taken_away_comes_back_without_a_regular_check_and_a_wrong_netmask_is_reported() -> (
    None
):
    unchecked = f'<ip address="{ADDRESS}"><action name="status" depth="*" interval="1h"/></ip>'
    web = '<script name="http" file="/etc/init.d/httpd"/>'
    narrow = '<service name="narrow"><ip address="10.1.4.151/25"/></service>'
    with storm_rig(2, service=unchecked + web, more=narrow) as rig:
        owner = rig.owner()
        eventually(lambda: "has prefix /24, not /25" in rig.node(owner).run(["standfast", "status"]).stdout)
        server = rig.web_server(owner)
        rig.shell(owner, f"ip address del {ADDRESS}/24 dev eth0")
        eventually(lambda: f"{ADDRESS}/24" in rig.shell(owner, "ip address"), what="the address to be back")
        rig.answers(owner)
        assert rig.web_server(owner) == server
