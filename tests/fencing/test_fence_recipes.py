"""The manual's fence device recipes, with their least permissions: each passes a drill and a failover."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from tests.fencing import hypervisor, vsphere
from tests.fencing.bmc import board
from tests.fencing.grid import ClientSite, Grid, grid
from tests.fencing.sites import device
from tests.manual.pages import read_example
from tests.processes.agents.applications import file
from tests.support.python_tools import install_from_pypi

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(1200)]

PASSWORD = "hush-fence"
FAKEPVE_VERSION = "0.5.0"
SYSTEM_PYTHON = "/usr/bin/python3"


def run(rig: Grid, script: str, *, on: str = "vapp1", status: int = 0) -> str:
    """Run a script, whose commands read the password from their input."""
    result = rig.run(on, "bash", "-ec", script, text=f"{PASSWORD}\n")
    assert result.returncode == status, result
    return result.stdout + result.stderr


def add_device(rig: Grid, recipe: str) -> None:
    rig.start(dict.fromkeys(rig.names, ""), "")
    assert "standfast fence drill NODE" in run(rig, recipe)
    run(rig, "standfast node standby vapp3 --yes")


def check_drill_and_failover(rig: Grid, shared_failure: str) -> None:
    run(rig, "standfast fence drill vapp3 --yes; standfast node unstandby vapp3 --yes")
    rig.wait_until_whole()
    assert shared_failure in run(rig, "standfast forecast vapp3")
    assert re.search(r"(?m)^vapp3 .* proven ", run(rig, "standfast fence check vapp3"))
    rig.lose(vapp3=rig.lab.freeze)
    (record,) = rig.fenced("vapp1", "vapp3")
    assert (record.how, record.waited) == ("agent", ("service:vapp3",))
    rig.wait_until_whole()
    rig.check_addresses()


def test_bmc() -> None:
    with grid(3) as rig:
        for number, name in enumerate(rig.names, 1):
            site = ClientSite(rig.lab, f"10.1.4.1{number}")
            rig.add(board(site, rig.folder / name, rig.lab.place.power_socket, name, "admin"))
            # The emulator has no system interface, and a script has no terminal for the prompt.
            remote = f"ipmitool -I lanplus -C 3 -H {site.address} -U admin -P admin"
            account = read_example("fence-bmc-account").replace("password 3", f"password 3 {PASSWORD}")
            run(rig, account.replace("ipmitool", remote))
        add_device(
            rig, read_example("fence-bmc").replace("lanplus=1", "lanplus=1 cipher=3")
        )  # ipmi_sim lists none
        check_drill_and_failover(rig, "if vapp3 loses all power")


def start_proxmox(rig: Grid, account: str) -> None:
    """Start the API with the permissions that these pveum commands give, and let the nodes trust its certificate."""
    home, site = rig.folder / "pve", ClientSite(rig.lab, "10.1.4.31")
    home.mkdir()
    commands = subprocess.check_output(("bash", "-ec", f'pveum() {{ echo "$@"; }}\n{account}'), text=True)
    privileges = re.search(r"role add Fence --privs (\S+)", commands)[1].split(",")
    paths = re.findall(r"acl modify (\S+) --users fence@pve --roles Fence", commands)
    settings = {
        "address": site.address,
        "power": str(rig.lab.place.power_socket),
        "user": "fence@pve",
        "password": PASSWORD,
        "guests": dict(enumerate(rig.names, 101)),
        "permissions": dict.fromkeys(paths, privileges),
        "certificate": f"{home}/certificate",
        "key": f"{home}/key",
    }
    (home / "settings").write_text(json.dumps(settings))
    run(
        rig,
        f"cd {home}; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pve -addext subjectAltName=IP:{site.address} "
        "-keyout key -out certificate",
    )
    # A node's /etc/ssl is a link to that of the lab's host, and is one again after a reboot.
    trust = f"test -L /etc/ssl; rm /etc/ssl; install -D {home}/certificate /etc/ssl/certs/ca-certificates.crt"
    for name in rig.names:
        run(rig, trust, on=name)
    modules = install_from_pypi("fakepve", FAKEPVE_VERSION, SYSTEM_PYTHON)
    server = (SYSTEM_PYTHON, str(Path(__file__).with_name("proxmox_api.py")), f"{home}/settings")
    rig.add(device(site, 8006, "tcp", server, home, PYTHONPATH=str(modules)))


def read_proxmox_recipe() -> str:
    return re.sub(r"10\.1\.4\.3\d", "10.1.4.31", read_example("fence-pve"))  # one emulator serves all hosts


def test_proxmox() -> None:
    with grid(3) as rig:
        start_proxmox(rig, read_example("fence-pve-account"))
        add_device(rig, read_proxmox_recipe())
        check_drill_and_failover(rig, "if the host of vapp3 fails")


def test_account_that_may_only_read_passes_the_check_and_fails_the_drill() -> None:
    with grid(3) as rig:
        start_proxmox(rig, read_example("fence-pve-account").replace(",VM.PowerMgmt", ""))
        add_device(rig, read_proxmox_recipe())
        assert " proven " not in run(rig, "standfast fence check")
        run(rig, "standfast fence drill vapp3 --yes", status=1)
        assert "the last drill failed" in run(rig, "standfast fence check", status=1)
        assert "vapp3 could not be fenced" in run(rig, "standfast forecast vapp3 || true")


@pytest.mark.skipif(not vsphere.can_build(), reason=vsphere.NEEDS)
def test_vcenter(tmp_path: Path) -> None:
    program = vsphere.build(tmp_path)
    with grid(3) as rig:
        site, power = ClientSite(rig.lab, "10.1.4.20"), rig.lab.place.power_socket
        rig.add(
            vsphere.vsphere(
                site, rig.folder / "vcenter", power, PASSWORD, program, user="fence@vsphere.local"
            )
        )
        add_device(rig, read_example("fence-vcenter"))
        check_drill_and_failover(rig, "if the host of vapp3 fails")


def test_libvirt() -> None:
    with grid(3) as rig:
        host = hypervisor.Hypervisor(rig)
        host.start_sshd()
        account = (
            "test ! -L /etc/passwd; test -L /etc/sudoers.d; rm /etc/sudoers.d; mkdir /etc/sudoers.d",
            "echo 'fence:*:64056:65534::/:/bin/bash' >>/etc/passwd",
            file("/etc/sudoers.d/fence", read_example("fence-libvirt-account")),
        )
        run(rig, "\n".join(account), on="core")
        for name in rig.names:
            run(rig, f"install -m 600 {rig.folder}/ssh/key /etc/cluster/fence_key", on=name)
        # One host has all guests. The wrapper keeps its key out of the known hosts of the lab's host.
        recipe = re.sub(r"10\.1\.4\.4\d", hypervisor.ADDRESS, read_example("fence-libvirt"))
        add_device(rig, recipe.replace("use_sudo=1", f"use_sudo=1 ssh_path={rig.folder}/ssh/ssh"))
        check_drill_and_failover(rig, "if the host of vapp3 fails")
