"""A cluster is upgraded with pip from the previous release while its service runs, node after node, as the manual says."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.corosync.booted import CONF, BootedMachine, two_machines
from tests.corosync.packaged import configure, install, install_units, type_in
from tests.manual.pages import read_example
from tests.support.releases import PREVIOUS, extract_release
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.long]

SITE = """
<service autostart="1" name="site">
  <ip address="10.77.0.50/24" monitor_link="0"/>
  <bind-mount name="pages" source="/srv/pages" mountpoint="/srv/site">
    <script name="worker" file="/etc/init.d/worker"/>
  </bind-mount>
</service>
"""

WORKER = """#!/bin/sh
# Counts its starts: an upgrade must not cost one.
case "$1" in
start) setsid sleep 4321 </dev/null >/dev/null 2>&1 & echo $! >/run/worker.pid; echo >>/var/log/worker.starts ;;
stop) kill "$(cat /run/worker.pid)"; rm -f /run/worker.pid ;;
status) kill -0 "$(cat /run/worker.pid)" ;;
esac
"""


@pytest.fixture(name="machines")
def _machines(tmp_path: Path) -> Iterator[tuple[BootedMachine, BootedMachine]]:
    """Two nodes of the previous release, with the service on one of them; the first one's daemon runs without a unit."""
    released = extract_release(PREVIOUS, tmp_path / "released")
    project = released / "pyproject.toml"  # the machines have only this release's versions of the libraries
    project.write_text(re.sub(r",<[0-9.]+", "", project.read_text()))
    with two_machines() as machines:
        for machine in machines:
            machine.install_system()
            machine.put("/etc/init.d/worker", WORKER, 0o755)
            machine.put("/srv/pages/index.html", "hello\n")
            machine.put_folder("/root/released", released)
            machine.power_on()
        install(machines, "/root/released")
        for machine in machines:
            configure(machine, CONF.format(services=SITE).replace('<totem token="3000"/>', ""))
        by_hand, by_systemd = machines
        by_hand.must("standfast", "node", "start", "--no-wait")
        install_units(by_hand)
        install_units(by_systemd)
        by_systemd.must("systemctl", "enable", "standfastd")
        by_systemd.must("standfast", "node", "start", "--no-wait")
        yield machines


def owner(node: BootedMachine) -> str:
    found = re.search(r"service:site +(\S+) +started", node.run("clustat").stdout)
    return "" if found is None else found[1]


def test_service_continues_while_its_cluster_is_upgraded(
    machines: tuple[BootedMachine, BootedMachine],
) -> None:
    def starts() -> int:
        return sum(machine.run("cat", "/var/log/worker.starts").stdout.count("\n") for machine in machines)

    def both_see(name: str) -> bool:
        return all(owner(machine) == name for machine in machines)

    upgrade = read_example("upgrade-with-pip")
    eventually(lambda: both_see("vapp1") or both_see("vapp2"), what="both are up")
    first = owner(machines[0])
    node, other = machines if first == "vapp1" else machines[::-1]
    assert starts() == 1

    type_in(other, upgrade)
    eventually(lambda: both_see(node.name), what="nodes of both releases agree")
    type_in(node, upgrade)
    eventually(lambda: both_see(node.name), what="it is adopted")
    assert starts() == 1
    eventually(
        lambda: all(machine.unit("standfastd", "ActiveState") == "active" for machine in machines),
        what="both daemons run as units",
    )

    node.must("clusvcadm", "-r", "site", "-m", other.name)
    eventually(lambda: both_see(other.name), what="both see it there")
    assert starts() == 2
    by_hand = r"fence\.would-fail .*fence_manual"
    trouble = re.compile(
        rf" (WARNING|ERROR) (?!config\.finding|memory\.|member\.away|daemon\.woke|{by_hand})"
    )
    assert [line for m in machines for line in m.journal().splitlines() if trouble.search(line)] == []
