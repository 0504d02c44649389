"""Two booted machines get watchdog fencing and a quorum server from `cluster setup`. A socket stands for each watchdog."""

import pytest
from tests.corosync.administered import boot_with_ssh, get_ssh_key, run_json, run_refused
from tests.corosync.booted import some_machines

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]
SETUP = "cluster setup shop vapp1 vapp2 --watchdog --yes"
WATCHDOG = """
import socket
server = socket.create_server("/run/watchdog.sock", family=socket.AF_UNIX)
while connection := server.accept()[0]:
    while connection.recv(1):
        pass
"""


def test_setup_adds_the_quorum_server_and_the_watchdogs(tmp_path):
    with some_machines(3) as (first, second, third):
        for node in (first, second, third):
            node.install_free()
            boot_with_ssh(node, get_ssh_key(tmp_path / "key"))
        assert "needs a third vote" in run_refused(first, SETUP)
        assert "has no watchdog" in run_refused(first, f"{SETUP} --witness vapp3")
        assert not first.seen("/etc/cluster/cluster.conf").exists()

        for node in (first, second):
            node.must("systemd-run", "python3", "-c", WATCHDOG)
            node.write("/etc/default/standfast", "STANDFAST_SIMULATED_WATCHDOG=/run/watchdog.sock\n")
        second.must("systemctl", "mask", "--runtime", "corosync-qdevice")
        assert "repeat this command" in run_refused(first, f"{SETUP} --witness vapp3")
        second.must("systemctl", "unmask", "--runtime", "corosync-qdevice")
        assert run_json(first, f"{SETUP} --witness vapp3")["changed"]
        assert "client certificate verified" in third.must("corosync-qnetd-tool", "-lv")
        assert second.must("pgrep", "-x", "standfast-watch")
        assert not run_json(first, "fence watchdog enable --witness vapp3")["changed"]
