"""Two nodes under systemd keep their service with a stalled journal and a blocked log file."""

import pytest
from tests.corosync.booted import two_machines
from tests.corosync.test_booted_nodes import front, has_site, install
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(300)]

HISTORY = "/var/lib/standfast/history.log"
FLOOD = "for n in $(seq 1500); do kill -HUP $0; sleep 0.002; done"  # each signal is logged


def test_stalled_logs_restart_neither_daemon_nor_service() -> None:
    with two_machines() as machines:
        for machine in machines:
            install(machine)
            machine.power_on()
        node = eventually(lambda: next(filter(has_site, machines), None))
        eventually(lambda: node.run("clustat").stdout.count("rgmanager") == 2)
        daemon, process = node.unit("standfastd", "MainPID"), front(node)
        journal = node.unit("systemd-journald", "MainPID")
        node.must("sh", "-ec", f"mkfifo {HISTORY}.new; mv {HISTORY}.new {HISTORY}")
        node.must("kill", "-STOP", journal)

        node.must("sh", "-c", FLOOD, daemon)
        node.must("standfast", "service", "freeze", "site", "--yes")
        node.must("standfast", "service", "unfreeze", "site", "--yes")

        node.must("kill", "-CONT", journal)
        assert (node.unit("standfastd", "MainPID"), front(node)) == (daemon, process)
