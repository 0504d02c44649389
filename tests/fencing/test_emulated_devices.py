"""Fence agents without a recipe in the manual pass a drill and a failover against other projects' emulators."""

import os
from pathlib import Path

import pytest
from tests.fencing import vsphere
from tests.fencing.grid import ClientSite, Grid, grid
from tests.fencing.hypervisor import SYSTEM_PYTHON, Hypervisor
from tests.fencing.sites import device
from tests.support.python_tools import install_from_pypi

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root has the devices' ports"),
]

SECRET = "hush-emulator"
VIRTUALPDU_VERSION = "2.2.0"
# virtualpdu does not run with later versions of these, and needs no libvirt here.
VIRTUALPDU_LIBRARIES = ("--no-deps", "pysnmp-lextudio==5.0.34", "pyasn1==0.5.1", "pbr==6.1.1")


def check_drill_and_failover(rig: Grid, shared: str, own: dict[str, str]) -> None:
    """Start the cluster with one device, drill vapp3, and let it hang while it runs a service."""
    methods = {
        name: f'<method name="power"><device name="power" {own[name]}/></method>' for name in rig.names
    }
    rig.start(methods, f'<fencedevice name="power" {shared}/>')
    for command in ("node standby", "fence drill", "node unstandby"):
        result = rig.run("vapp1", "standfast", *command.split(), "vapp3", "--yes")
        assert result.returncode == 0, result
    rig.wait_until_whole()
    assert "proven" in rig.run("vapp1", "standfast", "fence", "check", "vapp3").stdout.split()

    rig.lose(vapp3=rig.lab.freeze)
    (record,) = rig.fenced("vapp1", "vapp3")
    rig.wait_until_whole()

    assert [run.said for run in record.runs] == ["Success: Powered OFF", "Success: Powered ON"]
    assert rig.holders("vapp3")[-3:] in (["vapp3", other, "vapp3"] for other in ("vapp1", "vapp2"))
    assert record.waited == ("service:vapp3",)
    rig.check_addresses()


def test_fence_apc_snmp_with_virtualpdu() -> None:
    modules = install_from_pypi("virtualpdu", VIRTUALPDU_VERSION, SYSTEM_PYTHON, *VIRTUALPDU_LIBRARIES)
    with grid(3) as rig:
        site, script = ClientSite(rig.lab, "10.1.4.21"), Path(__file__).with_name("apc_rack_pdu.py")
        server = (
            SYSTEM_PYTHON,
            str(script),
            site.address,
            SECRET,
            str(rig.lab.place.power_socket),
            *rig.names,
        )
        rig.add(device(site, 161, "udp", server, rig.folder, PYTHONPATH=str(modules)))
        check_drill_and_failover(
            rig,
            f'agent="fence_apc_snmp" ip="{site.address}" community="{SECRET}"',
            {name: f'plug="{number}"' for number, name in enumerate(rig.names, 1)},
        )


def test_fence_redfish_with_sushy_tools() -> None:
    with grid(3) as rig:
        host = Hypervisor(rig)
        uuids = {name: host.run_virsh(f"domuuid {name}") for name in rig.names}
        own = {name: f'systems_uri="/redfish/v1/Systems/{uuid}"' for name, uuid in uuids.items()}
        check_drill_and_failover(rig, host.start_redfish(), own)


@pytest.mark.skipif(not vsphere.can_build(), reason=vsphere.NEEDS)
def test_fence_vmware_rest_with_govmomi(tmp_path: Path) -> None:
    """govmomi has no REST calls for a guest's power, so vsphere.go translates those to its SOAP interface."""
    program = vsphere.build(tmp_path)
    with grid(3) as rig:
        site = ClientSite(rig.lab, "10.1.4.20")
        rig.add(vsphere.vsphere(site, rig.folder / "vcenter", rig.lab.place.power_socket, SECRET, program))
        check_drill_and_failover(
            rig,
            f'agent="fence_vmware_rest" ip="{site.address}" username="{vsphere.USER}" password="{SECRET}" '
            'ssl_insecure="1"',
            {name: f'plug="{name}"' for name in rig.names},
        )
