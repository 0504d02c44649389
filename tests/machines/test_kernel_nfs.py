"""The kernel's NFS server on nodes that are set up differently from those of test_nfs_recipe.py."""

from collections.abc import Iterator

import pytest
from tests.machines.debian_kernel import Machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

SERVER = {"path": "/srv/nfs"}
EXPORT = {"path": "/srv/nfs", "target": "10.1.4.0/24", "options": "rw", "fsid": "0"}
PIPEFS = "/var/lib/nfs/rpc_pipefs"


@pytest.fixture(autouse=True)
def _disk(machine: Machine) -> Iterator[None]:
    machine.shell("systemctl start rpcbind")
    machine.shell("mkfs.ext4 -qF /dev/ram0; mount -m /dev/ram0 /srv/nfs; cp /etc/nfs.conf /tmp")
    yield
    machine.succeed("nfsclient", "stop", **EXPORT)
    machine.succeed("nfsserver", "stop", **SERVER)
    machine.shell("umount /srv/nfs; cp /tmp/nfs.conf /etc; ! grep ram0 /proc/mounts")


def start(machine: Machine) -> None:
    output = machine.succeed("nfsserver", "start", "status", **SERVER)
    assert ("warning" in output, "problem" in output) == (False, False), output


def test_server_that_the_node_has_started_is_replaced(machine: Machine) -> None:
    machine.shell("systemctl start nfs-server rpc-statd")
    start(machine)
    assert len(machine.shell("pidof nfsdcld rpc.statd rpc.mountd").split()) == 3
    machine.succeed("nfsserver", "stop", **SERVER)
    machine.wait_until("systemctl is-active rpc-statd")


def test_server_works_with_the_directories_of_red_hat(machine: Machine) -> None:
    machine.shell(
        "printf '[statd]\\nstate-directory-path=/var/lib/nfs/statd\\n' >/etc/nfs.conf; dmesg -C\n"
        f"mkdir -p {PIPEFS} /var/lib/nfs/statd/sm; mountpoint {PIPEFS} || mount -t rpc_pipefs none {PIPEFS}"
    )
    mounts = machine.shell("grep /var/lib/nfs /proc/mounts")
    start(machine)
    assert "Using nfsdcld client tracking" in machine.shell("dmesg")
    machine.succeed("nfsserver", "stop", **SERVER)
    assert machine.shell("grep /var/lib/nfs /proc/mounts") == mounts


def test_exit_of_helpers_is_reported_and_a_recovery_keeps_the_exports(machine: Machine) -> None:
    start(machine)
    machine.succeed("nfsclient", "start", **EXPORT)
    machine.shell("kill $(pidof nfsdcld rpc.statd)")
    machine.wait_until("! pidof nfsdcld rpc.statd")
    output = machine.succeed("nfsserver", "status", **SERVER)
    assert all(f"{name} is not running" in output for name in ("nfsdcld", "rpc.statd"))
    assert "not running" not in machine.succeed("nfsserver", "recover", **SERVER)
    machine.succeed("nfsclient", "status", **EXPORT)
