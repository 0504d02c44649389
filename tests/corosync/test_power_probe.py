"""The power probe on real corosync. This also pins the undocumented effect of runtime.force_gather."""

import time

import pytest
from tests.corosync.probe_campaign import Device, ProbedRig, probed_rig
from tests.corosync.storm_lab import need_corosync, start_with_second_link, storm_rig
from tests.support.drills import drill_nodes
from tests.support.fake_power_switch import Plugs
from tests.support.tiers import mark_long_after
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timing]

# knet multiplies the timeout of a new link by ten, lowers the factor by one each second, and does not publish it.
NEW_LINK_S = 11


def read_statistic(rig, node, key):
    return int(rig.shell(node, f"corosync-cmapctl -m stats -g stats.srp.{key}").split()[-1])


@pytest.mark.parametrize("nodes", mark_long_after(1, [2, 3]))
def test_node_that_is_off_is_expelled_by_the_probe_and_a_stalled_one_stays(nodes):
    need_corosync()
    with probed_rig(nodes) as probed:
        rig = probed.rig
        assert f"  used for {', '.join(rig.names)}" in probed.run("vapp2", "doctor")
        assert "the power probe saves about" in probed.run("vapp2", "forecast", rig.owner())

        assert probed.stall("vapp2", 1.5) == 1
        (asked,) = eventually(lambda: probed.list_events("vapp1", "power.probed"))
        assert 'but device "power" reports it as on' in asked.text

        assert probed.cut_power("vapp1")[0]
        # corosync counts a token timeout in the GATHER state, which it has no timer for, only after a forced one.
        assert read_statistic(rig, "vapp2", "gather_token_lost") == 1
        story = probed.run("vapp2", "why", "vapp1")
        assert 'device "power" reports it as off' in story
        assert "(the power probe found it off)" in story

        probed.run("vapp1", "fence", "check")  # the check that follows a join must not get the failure
        assert not probed.cut_power("vapp2", "fails")[0]  # the timers apply
        assert "(corosync's token and consensus timeouts)" in probed.run("vapp1", "why", "vapp2")


@pytest.mark.long
def test_probe_waits_for_a_survivor_that_has_just_stalled():
    need_corosync()
    with probed_rig(3) as probed:
        rig = probed.rig.begin()
        probed.device.before_status = lambda: rig.lab.freeze("vapp3")
        rig.lab.kill("vapp2")
        eventually(lambda: probed.list_events("vapp1", "power.found-off"))
        probed.device.before_status = lambda: None
        rig.passes(300)
        is_forced = "Forcing into GATHER" in rig.log()
        rig.lab.thaw("vapp3")
        eventually(lambda: probed.list_events("vapp1", "member.lost"))
        assert not is_forced
        assert "quorum.lost" not in rig.log()


@pytest.mark.long
def test_probe_follows_a_drill_unless_it_is_turned_off():
    need_corosync()
    device = Device()
    with storm_rig(2, totem="", switch=device.answer) as rig:
        probed, owner = ProbedRig(rig, device), rig.owner()
        (spare,) = rig.others(owner)
        assert "unproven" in probed.run(owner, "fence", "check")
        assert f"is not proven to control {spare}" in probed.run(owner, "doctor")
        assert probed.stall(spare, 1.5) == 0
        rig.shell(owner, f"standfast fence drill {spare} --yes", "standfast fence check")
        assert f"  used for {spare}" in probed.run(owner, "doctor")
        assert probed.stall(spare, 1.5) == 1
        rig.shell(owner, "standfast config set power_probe=0", "standfast fence check")
        assert probed.stall(spare, 1.5) == 0


@pytest.mark.long
def test_power_loss_is_found_while_one_of_two_links_is_down():
    need_corosync()
    device = Device()
    with storm_rig(
        2, fence='action="off"', totem="", switch=device.answer, altnames=True, start=False
    ) as rig:
        start_with_second_link(rig)
        rig.owner()

        def bring_back(name):
            rig.lab.power_on(name)
            start_with_second_link(rig, name)

        drill_nodes(rig.lab, rig.names, bring_back)
        probed, owner = ProbedRig(rig, device), rig.owner()
        (spare,) = rig.others(owner)
        time.sleep(NEW_LINK_S)
        for name in rig.names:
            rig.drop_input(name, "ip saddr 10.1.4.201-10.1.4.202 udp dport 5405-5410")
        for number in (1, 2):
            rig.logs(f"link: host: {number} link: 0 is down")
        rig.shell(owner, "clusvcadm -u")  # returns when a message has gone round the ring
        rig.lab.kill(spare)
        eventually(lambda: probed.list_events(owner, "member.lost"))
        assert probed.list_events(owner, "power.found-off")


@pytest.mark.long
def test_outlets_are_asked_while_the_bmc_does_not_answer(tmp_path):
    need_corosync()
    with probed_rig(2) as probed:
        bmc = Plugs(tmp_path, "2", names="2,vapp2\n")
        add = f"standfast fence device add bmc {bmc.folder}/fence_plugs --level 1 --node vapp2 plug=2"
        probed.rig.shell("vapp1", add, "standfast config set power_probe=1", "standfast fence check")
        bmc.has_fault("silent")
        probed.rig.lab.kill("vapp2")
        (found,) = eventually(lambda: probed.list_events("vapp1", "power.found-off"))
        assert 'device "power" reports it as off' in found.text
