"""`standfast cluster rotate-key` on booted machines with corosync, when a node drops out at the switch of keys."""

import json

import pytest
from tests.corosync.administered import COMMAND_S_MAX, boot_with_ssh, get_ssh_key
from tests.corosync.booted import CONF, KEY, two_machines
from tests.support.waiting import eventually

pytestmark = pytest.mark.long

WEB_UNIT = "[Service]\nExecStart=/bin/sleep infinity\n"
SERVICE = '<service name="web" autostart="0"><systemd name="web" unit="web.service"/></service>'

# The race inside corosync cannot be provoked reliably, so a packet filter has the same effect: from the switch until
# its next start, the corosync on vapp2 cannot communicate. ssh keeps working.
FILTER = "table inet missed { chain input { type filter hook input priority 0; meta l4proto udp drop; }; }\n"
SSH = """#!/bin/sh
case "$*" in *"node step") ;; *) exec /usr/bin/ssh "$@" ;; esac
step=$(cat)
case "$step" in *activate-key*) /usr/bin/ssh -n vapp2 /usr/sbin/nft --file /etc/missed.nft || exit ;; esac
printf %s "$step" | /usr/bin/ssh "$@"
"""
REMOVE_FILTER = "[Service]\nExecStartPre=-+/usr/sbin/nft delete table inet missed\n"


@pytest.mark.timeout(1200)
def test_node_that_misses_the_switch_is_restarted_and_keeps_its_service(tmp_path):
    with two_machines() as (first, second):
        for node in (first, second):
            node.install_free()
            node.put("/etc/cluster/cluster.conf", CONF.format(services=SERVICE).replace('"3000"', '"8000"'))
            node.put("/etc/cluster/authkey", KEY, 0o400)
            node.put("/etc/systemd/system/web.service", WEB_UNIT)
        first.put("/usr/local/bin/ssh", SSH, 0o755)
        second.put("/etc/missed.nft", FILTER)
        second.put("/etc/systemd/system/corosync.service.d/missed.conf", REMOVE_FILTER)
        for node in (first, second):
            boot_with_ssh(node, get_ssh_key(tmp_path / "key"))
            node.must("standfast", "node", "start", timeout_s=COMMAND_S_MAX)
        eventually(
            lambda: second.run("clusvcadm", "-e", "web", "-m", "vapp2").returncode == 0,
            what="the service starts",
        )
        web, corosync = second.unit("web", "MainPID"), first.unit("corosync", "MainPID")

        output = first.must("standfast", "cluster", "rotate-key", timeout_s=COMMAND_S_MAX)

        assert "Restarting corosync and the daemon on vapp2\n" in output
        (key,) = {node.seen("/etc/cluster/authkey").read_bytes() for node in (first, second)}
        assert key != KEY
        status = json.loads(first.must("standfast", "status", "--json"))
        assert status["maintenance"] is None
        assert [one["name"] for one in status["nodes"] if one["manager"]] == ["vapp1", "vapp2"]
        assert [(one["state"], one["owner"]) for one in status["services"]] == [("started", "vapp2")]
        assert (second.unit("web", "MainPID"), first.unit("corosync", "MainPID")) == (web, corosync)
