"""Nodes are lost while something is wrong with what fences them: the next method, another node or a person does it."""

import os
import shutil

import pytest
from tests.fencing.bmc import board
from tests.fencing.grid import ClientSite, grid
from tests.fencing.snmp_pdu import snmp_pdu
from tests.fencing.telnet_pdu import telnet_pdu
from tests.fencing.vmrun import install, vmx
from tests.processes.daemon.test_daemon_fence_devices import seen_in_proc
from tests.processes.daemon.test_daemon_secrets import CANARY, holders
from tests.support.waiting import eventually

from standfast.wire.control.fencing import FenceRecord, Result

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(900),  # agents have time limits of their own, and the machine may be busy
    pytest.mark.skipif(os.geteuid() != 0, reason="only root has the devices' ports"),
    pytest.mark.skipif(
        any(shutil.which(p) is None for p in ("fence_ipmilan", "ipmi_sim", "snmpd", "snmpget", "telnet")),
        reason="needs the packages fence-agents, ipmitool, openipmi, snmpd, snmp and inetutils-telnet",
    ),
    pytest.mark.long,
]


def outcomes(record: FenceRecord) -> list[tuple[str, str, bool]]:
    """What the history says of each device: its name, its action, and whether that succeeded."""
    return [(run.device, run.action, run.result is Result.SUCCESS) for run in record.runs]


def test_device_that_refuses_hangs_or_is_not_reached_leaves_it_to_the_next_method_or_to_another_node() -> (
    None
):
    with grid(3) as rig:
        lab, folder = rig.lab, rig.folder
        first, machine = rig.plugs("first", "vapp1"), rig.plugs("machine", "vapp2")
        new, old = rig.plugs("new", "vapp1", "vapp2"), rig.plugs("old", "vapp1", "vapp3")
        for feed in (first, machine, new, old):
            rig.mains.connect(feed)
        rig.add(board(ClientSite(lab, "10.1.4.11"), folder / "bmc1", first.path, "vapp1", "right"))
        rig.add(board(ClientSite(lab, "10.1.4.12"), folder / "bmc", machine.path, "vapp2", "right"))
        rig.add(snmp_pdu(ClientSite(lab, "10.1.4.21"), folder / "new", new.path, "private"))
        pdu = rig.add(telnet_pdu(ClientSite(lab, "10.1.4.22"), folder / "old", old.path, f"{CANARY}-pdu"))
        rig.start(
            {
                "vapp1": '<method name="old"><device name="old" port="1"/></method>'
                '<method name="board"><device name="bmc1"/></method>',
                "vapp2": '<method name="board"><device name="bmc2"/></method>'
                '<method name="new"><device name="new" port="2"/></method>',
                "vapp3": '<method name="old"><device name="old" port="2"/></method>',
            },
            f"""<fencedevice name="bmc2" agent="fence_ipmilan" ipaddr="10.1.4.12" login="admin" passwd="wrong" lanplus="1"
 cipher="3"/>
<fencedevice name="bmc1" agent="fence_ipmilan" ipaddr="10.1.4.11" login="admin" passwd="right" lanplus="1" cipher="3"/>
<fencedevice name="new" agent="fence_apc_snmp" ipaddr="10.1.4.21" community="private"/>
<fencedevice name="old" agent="fence_apc" ipaddr="10.1.4.22" login="apc" passwd="{CANARY}-pdu"/>
""",
        )

        rig.lose(vapp2=lab.kill)
        (refused,) = rig.fenced("vapp1", "vapp2")
        rig.wait_until_whole()

        lab.cut("core", "vapp1")
        rig.lose(vapp3=lab.freeze)
        (far,) = rig.fenced("vapp1", "vapp3")
        lab.heal()
        rig.wait_until_whole()

        pdu.hang()
        rig.lose(vapp1=lab.freeze)
        eventually(lambda: rig.run("vapp2", "pgrep", "-x", "telnet").returncode == 0, within_s=100)
        seen = seen_in_proc(f"{CANARY}-pdu")
        (silent,) = rig.fenced("vapp2", "vapp1")
        pdu.go_on()
        rig.wait_until_whole()

        assert outcomes(refused) == [("bmc2", "off", False), ("new", "off", True), ("new", "on", True)]
        assert (far.by, outcomes(far)) == ("vapp2", [("old", "off", True), ("old", "on", True)])
        assert outcomes(silent) == [("old", "off", False), ("bmc1", "off", True), ("bmc1", "on", True)]
        assert seen == []
        assert {file.name for file in holders(lab.place.directory)} == {"cluster.conf", "1.conf"}
        rig.check_addresses()


def test_swapped_plugs_are_found_and_not_switched_and_a_person_switches_the_node_off() -> None:
    with grid(3) as rig:
        lab, folder = rig.lab, rig.folder
        outlets, guests = rig.plugs("outlets", "vapp1", "vapp2"), rig.plugs("guests", "vapp3")
        rig.mains.connect(outlets)
        rig.mains.connect(guests)
        rig.add(telnet_pdu(ClientSite(lab, "10.1.4.22"), folder / "pdu", outlets.path, "secret"))
        vmrun = install(folder / "vmware", guests.path, "secret")
        by_hand = '<method name="person"><device name="person" nodename="{}"/></method>'
        rig.start(
            {
                "vapp1": '<method name="power"><device name="pdu" port="2"/></method>'
                + by_hand.format("vapp1"),
                "vapp2": '<method name="power"><device name="pdu" port="1"/></method>'
                + by_hand.format("vapp2"),
                "vapp3": f'<method name="guest"><device name="vmware" port="{vmx("vapp3")}"/></method>',
            },
            f"""<fencedevice name="pdu" agent="fence_apc" ipaddr="10.1.4.22" login="apc" passwd="secret" shell_timeout="30"/>
<fencedevice name="vmware" agent="fence_vmrun" ipaddr="10.1.4.30:8333" login="root" passwd="secret" exec="{vmrun}"/>
<fencedevice name="person" agent="fence_manual"/>
""",
        )

        checked = rig.run("vapp1", "standfast", "fence", "check")
        rig.lose(vapp3=lab.freeze)
        (guest,) = rig.fenced("vapp1", "vapp3")
        rig.wait_until_whole()

        rig.lose(vapp2=lab.kill)
        eventually(
            lambda: "powered off manually" in rig.run("vapp1", "standfast", "status").stdout,
            within_s=100,
        )
        waiting = rig.holders("vapp2")
        acknowledged = rig.run("vapp1", "fence_ack_manual", "vapp2", text="absolutely\n")
        (person,) = rig.fenced("vapp1", "vapp2")
        eventually(lambda: rig.holders("vapp2") != waiting, within_s=100)
        lab.power_on("vapp2")
        rig.wait_until_whole()

        assert checked.returncode == 1
        assert 'labels plug 1 "vapp1", not "vapp2", so it was not switched' in checked.stdout
        assert (guest.how, outcomes(guest)) == ("agent", [("vmware", "off", True), ("vmware", "on", True)])
        assert (waiting, acknowledged.returncode, person.how) == (["vapp2"], 0, "override")
        assert [asked for asked in outlets.asked if asked.startswith(("on", "off"))] == []
        rig.check_addresses()
