"""systemd shuts down three nodes with watchdog leases, while a server needs longer to stop than a lease lasts."""

import re
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from tests.corosync.booted import some_machines
from tests.scorecard.failure_lab import run_watchdog
from tests.support.waiting import eventually

from standfast.linux.watchdog import WATCHDOG_VARIABLE

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]

STOP_S = 90
CONF = """<cluster name="booted" config_version="1"><clusternodes>
<clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
</clusternodes><rm><service name="db"><script name="db" file="/etc/init.d/db"/></service></rm></cluster>"""
SERVER = """#!/bin/sh
case $1 in
start) touch /run/db ;;
status) [ -e /run/db ] || exit 3 ;;
stop) [ -e /run/db ] || exit 0
  sleep {seconds}; hostname >>{stops}; rm /run/db ;;
esac
"""


def test_every_machine_powers_off_after_the_stop_and_none_is_reset() -> None:
    resets: list[str] = []
    with ExitStack() as stack:
        shared = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        machines = stack.enter_context(some_machines(3))
        for machine in machines:
            watchdog = shared / f"{machine.name}.sock"
            stack.enter_context(run_watchdog(watchdog, partial(resets.append, machine.name)))
            machine.shared = (shared,)
            machine.install(conf=CONF)
            machine.put("/etc/default/standfast", f"{WATCHDOG_VARIABLE}={watchdog}\n")
            machine.put("/etc/init.d/db", SERVER.format(seconds=STOP_S, stops=shared / "stops"), 0o755)
        for machine in machines:
            machine.power_on()
        first = machines[0]
        eventually(lambda: first.run("clustat").stdout.count("rgmanager") == 3, within_s=200)
        owner = eventually(lambda: re.search(r"service:db +(\S+) +started", first.run("clustat").stdout))[1]
        first.must("standfast", "fence", "watchdog", "enable", "--yes", timeout_s=120)

        for machine in sorted(machines, key=lambda machine: machine.name == owner):  # the idle ones first
            machine.run("systemctl", "--no-block", "poweroff")
        eventually(lambda: resets or not any(machine.is_on for machine in machines), within_s=STOP_S + 120)
        assert resets == []
        assert (shared / "stops").read_text().split() == [owner]
