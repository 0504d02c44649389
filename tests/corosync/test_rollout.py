"""`standfast cluster rollout` on machines with systemd: with reboots, also of its own node, and unattended."""

import re
from collections.abc import Iterator

import pytest
from tests.corosync import repositories
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.corosync.packaged import type_in
from tests.manual.pages import read_example
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.long]

Machines = tuple[BootedMachine, BootedMachine]
SITE = '<service name="site"><process name="worker" command="/bin/sleep 4321"/></service>'
UPDATE = """#!/bin/sh
# Notes what the cluster looks like while this node is updated.
clustat >>/var/log/updates
standfast status | grep drained >>/var/log/updates
[ ! -e /root/harmful ] || systemd-run --unit harmed --wait false || true
[ ! -e /root/failing ]
"""


@pytest.fixture(name="machines", scope="module")
def _machines() -> Iterator[Machines]:
    with two_machines() as machines:
        for machine in machines:
            machine.install(SITE, CONF.replace('token="3000"', 'token="8000"'))  # apt keeps the machine busy
            machine.put("/root/update", UPDATE, 0o755)
            repositories.set_up(machine)
            machine.put("/etc/default/standfast", "STANDFAST_ROLLOUT_OPTIONS=--settle 1\n")
            machine.power_on()
        for machine in machines:
            repositories.install_deb(machine)
        yield machines


def owner(node: BootedMachine) -> str:
    found = re.search(r"service:site +(\S+) +started", node.run("clustat").stdout)
    return "" if found is None else found[1]


def at_rest(machines: Machines) -> Machines:
    """Return the node with the service, then the other."""
    eventually(lambda: machines[0].run("clustat").stdout.count(", rgmanager") == 2, what="both are there")
    eventually(lambda: owner(machines[0]), what="the service runs")
    for machine in machines:
        machine.must("rm", "-f", "/var/log/updates")
    return machines if owner(machines[0]) == "vapp1" else machines[::-1]


def was_updated_alone(machine: BootedMachine, other: BootedMachine) -> bool:
    """Once, while the service ran on the other node, and only this one was out."""
    seen = machine.run("cat", "/var/log/updates").stdout
    owners, out = re.findall(r"service:site +(\S+) +started", seen), re.findall(r"(\S+): it is drained", seen)
    return (owners, out) == ([other.name], [machine.name])


def comes_back(machine: BootedMachine) -> None:
    machine.await_end()
    machine.power_on()


@pytest.mark.system
def test_both_are_updated_and_rebooted_and_nobody_is_fenced(machines: Machines) -> None:
    node, other = at_rest(machines)
    node.must(
        "standfast", "cluster", "rollout", "--no-wait", "--settle", "1", "--reboot", "--", "/root/update"
    )
    comes_back(other)
    comes_back(node)
    said = other.must("standfast", "cluster", "rollout", timeout_s=300)
    assert said.endswith(f"The rollout is done: {other.name}, {node.name}.\n")
    assert (was_updated_alone(node, other), was_updated_alone(other, node)) == (True, True)
    assert owner(other) == node.name
    assert "fence.victim" not in other.must("standfast", "report", "--events")


def test_only_operators_see_or_begin_one(machines: Machines) -> None:
    node, _ = at_rest(machines)
    for words in ((), ("--", "true")):
        refused = node.run("runuser", "-u", "nobody", "--", "standfast", "cluster", "rollout", *words)
        assert (refused.returncode, "standfast cluster rollout: " in refused.stderr, refused.stdout) == (
            1,
            True,
            "",
        )


def test_command_that_reboots_by_itself_is_waited_for_and_not_run_again(machines: Machines) -> None:
    node, other = at_rest(machines)
    order = ("--no-wait", "--settle", "5", "--without", node.name)
    node.must("standfast", "cluster", "rollout", *order, "--", "sh", "-c", "/root/update && systemctl reboot")
    other.await_end()
    assert "a rollout is updating it" in node.must("standfast", "status")
    other.power_on()
    node.must("standfast", "cluster", "rollout", timeout_s=300)
    assert was_updated_alone(other, node)


def test_node_stays_out_until_a_reboot_that_the_command_has_scheduled(machines: Machines) -> None:
    node, other = at_rest(machines)
    node.must(
        "standfast",
        "cluster",
        "rollout",
        "--no-wait",
        "--settle",
        "0",
        "--without",
        node.name,
        "--",
        "shutdown",
        "-r",
        "+60",
    )
    eventually(
        lambda: "a shutdown is scheduled" in node.must("standfast", "cluster", "rollout", "--json"),
        what="it waits",
    )
    other.must("shutdown", "-c")
    node.must("standfast", "cluster", "rollout", timeout_s=300)


