"""Maintenance mode and the live changes on booted machines with corosync, while a client polls."""

import json

import pytest
from tests.corosync.administered import (
    COMMAND_S_MAX,
    boot_with_ssh,
    get_ssh_key,
    run_json,
    run_refused,
)
from tests.corosync.booted import CONF, KEY, BootedMachine, some_machines
from tests.support.waiting import eventually

WEB_UNIT = "[Service]\nExecStart=/usr/bin/python3 -m http.server --directory /srv 8080\nStandardError=null\n"
SERVICE = (
    '<service name="web"><ip address="10.77.0.100/24"/><systemd name="web" unit="web.service"/></service>'
)
CLIENT = """
import time, urllib.request
with open("/run/polls", "w", buffering=1) as log:
    while True:
        try:
            print(urllib.request.urlopen("http://10.77.0.100:8080/", timeout=60).status, file=log)
        except OSError as error:
            print(error, file=log)
        time.sleep(0.1)
"""


def read_status(machine: BootedMachine) -> dict:
    return json.loads(machine.must("standfast", "status", "--json"))


@pytest.mark.lab
@pytest.mark.timeout(1800)
def test_live_changes_interrupt_no_service(tmp_path):
    with some_machines(3) as (first, second, third):
        for node in (first, second, third):
            node.install_free()
            boot_with_ssh(node, get_ssh_key(tmp_path / "key"))
        for node in (first, second):
            node.must("mkdir", "-p", "/etc/cluster")
            node.write("/etc/systemd/system/web.service", WEB_UNIT)
            node.write(
                "/etc/cluster/cluster.conf", CONF.format(services=SERVICE).replace('"3000"', '"15000"'), 0o640
            )
            node.write("/etc/cluster/authkey", KEY, 0o400)
        third.write("/etc/systemd/system/web.service", WEB_UNIT)
        second.must("sh", "-ec", "ip address add 10.77.0.100/24 dev eth0; systemctl start web")
        eventually(lambda: ":8080" in second.must("ss", "-ltn"), what="the server listens")
        third.must("systemd-run", "python3", "-c", CLIENT)
        pid, polls = second.unit("web", "MainPID"), third.seen("/run/polls")
        eventually(polls.exists, what="the client polls")

        def assert_uninterrupted(step: str) -> None:
            count = len(polls.read_text())
            eventually(lambda: len(polls.read_text()) > count, what="the client polls again")
            assert set(polls.read_text().splitlines()) == {"200"}, step
            assert second.unit("web", "MainPID") == pid, step
            status = read_status(first)
            assert status["maintenance"] is None, step
            assert [(one["state"], one["owner"]) for one in status["services"]] == [("started", "vapp2")], (
                step
            )

        for node in (first, second):
            node.must("standfast", "node", "start", "--maintenance", timeout_s=COMMAND_S_MAX)
        assert [one["kind"] for one in run_json(first, "cluster maintenance off --yes")["differences"]] == [
            "started"
        ]
        assert_uninterrupted("taking over a running server")

        corosync = first.unit("corosync", "MainPID")
        run_json(first, "cluster rotate-key")
        (key,) = {node.seen("/etc/cluster/authkey").read_bytes() for node in (first, second)}
        assert key != KEY
        run_json(first, "cluster maintenance on")
        assert "standfast cluster maintenance off" in run_refused(first, "node remove vapp2 --dry-run")
        second.must("systemctl", "stop", "corosync", timeout_s=COMMAND_S_MAX)
        assert "vapp2 could not be probed" in run_refused(first, "cluster maintenance off --yes")
        second.must(
            "standfast", "node", "start", timeout_s=COMMAND_S_MAX
        )  # it can join only if vapp1 has switched keys
        assert run_json(first, "cluster maintenance off")["differences"] == []
        assert first.unit("corosync", "MainPID") == corosync
        assert_uninterrupted("rotating the key and restarting one stack")

        second.must("systemctl", "mask", "--runtime", "corosync-qdevice")
        assert "repeat this command" in run_refused(first, "cluster quorum device add vapp3")
        second.must("systemctl", "unmask", "--runtime", "corosync-qdevice")
        assert run_json(first, "cluster quorum device add vapp3")["changed"]
        assert "client certificate verified" in third.must("corosync-qnetd-tool", "-lv")
        assert not run_json(first, "cluster quorum device add vapp3")["changed"]
        assert_uninterrupted("adding a quorum device, after a failure")
