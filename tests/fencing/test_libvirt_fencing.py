"""A cluster fences through fence_virsh with sshd and libvirt, and through fence_redfish with sushy-tools."""

import os

import pytest
from tests.fencing.grid import WAIT_S_MAX, Grid, grid
from tests.fencing.hypervisor import Hypervisor
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.geteuid() != 0, reason="libvirtd and sshd need root"),
]

POWER_CYCLE = ["Success: Powered OFF", "Success: Powered ON"]


def build_method(device: str, attributes: str) -> str:
    return f'<method name="{device}"><device name="{device}" {attributes}/></method>'


def check_devices(rig: Grid) -> set[str]:
    """Run a check of the fence devices that must pass, and return the values of its Proof column."""
    done = rig.run("vapp1", "standfast", "fence", "check")
    assert done.returncode == 0, done
    return {"proven", "unproven", "failed"}.intersection(done.stdout.split())


def await_fencing(rig: Grid, victim: str) -> list[str]:
    """Wait until a node has been fenced and has rejoined, and return the output of the agents."""
    (record,) = rig.fenced("vapp1", victim)
    rig.wait_until_whole()
    assert record.waited == (f"service:{victim}",)
    return [run.said for run in record.runs]


def test_fence_virsh_restarts_a_hung_or_paused_guest_but_does_not_resume_a_saved_one() -> None:
    with grid(3) as rig:
        host = Hypervisor(rig)
        methods = {name: build_method("host", f'plug="{name}"') for name in rig.names}
        rig.start(methods, f'<fencedevice name="host" {host.start_sshd()}/>')
        assert check_devices(rig) == {"unproven"}

        rig.lose(vapp2=rig.lab.freeze)
        assert await_fencing(rig, "vapp2") == POWER_CYCLE

        host.run_virsh("suspend vapp3")
        rig.lose(vapp3=rig.lab.freeze)
        assert await_fencing(rig, "vapp3") == POWER_CYCLE
        assert host.run_virsh("domstate --reason vapp3") == "running (booted)"

        host.run_virsh("managedsave vapp2")
        eventually(
            lambda: rig.owners("vapp1").get("service:vapp2") in {"vapp1", "vapp3"}, within_s=WAIT_S_MAX
        )
        eventually(lambda: "may be suspended" in rig.run("vapp1", "standfast", "status").stdout)
        assert host.run_virsh("domstate --reason vapp2") == "shut off (saved)"
        host.run_virsh("start --force-boot vapp2")
        rig.wait_until_whole()
        assert rig.holders("vapp1") == ["vapp1"]
        rig.check_addresses()


def test_fence_redfish_restarts_a_hung_node_but_not_one_that_is_off_and_a_wrong_password_fails_the_check() -> (
    None
):
    with grid(3) as rig:
        host = Hypervisor(rig)
        uris = {name: "/redfish/v1/Systems/" + host.run_virsh(f"domuuid {name}") for name in rig.names}
        methods = {name: build_method("bmc", f'systems_uri="{uri}"') for name, uri in uris.items()}
        rig.start(methods, f'<fencedevice name="bmc" {host.start_redfish()}/>')
        assert check_devices(rig) == {"unproven"}

        rig.lose(vapp2=rig.lab.freeze)
        assert await_fencing(rig, "vapp2") == POWER_CYCLE

        def power_off(name: str) -> None:
            host.run_virsh(f"destroy {name}")

        rig.lose(vapp3=power_off)
        (record,) = rig.fenced("vapp1", "vapp3")
        assert ([run.said for run in record.runs], host.run_virsh("domstate vapp3")) == (
            ["Status: OFF"],
            "shut off",
        )
        host.run_virsh("start vapp3")
        rig.wait_until_whole()
        assert rig.holders("vapp1") == ["vapp1"]
        rig.check_addresses()

        rig.lab.core.run(("htpasswd", "-bB", f"{rig.folder}/redfish/auth_file", "admin", "other"), check=True)
        done = rig.run("vapp1", "standfast", "fence", "check")
        assert (done.returncode, "Unable to get PowerState" in done.stdout) == (1, True), done
