"""What our drop-ins have systemd do before units of libvirt start; libvirt itself is in tests/processes/agents."""

from xml.sax.saxutils import quoteattr

import pytest
from tests.corosync.booted import two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300), pytest.mark.long]

UNIT = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={}\n"
WITH_GUEST = (
    "[Service]\nExecStart=systemd-inhibit --who Libvirt --what shutdown --mode delay sleep infinity\n"
)
LIST = "/var/lib/libvirt/libvirt-guests"
GUESTS = {
    'the "big" guest\'s': "0a0a0a0a-0a0a-0a0a-0a0a-0a0a0a0a0a0a",
    "another guest": "0b0b0b0b-0b0b-0b0b-0b0b-0b0b0b0b0b0b",
}
OURS, OTHER = GUESTS
AUTOSTART = "/etc/libvirt/qemu/autostart"


def test_libvirt_is_started_without_the_clusters_guests() -> None:
    with two_machines() as (node, _):
        node.install(f"<vm autostart='0' name={quoteattr(OURS)}/>")
        for name, uuid in GUESTS.items():
            node.put(f"/etc/libvirt/qemu/{name}.xml", f"<domain><uuid>{uuid}</uuid></domain>")
        node.put("/etc/systemd/system/libvirtd.service", UNIT.format(f"/bin/ls {AUTOSTART}"))
        node.put("/etc/systemd/system/libvirt-guests.service", UNIT.format(f"/bin/cat {LIST}"))
        node.power_on()
        eventually(lambda: node.unit("multi-user.target", "ActiveState") == "active", what="it is booted")
        node.must("mkdir", "-p", AUTOSTART)
        for name in GUESTS:
            node.must("ln", "-sf", f"/etc/libvirt/qemu/{name}.xml", AUTOSTART)

        node.must("systemctl", "start", "libvirtd")
        assert node.must("ls", AUTOSTART) == f"{OTHER}.xml\n"

        node.write(LIST, f"default {' '.join(GUESTS.values())}\n")
        node.must("systemctl", "start", "libvirt-guests")
        node.must("journalctl", "--sync")
        said = node.must("journalctl", "--output", "cat", "--unit", "libvirt-guests")
        assert f'guest "{OURS}" is started by the cluster: removed it from the libvirt-guests list\n' in said
        assert f"\ndefault {GUESTS[OTHER]}\n" in said


def test_shutdown_does_not_wait_for_the_lock_that_libvirt_holds_while_a_guest_runs() -> None:
    with two_machines() as (node, _):
        node.install()
        node.put("/etc/systemd/system/libvirt-guests.service", WITH_GUEST)
        node.power_on()
        eventually(lambda: "shutdown.awaited" in node.journal(), what="the daemon holds its lock")
        node.must("systemctl", "start", "libvirt-guests")
        node.must("systemctl", "restart", "standfastd")  # which is no shutdown, and leaves the guests alone
        eventually(
            lambda: {"Libvirt", "standfastd"} <= set(node.must("systemd-inhibit").split()),
            what="both hold theirs",
        )
        node.must("systemctl", "reboot")
        node.await_end()
