"""Two machines that systemd boots, one of which works only in part."""

import json

import pytest
from tests.corosync.booted import CONF, two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.long]

SCRIPT = """#!/bin/sh
case "$1" in
start) echo start >>/run/starts; touch /run/web ;;
stop) rm -f /run/web ;;
status)
    if rm /run/kill 2>/dev/null; then kill -9 $$; fi
    while [ -e /run/hang ]; do sleep 1; done
    [ -e /run/web ] || exit 3 ;;
esac
"""
SERVICE = """<service name="web"><script name="web" file="/usr/local/bin/web">
<action name="status" interval="10"/></script></service>"""


def test_each_fault_of_the_owner_is_named_on_its_peer_and_restarts_nothing() -> None:
    with two_machines() as pair:
        for machine in pair:
            machine.install(SERVICE, CONF.replace('token="3000"', 'token="10000"'))
            machine.put("/usr/local/bin/web", SCRIPT, 0o755)
            machine.power_on()
        peer, owner = pair

        def await_status(condition: str, text: str = "") -> None:
            def is_shown() -> bool:
                output = peer.run("standfast", "status", "--json").stdout
                rows = json.loads(output or "{}").get("services") or ()
                return [row["condition"] for row in rows] == [condition] and text in output

            eventually(is_shown, what=f"{condition} {text}", within_s=120)

        eventually(lambda: peer.run("clustat").stdout.count("rgmanager") == 2, within_s=240)
        await_status("running")
        if peer.seen("/run/web").exists():
            peer, owner = owner, peer

        owner.must("touch", "/run/kill", "/run/hang")
        await_status("unknown", "has not answered for more than 15 s")
        owner.must("rm", "/run/hang")
        await_status("running")

        daemon = owner.unit("standfastd", "MainPID")
        limit = owner.must("prlimit", "-p", daemon, "--nofile", "--noheadings", "-o", "SOFT").strip()
        owner.must("prlimit", "-p", daemon, "--nofile=8:")
        await_status("unknown", f"{owner.name}: it cannot run agents")
        owner.must("prlimit", "-p", daemon, f"--nofile={limit}:")
        await_status("running")
        assert owner.must("cat", "/run/starts") == "start\n"

        owner.must("kill", "-STOP", daemon)
        eventually(lambda: "its daemon does not answer" in peer.journal(), within_s=60)
