"""The vm agent by hand, on a host with the real libvirt and QEMU. It does not know the cluster."""

import os
import re
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.processes.agents import small_guest
from tests.processes.agents.guests import Hosts, libvirts
from tests.processes.agents.shared_disk_pair import FIRST, SECOND
from tests.support.waiting import eventually

from standfast.wire.agent_calls import DEADLINE_VARIABLE
from standfast.wire.resource_state import STATE_PREFIX

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make hosts of its own"),
    pytest.mark.long,
]

RESUMER = Path("/usr/lib/libvirt/libvirt-guests.sh")


class Agent:
    """The agent of one guest, on the first host."""

    def __init__(self, made: Hosts, guest: str, *, features: str = "<acpi/>") -> None:
        self.made = made
        self.guest = guest
        self.file = small_guest.define(made.disks, guest, features=features)

    def run(self, operation: str, *target: str, time_s: float = 300, **parameters: str) -> tuple[int, str]:
        """Run an operation; returns its exit code, and its output without the reported state."""
        given = {
            "name": self.guest,
            "path": str(self.made.disks),
            "RGMANAGER_meta_timeout": "60",
            **parameters,
        }
        words = [f"OCF_RESKEY_{key}={value}" for key, value in given.items()]
        deadline = f"{DEADLINE_VARIABLE}={time.monotonic() + time_s}"
        program = (sys.executable, "-m", "standfast.agents.guests.vm", operation, *target)
        done = self.made.command(
            FIRST, "env", f"OCF_RESOURCE_INSTANCE=vm:{self.guest}", deadline, *words, *program
        )
        return done.returncode, re.sub(f"(?m)^{STATE_PREFIX}.*\n", "", done.stdout) + done.stderr

    def count(self, *, boots: int) -> None:
        """Wait until the guest counts in its so manieth boot."""
        assert self.made.host(self.guest, boots=boots) == FIRST


@pytest.fixture(name="made", scope="module")
def _made() -> Iterator[Hosts]:
    with libvirts("") as made:
        yield made


def test_guest_is_made_from_its_file_once_and_shut_down(made: Hosts) -> None:
    agent = Agent(made, "simple")
    assert agent.run("status")[0] == 7
    assert agent.run("start") == (0, "guest simple is running\n")
    agent.count(boots=1)
    assert agent.run("start")[0] == 0
    assert agent.run("status") == (0, "")
    assert agent.run("stop") == (0, "")
    assert agent.run("status")[0] == 7
    assert agent.run("stop") == (0, "")
    assert len(made.boots("simple")) == 1


def test_file_that_defines_another_guest_starts_nothing(made: Hosts) -> None:
    agent = Agent(made, "web")
    status, text = agent.run("start", name="web-server", xmlfile=str(agent.file))
    assert (status, 'defines the guest "web"' in text) == (6, True)
    assert "web" not in made.virsh(FIRST, "list --name")


def test_guest_that_does_not_shut_down_is_switched_off_unless_that_is_forbidden(made: Hosts) -> None:
    agent = Agent(made, "deaf", features="")
    agent.run("start")
    agent.count(boots=1)
    assert agent.run("stop", no_kill="1", RGMANAGER_meta_timeout="1")[0] == 1
    agent.count(boots=1)
    status, text = agent.run("stop", RGMANAGER_meta_timeout="1")
    assert (status, text) == (0, "guest deaf did not shut down within 1 s; forcing it off\n")
    assert agent.run("status")[0] == 7


def test_guest_that_hangs_is_switched_off_before_the_time_for_its_stop_is_over(made: Hosts) -> None:
    agent = Agent(made, "stuck")
    agent.run("start")
    agent.count(boots=1)
    made.signal(FIRST, "STOP", "stuck")
    status, text = agent.run("stop", time_s=20, RGMANAGER_meta_timeout="1")
    assert (status, 'shutdown stuck" timed out after' in text) == (0, True)
    assert agent.run("status")[0] == 7


def test_guest_is_checked_and_stopped_while_libvirt_is_away(made: Hosts) -> None:
    agent = Agent(made, "orphan")
    agent.run("start")
    agent.count(boots=1)
    made.kill_libvirtd(FIRST)
    try:
        status, text = agent.run("status")
        assert (status, text.endswith("see: systemctl status libvirtd; the guest is running\n")) == (0, True)
        assert agent.run("start")[0] == 0
        assert agent.run("stop", RGMANAGER_meta_timeout="1")[0] == 0
        assert agent.run("status")[0] == 7
        assert agent.run("stop")[0] == 0
    finally:
        made.start_libvirtd(FIRST)
    assert agent.run("status")[0] == 7
    assert len(made.boots("orphan")) == 1


def test_guest_that_libvirt_has_forgotten_is_there(made: Hosts) -> None:
    agent = Agent(made, "forgotten")
    agent.run("start")
    agent.count(boots=1)
    made.kill_libvirtd(FIRST)
    made.shell(FIRST, "rm /run/libvirt/qemu/forgotten.xml")
    made.start_libvirtd(FIRST)
    assert "forgotten" not in made.virsh(FIRST, "list --name")
    assert agent.run("status")[0] == 0
    assert agent.run("stop", RGMANAGER_meta_timeout="1")[0] == 0
    assert agent.run("status")[0] == 7


def test_memory_is_kept_where_the_configuration_says_so_and_never_by_libvirt_alone(made: Hosts) -> None:
    agent = Agent(made, "sleeper")
    agent.run("start")
    agent.count(boots=1)
    assert agent.run("stop", snapshot=str(made.disks)) == (0, "")
    assert agent.run("start", snapshot=str(made.disks))[0] == 0
    agent.count(boots=1)
    made.virsh(FIRST, f"define {agent.file}")
    made.virsh(FIRST, "managedsave sleeper")
    assert agent.run("start", path="")[0] == 0
    agent.count(boots=2)


@pytest.mark.skipif(not RESUMER.is_file(), reason="libvirt-guests is not installed")
def test_guest_that_was_stopped_is_not_resumed_when_its_machine_boots(made: Hosts) -> None:
    """While the machine shuts down, libvirt-guests saves what runs, and notes it for the next boot."""
    agent = Agent(made, "moved")
    made.virsh(FIRST, "define", str(agent.file))
    agent.run("start", path="")
    agent.count(boots=1)
    settings = 'ON_BOOT=start\nON_SHUTDOWN=suspend\nURIS="qemu:///system"'
    made.set_guests_service(FIRST, settings)
    made.shell(FIRST, f"{RESUMER} stop")
    assert agent.run("stop", path="") == (0, "")
    made.shell(FIRST, f"{RESUMER} start")
    assert "moved" not in made.virsh(FIRST, "list --name")


def test_migration_without_time_left_is_given_up(made: Hosts) -> None:
    agent = Agent(made, "heavy")
    agent.run("start")
    agent.count(boots=1)
    uri = "qemu+tcp://%s/system"
    tried = agent.run(
        "migrate", SECOND, time_s=4, migration_uri=uri, tunnelled="1", migrate_options="--bandwidth 1"
    )
    assert (tried[0], "timed out after" in tried[1]) == (150, True)
    eventually(lambda: made.virsh(FIRST, "domjobinfo heavy").split() == ["Job", "type:", "None"])
    agent.count(boots=1)
