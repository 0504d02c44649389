"""A machine as the distribution has set it up becomes a node: with systemd's own commands, in whatever order they come."""

import re
from collections.abc import Iterator

import pytest
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.corosync.packaged import configure, install, install_units
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.long]

WORKER = '<service name="work"><script name="worker" file="/etc/init.d/worker"/></service>'
SCRIPT = """#!/bin/sh
case "$1" in
start) setsid sleep 4321 </dev/null >/dev/null 2>&1 & echo $! >/run/worker.pid ;;
stop) kill "$(cat /run/worker.pid)"; rm -f /run/worker.pid ;;
status) kill -0 "$(cat /run/worker.pid)" ;;
esac
"""


@pytest.fixture(scope="module", name="machines")
def _machines() -> Iterator[tuple[BootedMachine, BootedMachine]]:
    """Machines on which the package corosync was installed, which then runs its example, and Standfast after it."""
    with two_machines() as machines:
        for machine in machines:
            machine.install_system()
            machine.put("/etc/init.d/worker", SCRIPT, 0o755)
            machine.power_on()
            eventually(lambda: machine.unit("corosync", "ActiveState") == "active", what="the example runs")  # noqa: B023
        install(machines)
        for machine in machines:
            configure(machine, CONF.format(services=WORKER))
        yield machines


def works(node: BootedMachine) -> bool:
    return re.search(rf"service:work +{node.name} +started", node.run("clustat").stdout) is not None


def daemons(node: BootedMachine) -> list[str]:
    return node.must("pgrep", "--full", "engine corosync").split()


def start_without_unit(node: BootedMachine) -> str:
    """Start the node as long as systemd knows no unit for its daemon, then install that."""
    node.must("standfast", "node", "stop")
    node.must("rm", "-f", "/etc/systemd/system/standfastd.service")
    node.must("systemctl", "daemon-reload")
    node.must("standfast", "node", "start")
    eventually(lambda: works(node), what="the service runs")
    install_units(node)
    assert node.unit("standfastd", "ActiveState") == "inactive"
    return node.must("cat", "/run/worker.pid")


def test_unit_of_a_fresh_machine_is_enabled_and_started(
    machines: tuple[BootedMachine, BootedMachine],
) -> None:
    node, _ = machines
    install_units(node)
    node.must("systemctl", "enable", "--now", "standfastd")
    eventually(lambda: works(node), what="the service runs")
    node.must("standfast", "node", "stop")


def test_unit_takes_over_from_a_daemon_that_was_started_without_it(
    machines: tuple[BootedMachine, BootedMachine],
) -> None:
    _, node = machines
    worker = start_without_unit(node)
    node.must("systemctl", "enable", "--now", "standfastd")
    eventually(lambda: works(node) and "service.adopted" in node.journal(), what="the service was adopted")
    assert node.must("cat", "/run/worker.pid") == worker
    assert daemons(node) == [node.unit("standfastd", "MainPID")]


def test_daemon_that_restarts_is_handed_to_its_unit(machines: tuple[BootedMachine, BootedMachine]) -> None:
    _, node = machines
    worker = start_without_unit(node)
    assert "services here: 1" in node.must("standfast", "node", "restart-daemon")
    assert node.must("cat", "/run/worker.pid") == worker
    eventually(lambda: daemons(node) == [node.unit("standfastd", "MainPID")], what="the old one has ended")
