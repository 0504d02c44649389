"""A boot server's programs as units of systemd: they run, come back with the machine, and begin anew with new settings."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from packages.scripts import pieces
from tests.boot.core import loaders
from tests.corosync.booted import BootedMachine, two_machines
from tests.support.waiting import eventually

from standfast.boot.served.units import ADMISSION, APACHE, DNSMASQ, JOURNAL

pytestmark = [pytest.mark.lab, pytest.mark.long]
PROGRAM = str(Path(sys.prefix) / "bin" / "standfast")
UNITS = (DNSMASQ, APACHE, JOURNAL, ADMISSION)
FOLDERS = ("--tftp", "/srv/tftp", "--www", "/srv/www", "--nfs", "/srv/images")  # where `loaders` has them


@pytest.fixture(scope="module")
def server() -> Iterator[BootedMachine]:
    with two_machines() as (machine, _):
        machine.install_system()
        for path, data in loaders().items():
            machine.put(path, data)
        machine.power_on()
        eventually(lambda: machine.run("systemctl", "list-jobs").returncode == 0, what="systemd answers")
        machine.must(PROGRAM, "boot", "init", "--network", "10.77.0.0/24", "--domain", "test", *FOLDERS)
        yield machine


def states(machine: BootedMachine) -> dict[str, str]:
    return {unit: machine.unit(unit, "ActiveState") for unit in UNITS}


def test_programs_run_as_units_and_come_back_with_the_machine(server: BootedMachine) -> None:
    running = dict.fromkeys(UNITS, "active")
    assert states(server) == running
    assert "not running" not in server.run(PROGRAM, "boot", "check").stdout
    server.run("systemctl", "poweroff")
    server.await_end()
    server.power_on()
    eventually(lambda: states(server) == running, what="all programs run")


def test_only_what_has_new_settings_restarts(server: BootedMachine) -> None:
    before = {unit: server.unit(unit, "MainPID") for unit in UNITS}
    server.must(PROGRAM, "boot", "node", "add", "vapp7", "--mac", "00:0c:29:10:52:da")
    after = {unit: server.unit(unit, "MainPID") for unit in UNITS}
    assert {unit for unit in UNITS if before[unit] != after[unit]} == {DNSMASQ}
    assert states(server) == dict.fromkeys(UNITS, "active")


def test_program_that_is_killed_runs_again(server: BootedMachine) -> None:
    before = server.unit(ADMISSION, "MainPID")
    server.must("kill", "-KILL", before)
    eventually(lambda: server.unit(ADMISSION, "MainPID") not in {"0", before}, what="it runs again")


def test_removal_of_the_package_stops_all_programs_until_the_next_apply(
    server: BootedMachine, tmp_path
) -> None:
    server.run("sh", "-c", pieces("0", tmp_path)["removing"])
    assert states(server) == dict.fromkeys(UNITS, "inactive")
    assert server.must("find", "/etc/systemd/system", "-name", "standfast-boot*") == ""
    server.must(PROGRAM, "boot", "apply")
    assert states(server) == dict.fromkeys(UNITS, "active")