def test_unit_that_has_failed_since_stops_it(machines: Machines) -> None:
    node, other = at_rest(machines)
    other.write("/root/harmful", "")
    stopped = node.run(
        "standfast", "cluster", "rollout", "--settle", "0", "--without", node.name, "--", "/root/update"
    )
    other.must("rm", "/root/harmful")
    assert (stopped.returncode, "the node is unhealthy: harmed.service failed" in stopped.stdout) == (1, True)

    type_in(node, read_example("unattended-upgrades"))
    repositories.offer_deb(node, 2)
    node.must("systemctl", "start", "apt-daily")
    assert node.run("systemctl", "start", "apt-daily-upgrade").returncode != 0
    assert repositories.deb_version(node) == "1"  # nor is the next node updated at night

    other.must("systemctl", "reset-failed")
    node.must("standfast", "cluster", "rollout", "--continue", timeout_s=300)


def moves_nothing(node: BootedMachine, unit: str) -> bool:
    last = node.must("standfast", "cluster", "rollout", "--json")
    node.must("systemctl", "start", unit)
    return node.must("standfast", "cluster", "rollout", "--json") == last


def test_unattended_upgrades_take_turns_and_move_nothing_without_need(machines: Machines) -> None:
    node, other = at_rest(machines)
    for machine in machines:
        type_in(machine, read_example("unattended-upgrades"))
        repositories.offer_deb(machine, 3)
    for machine in machines:  # both timers ring at once, as after a boot: the lists are not fetched yet
        machine.must("systemctl", "start", "--no-block", "apt-daily", "apt-daily-upgrade")
    for machine in machines:
        eventually(lambda m=machine: repositories.deb_version(m) == "3", what="it is updated", within_s=300)
    node.must("standfast", "cluster", "rollout", timeout_s=300)
    assert (was_updated_alone(node, other), was_updated_alone(other, node)) == (True, True)
    assert moves_nothing(node, "apt-daily-upgrade")
    assert "apt-daily.service" in node.unit("standfast-ask@apt-daily-upgrade", "After").split()


@pytest.mark.parametrize(
    "setting", ['APT::Periodic::Enable "0";', 'Unattended-Upgrade::Update-Days {"no day of the week";};']
)
def test_nothing_moves_in_a_night_without_unattended_upgrades(machines: Machines, setting: str) -> None:
    node, _ = at_rest(machines)
    type_in(node, read_example("unattended-upgrades"))
    repositories.offer_deb(node, 4)
    node.must("systemctl", "start", "apt-daily")
    node.write("/etc/apt/apt.conf.d/zzz-not-now", f"{setting}\n")
    is_quiet = moves_nothing(node, "apt-daily-upgrade")
    node.must("rm", "/etc/apt/apt.conf.d/zzz-not-now")
    assert (is_quiet, repositories.deb_version(node) == "4") == (True, False)


def test_package_that_is_left_half_installed_at_night_keeps_its_node_out(machines: Machines) -> None:
    node, other = at_rest(machines)
    type_in(other, read_example("unattended-upgrades"))
    repositories.offer_deb(other, 5)
    other.write("/root/failing", "")
    other.must("systemctl", "start", "apt-daily", "apt-daily-upgrade", timeout_s=300)
    stopped = node.run("standfast", "cluster", "rollout", timeout_s=300)
    other.must("rm", "/root/failing")
    assert (stopped.returncode, "such as trifle; see: dpkg --audit" in stopped.stdout) == (1, True)

    other.must("dpkg", "--configure", "trifle")
    node.must("standfast", "cluster", "rollout", "--continue", timeout_s=300)


def test_dnf_automatic_takes_its_node_out_only_for_what_it_installs(machines: Machines) -> None:
    node, other = at_rest(machines)
    node.must("systemctl", "enable", "standfast-ask@dnf-automatic")
    repositories.install_rpm_and_offer_next(node)
    for settings in ("apply_updates = no", "apply_updates = yes\nupgrade_type = security"):
        node.write("/etc/dnf/automatic.conf", repositories.AUTOMATIC.format(settings))
        assert moves_nothing(node, "dnf-automatic")

    node.write("/etc/dnf/automatic.conf", repositories.AUTOMATIC.format("apply_updates = yes"))
    node.must("systemctl", "start", "dnf-automatic", timeout_s=300)
    node.must("standfast", "cluster", "rollout", timeout_s=300)
    assert (node.must("rpm", "--query", "trifle"), owner(other)) == ("trifle-2-1.noarch\n", node.name)
    assert was_updated_alone(node, other)
    assert moves_nothing(node, "dnf-automatic")
