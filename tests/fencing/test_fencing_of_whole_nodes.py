"""Whole nodes are lost and fenced through the agents that real clusters use, over the network, each with its own device."""

import os
import shutil
import sys
from pathlib import Path

import pytest
from tests.fencing import vsphere
from tests.fencing.bmc import board
from tests.fencing.grid import ClientSite, Grid, grid
from tests.fencing.sites import CHECKOUT
from tests.fencing.snmp_pdu import snmp_pdu
from tests.fencing.telnet_pdu import telnet_pdu

from standfast.wire.control.fencing import FenceRecord

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(900),  # five nodes and five devices, maybe on a busy machine
    pytest.mark.skipif(os.geteuid() != 0, reason="only root has the devices' ports"),
]

SECRET = "hush-grid-3"

METHODS = {
    "vapp1": '<method name="machine"><device name="vcenter" port="vapp1"/></method>',
    "vapp2": '<method name="board"><device name="bmc2"/></method>',
    "vapp3": '<method name="power"><device name="left" port="1"/><device name="right" port="1"/></method>',
    "vapp4": '<method name="power"><device name="old" port="1"/></method>',
    "vapp5": '<method name="machine"><device name="esxi" vmname="vapp5"/></method>',
}

DEVICES = """
<fencedevice name="bmc2" agent="fence_ipmilan" ipaddr="10.1.4.12" login="admin" passwd="{secret}" lanplus="1" cipher="3"/>
<fencedevice name="left" agent="fence_apc_snmp" ipaddr="10.1.4.21" community="{secret}"/>
<fencedevice name="right" agent="fence_apc_snmp" ipaddr="10.1.4.22" community="{secret}"/>
<fencedevice name="old" agent="fence_apc" ipaddr="10.1.4.23" login="apc" passwd="{secret}" shell_timeout="30"/>
<fencedevice name="esxi" agent="fence_esxi" server="10.1.4.30" ssl_fingerprint="{known}"
 username="root" password="{secret}"/>
<fencedevice name="vcenter" agent="fence_vmware_rest" ipaddr="10.1.4.30" login="root" passwd="{secret}"
 ssl_insecure="1" shell_timeout="30"/>
"""


def equip(rig: Grid, program: Path) -> str:
    """Install the devices; returns how cluster.conf has them."""
    lab, folder = rig.lab, rig.folder
    machine, left, right = (
        rig.plugs("bmc", "vapp2"),
        rig.plugs("left", "vapp3"),
        rig.plugs("right", "vapp3"),
    )
    old, guests = rig.plugs("old", "vapp4"), rig.plugs("guests", "vapp1", "vapp5")
    for feeds in ((machine,), (left, right), (old,), (guests,)):
        rig.mains.connect(*feeds)
    rig.add(board(ClientSite(lab, "10.1.4.12"), folder / "bmc", machine.path, "vapp2", SECRET))
    rig.add(snmp_pdu(ClientSite(lab, "10.1.4.21"), folder / "left", left.path, SECRET))
    rig.add(snmp_pdu(ClientSite(lab, "10.1.4.22"), folder / "right", right.path, SECRET))
    rig.add(telnet_pdu(ClientSite(lab, "10.1.4.23"), folder / "old", old.path, SECRET))
    host = ClientSite(lab, "10.1.4.30")
    rig.add(vsphere.vsphere(host, folder / "esxi", guests.path, SECRET, program))
    show = (sys.executable, vsphere.__file__, host.address, "443")
    known = lab.core.run(show, environment={"PYTHONPATH": str(CHECKOUT)}, check=True).stdout.strip()
    return DEVICES.format(secret=SECRET, known=known)


def told(record: FenceRecord) -> list[str]:
    """What the history says of each device: its name, agent, action and outcome."""
    return [f"{run.device} {run.agent} {run.action}: {run.said}" for run in record.runs]


@pytest.mark.skipif(
    not vsphere.can_build()
    or any(shutil.which(p) is None for p in ("fence_ipmilan", "ipmi_sim", "snmpd", "telnet")),
    reason="needs the packages fence-agents, openipmi, snmpd, inetutils-telnet, and those for vsphere.py",
)
def test_lost_nodes_are_switched_off_by_their_devices_and_come_back_when_these_switch_them_on(
    tmp_path: Path,
) -> None:
    program = vsphere.build(tmp_path)
    with grid(5) as rig:
        rig.start(METHODS, equip(rig, program))

        rig.lose(vapp1=rig.lab.freeze, vapp2=rig.lab.kill)
        first, second = rig.fenced("vapp5", "vapp1", "vapp2")
        rig.wait_until_whole()
        rig.lose(vapp3=rig.lab.freeze, vapp4=rig.cut_off)
        third, fourth = rig.fenced("vapp5", "vapp3", "vapp4")
        rig.lab.heal()
        rig.wait_until_whole()
        rig.lose(vapp5=rig.lab.freeze)
        (fifth,) = rig.fenced("vapp1", "vapp5")
        explained = rig.run("vapp1", "standfast", "why", "--node", "vapp5").stdout
        rig.wait_until_whole()

        off, on = "off: Success: Powered OFF", "on: Success: Powered ON"
        left, right = "left fence_apc_snmp", "right fence_apc_snmp"
        assert told(first) == [f"vcenter fence_vmware_rest {off}", f"vcenter fence_vmware_rest {on}"]
        assert told(second) == [f"bmc2 fence_ipmilan {off}", f"bmc2 fence_ipmilan {on}"]
        assert told(third) == [f"{left} {off}", f"{right} {off}", f"{left} {on}", f"{right} {on}"]
        assert told(fourth) == [f"old fence_apc {off}", f"old fence_apc {on}"]
        assert told(fifth) == [f"esxi fence_esxi {off}", f"esxi fence_esxi {on}"]
        for record in (first, second, third, fourth, fifth):
            assert (record.how, record.waited) == ("agent", (f"service:{record.victim}",))
            assert record.heard_s <= record.since_s <= record.ended_s
            assert record.took_ms >= sum(run.ms for run in record.runs if run.action == "off") > 0
        assert (first.by, fifth.by) == ("vapp3", "vapp1")
        assert "vapp5: fenced at" in explained
        assert '0.0 "esxi" fence_esxi off, ' in explained
        for node in rig.names:
            assert (rig.holders(node)[0], len(rig.holders(node)), rig.holders(node)[-1]) == (node, 3, node)
        rig.check_addresses()
