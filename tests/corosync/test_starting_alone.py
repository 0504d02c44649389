"""One of two nodes that starts without its peer, on an ordinary site with the default timers."""

import pytest
from tests.corosync.site_rig import SiteRig, site_rig
from tests.corosync.storm_rig import SERVICE
from tests.fencing.rack import PowerChange
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]

WITHOUT_ADDRESS = '<service name="job"><process name="job" command="/bin/sleep 7000"/></service>'
STARTUP_S_MAX = 240


def read_status(rig: SiteRig, name: str) -> str:
    return " ".join(rig.node(name).run(["standfast", "status"]).stdout.split())


@pytest.mark.parametrize("has_address", [True, False], ids=["virtual-ip", "machine"])
def test_rebooted_node_spares_a_peer_that_answers_behind_a_firewall(has_address: bool) -> None:
    with site_rig(2, more="" if has_address else WITHOUT_ADDRESS) as rig:
        owner = rig.owner()
        (idle,) = rig.others(owner)
        if not has_address:
            rig.shell(owner, f"standfast service disable {SERVICE}")
        assert rig.shut_down(idle) == []
        rig.drop_input(owner, f"iifname eth0 ip saddr {idle}")
        rig.rack.switch_by_hand("on", idle)
        eventually(
            lambda: "while its peer answers on the network" in read_status(rig, idle),
            what="the deferral",
            within_s=STARTUP_S_MAX,
        )
        assert f"standfast fence node {owner}" in read_status(rig, idle)
        rig.drop_nothing(owner)
        rig.await_members()
        assert rig.rack.list_nodes(PowerChange.ACCEPTED_OFF) == []


def test_cold_start_serves_although_the_preferred_machine_is_stuck_in_its_firmware() -> None:
    with site_rig(2) as rig:
        for name in rig.names:
            rig.rack.switch_by_hand("off", name)
        rig.rack.stuck.add("vapp1")
        rig.rack.answer_bmc("on", "vapp1")
        rig.rack.switch_by_hand("on", "vapp2")
        eventually(lambda: rig.rack.list_nodes(PowerChange.CUT), what="the fencing", within_s=STARTUP_S_MAX)
        rig.answers("vapp2")
        assert rig.rack.list_nodes(PowerChange.CUT) == ["vapp1"]
