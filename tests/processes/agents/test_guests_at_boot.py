"""A machine that boots while the cluster's guests run on another: the real libvirt, with what our units have it do first."""

import os
import shlex
from collections.abc import Iterator
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pytest
from tests.processes.agents import small_guest
from tests.processes.agents.guests import Hosts, libvirts
from tests.processes.agents.shared_disk_pair import FIRST
from tests.support.waiting import eventually

RESUMER = Path("/usr/lib/libvirt/libvirt-guests.sh")
UNITS = Path(__file__).resolve().parents[3] / "systemd"
OURS = """the cluster's "big" guest"""
OTHER = "another guest"

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make hosts of its own"),
    pytest.mark.skipif(not RESUMER.is_file(), reason="libvirt-guests is not installed"),
    pytest.mark.long,
]


@pytest.fixture(name="made")
def _made() -> Iterator[Hosts]:
    """Both guests run on the first host, one of them for the cluster."""
    with libvirts(f"<vm name={quoteattr(OURS)}/>") as made:
        for name in (OURS, OTHER):
            made.virsh(FIRST, "define", shlex.quote(str(small_guest.define(made.disks, name))))
            made.virsh(FIRST, "start", shlex.quote(name))
        yield made


def running(made: Hosts) -> set[str]:
    """The guests that run on the first host."""
    return set(made.virsh(FIRST, "list --name").splitlines()) - {""}


def prepare(made: Hosts, unit: str, *before: str) -> str:
    """Do on the first host what our drop-in has systemd do before it starts the unit; returns what the journal gets."""
    text = (UNITS / f"{unit}.service.d/standfast.conf").read_text().replace("\\\n", " ")
    (command,) = (line for line in text.splitlines() if line.startswith("ExecStartPre="))
    done = made.command(FIRST, *before, *shlex.split(command.partition("=")[2].removeprefix("-")))
    assert done.returncode == 0, done
    return done.stdout + done.stderr


def test_guest_of_the_cluster_that_ran_at_the_shutdown_is_not_resumed(made: Hosts) -> None:
    made.set_guests_service(FIRST, 'ON_BOOT=start\nON_SHUTDOWN=suspend\nURIS="qemu:///system"')
    made.shell(FIRST, f"{RESUMER} stop")
    assert running(made) == set()
    said = prepare(made, "libvirt-guests")
    made.shell(FIRST, f"{RESUMER} start")
    assert (running(made), said) == (
        {OTHER},
        f'guest "{OURS}" is started by the cluster: removed it from the libvirt-guests list\n',
    )


def test_no_guest_is_resumed_if_the_clusters_guests_are_unknown(made: Hosts) -> None:
    made.set_guests_service(FIRST, 'ON_BOOT=start\nON_SHUTDOWN=suspend\nURIS="qemu:///system"')
    made.shell(FIRST, f"{RESUMER} stop")
    said = prepare(made, "libvirt-guests", "env", "PATH=/usr/bin:/bin")  # Standfast is not there
    made.shell(FIRST, f"{RESUMER} start")
    assert (running(made), said.splitlines()[0]) == (
        set(),
        "no guest is started; /var/lib/libvirt/libvirt-guests.kept lists those that ran",
    )
    assert len(made.shell(FIRST, "cat /var/lib/libvirt/libvirt-guests.kept").split()) == 3


def test_guest_of_the_cluster_with_autostart_is_not_started_with_the_machine(made: Hosts) -> None:
    for name in (OURS, OTHER):
        made.virsh(FIRST, "autostart", shlex.quote(name))
        made.virsh(FIRST, "destroy", shlex.quote(name))
    made.kill_libvirtd(FIRST)
    made.shell(FIRST, "rm -rf /run/libvirt/*")  # as after a boot
    said = prepare(made, "libvirtd")
    made.start_libvirtd(FIRST)
    eventually(lambda: OTHER in running(made))
    assert (running(made), said) == (
        {OTHER},
        f'guest "{OURS}" is started by the cluster: disabled its libvirt autostart\n',
    )
    assert "disable" in made.virsh(FIRST, "dominfo", shlex.quote(OURS), "| grep Autostart")
