"""docs/start/first-cluster.md with Debian's SELinux policy in enforcing mode, and with firewalld."""

import subprocess
from pathlib import Path

import pytest
from tests.corosync.administered import BMC_PASSWORD, COMMAND_S_MAX, build_package, get_ssh_key
from tests.machines.hardened_system import boot_hardened_lab
from tests.manual.pages import read_example
from tests.support.waiting import eventually

from standfast.devtools.emulated.storage_lab import StorageLab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

PAGE = "http://10.1.4.150/"


class Administrator:
    """The user admin on vapp1. An ssh login has another SELinux domain than the lab's commands."""

    def __init__(self, lab: StorageLab, key: Path) -> None:
        self._core = lab.core
        options = ("-oBatchMode=yes", "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null")
        self._ssh = ("ssh", "-Fnone", *options, "-i", str(key), f"admin@{lab.machines[0].hardware.address}")

    def run(self, script: str) -> str:
        """Run commands that must succeed, and return their output."""
        done = self._core.run((*self._ssh, f"set -e\n{script}"), timeout_s=COMMAND_S_MAX)
        print(script, done.stdout, done.stderr, sep="\n")
        assert done.returncode == 0
        return done.stdout


def fetch(lab: StorageLab, url: str) -> subprocess.CompletedProcess[str]:
    return lab.core.run(("curl", "--verbose", "--noproxy", "*", "--max-time", "5", url))


def open_firewalls(lab: StorageLab) -> None:
    """Open the cluster's and the web server's ports, and require that others are still rejected."""
    lab.shell_on_all("systemctl start ssh firewalld")
    for machine in lab.machines:
        machine.wait_until("nft list ruleset | grep 'dport 22'")
        assert "No route to host" in fetch(lab, f"http://{machine.hardware.address}:5405/").stderr
    lab.shell_on_all(read_example("selinux-firewall"))
    for machine in lab.machines:
        machine.wait_until("nft list ruleset | grep 'dport 5405'; ! nft list tables | grep policy_drop")
        assert "No route to host" in fetch(lab, f"http://{machine.hardware.address}:81/").stderr


def check_confinement(lab: StorageLab) -> None:
    script = "getenforce; ps -o label= -C corosync | cut -d: -f3; systemctl is-active firewalld"
    assert lab.shell_on_all(script) == ["Enforcing\ncorosync_t\nactive"] * 2


def test_first_cluster_fails_over_and_the_fenced_node_rejoins(tmp_path: Path) -> None:
    package = build_package(tmp_path)
    install = read_example("install-package").replace("sudo apt", "apt --yes --no-install-recommends")
    setup, fencing, service, move, explain = (
        read_example(f"first-cluster-{name}") for name in ("setup", "fencing", "service", "move", "explain")
    )
    fencing = fencing.replace("lanplus=1", "lanplus=1 cipher=3")  # ipmi_sim does not list its ciphers
    with boot_hardened_lab(package, install + read_example("selinux-corosync")) as lab:
        vapp1, vapp2 = lab.machines
        admin = Administrator(lab, get_ssh_key(package))
        open_firewalls(lab)
        admin.run(setup)
        admin.run(f"echo {BMC_PASSWORD} | {fencing}")
        admin.run(service)
        assert "index.md" in admin.run(move)
        assert "10.1.4.150" in vapp2.shell("sync; ip address | cat")  # a confined ip may only write to pipes
        assert "powering off vapp2" not in lab.list_power_events()

        lab.disconnect_network("vapp2")
        eventually(lambda: "index.md" in fetch(lab, PAGE).stdout, what="a failover", within_s=COMMAND_S_MAX)
        assert "powering off vapp2" in lab.list_power_events()
        assert "fence_ipmilan" in admin.run(f"set +e\n{explain}")
        assert "enforcing; the daemon runs as initrc_t" in admin.run("sudo standfast doctor || true")
        vapp1.wait_until("clustat | grep 'vapp2.*Online, rgmanager'")
        check_confinement(lab)
