"""A cloned systemd unit on machines that systemd boots and shuts down."""

import re

import pytest
from tests.corosync.booted import BootedMachine, two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.long]

CLONE = '<clone><service name="web"><systemd name="web" unit="web"/></service></clone>'


def wait_for_copies(node: BootedMachine, count: int) -> None:
    try:
        eventually(
            lambda: len(re.findall(r"copy:web@.* started", node.run("clustat").stdout)) == count,
            what=f"{count} copies run",
        )
    except AssertionError as error:
        error.add_note(node.journal())
        raise


def test_copies_of_a_unit_are_independent() -> None:
    with two_machines() as (first, second):
        for count, machine in enumerate((first, second), 1):
            machine.install(CLONE)
            machine.put("/etc/systemd/system/web.service", "[Service]\nExecStart=/bin/sleep infinity\n")
            machine.power_on()
            wait_for_copies(first, count)
        kept, killed = first.unit("web", "MainPID"), second.unit("web", "MainPID")
        assert "0" not in (kept, killed)

        second.must("kill", "-9", killed)
        eventually(lambda: second.unit("web", "MainPID") not in ("0", killed), what="the copy is restarted")
        wait_for_copies(first, 2)

        second.run("systemctl", "poweroff")
        second.await_end()
        wait_for_copies(first, 1)
        assert first.unit("web", "MainPID") == kept

        first.must("standfast", "service", "disable", "web")
        assert first.unit("web", "ActiveState") == "inactive"
