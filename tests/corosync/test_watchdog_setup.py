"""Two booted machines get watchdog fencing and a quorum server from `cluster setup`. A socket stands for each watchdog."""

import json
import re

import pytest
from tests.corosync.administered import boot_with_ssh, get_ssh_key, run_json, run_refused
from tests.corosync.booted import ROOT, some_machines
from tests.corosync.test_ansible import play, run_ansible
from tests.support.waiting import eventually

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
        assert "standfast fence watchdog disable" in run_refused(first, "cluster quorum device remove --yes")

        first.write(
            "/root/inventory", "vapp1 ansible_connection=local ansible_python_interpreter=/usr/bin/python3\n"
        )
        run_ansible(first, f"ansible-galaxy collection install --force --offline {ROOT}/ansible")
        tasks = [
            {"standfast.ha.watchdog": arguments, "check_mode": check}
            for arguments in ({"enabled": False}, {"witness": "vapp3"})
            for check in (True, False, False)
        ]
        output = play(first, json.dumps([{"hosts": "vapp1", "gather_facts": False, "tasks": tasks}]))
        assert re.findall(r"(?m)^(ok|changed): \[vapp1]", output) == ["changed", "changed", "ok"] * 2

        second.must("systemctl", "stop", "corosync")
        second.must("mv", "/etc/default/standfast", "/root")
        assert "vapp2: it is a container" in run_refused(first, "node add vapp2 --yes")
        second.must("mv", "/root/standfast", "/etc/default")
        run_json(first, "node add vapp2 --yes")

        second.unplug()
        eventually(
            lambda: re.search("fence.done subject=vapp2 .*fence_watchdog", first.journal()), within_s=150
        )
