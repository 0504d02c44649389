"""A cluster of three that is installed without a package and configured with the RHCS commands."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.corosync.booted import HOSTS, two_machines
from tests.corosync.packaged import SCP, carry, install, type_in, warned
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.long]

CONFIGURE = """
ccs_tool create shop
ccs_tool addfence -C power fence_manual
for id in 1 2 3; do ccs_tool addnode -C vapp$id -n $id -f power nodename=vapp$id; done
standfast config check
standfast cluster keygen
scp -p /etc/cluster/cluster.conf /etc/cluster/authkey root@vapp2:/etc/cluster/
"""


def test_commands_write_the_file_of_three_machines() -> None:
    up, down = "standfast node start", "standfast node stop"
    with two_machines() as machines, ThreadPoolExecutor() as both:
        first, second = machines
        for machine in machines:
            machine.install_system()
            machine.put("/etc/hosts", f"{HOSTS}10.77.0.3 vapp3\n")
            machine.put("/usr/local/bin/scp", SCP, 0o755)
            machine.power_on()
        install(machines)
        first.must("test", "-s", "/opt/standfast/share/doc/standfast/operate/troubleshooting.md")
        type_in(first, warned(CONFIGURE))
        carry(first, second)
        assert all(" is up\n" in text for text in both.map(lambda machine: type_in(machine, up), machines))
        eventually(lambda: first.run("clustat").stdout.count("Online, rgmanager") == 1, what="each is there")
        assert "Member Status: Quorate" in second.must("clustat")
        assert all("this node is down" in type_in(machine, down) for machine in machines)
