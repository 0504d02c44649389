"""The units that watch a node, on machines that systemd boots, over a corosync with two links."""

import re
import sys

import pytest
from tests.corosync.booted import CONF, HOSTS, ROOT, BootedMachine, two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400), pytest.mark.long]

UNITS = ("standfast-metrics", "standfast-alerts")
TWO_LINKS = re.sub(r'(<clusternode name="(\w+)" nodeid="\d">)', r'\1<altname name="\2-b"/>', CONF)
# The checkout may lie in /tmp or in a home, which these units do not see.
SHOWN = f"[Service]\nProtectHome=tmpfs\nBindReadOnlyPaths={ROOT} {sys.prefix} {sys.base_prefix}\n"
SETTINGS = '[[hook]]\nurl = "http://127.0.0.1:9/nobody"\n'  # on the machine's own loopback


def boot(machine: BootedMachine) -> None:
    machine.install(conf=TWO_LINKS.replace('<totem token="3000"/>', '<totem token="5000"/>'))
    machine.put("/etc/hosts", f"{HOSTS}10.78.0.1 vapp1-b\n10.78.0.2 vapp2-b\n")
    machine.put("/etc/default/standfast", f"STANDFAST_METRICS_OPTIONS=--listen {machine.address}\n")
    machine.put("/etc/cluster/alerts.toml", SETTINGS, 0o600)
    for unit in UNITS:
        machine.put(f"/etc/systemd/system/{unit}.service.d/checkout.conf", SHOWN)
    address = (
        f"[Service]\nType=oneshot\nExecStart=ip address replace 10.78.0.{machine.name[-1]}/24 dev eth0\n"
    )
    machine.put("/etc/systemd/system/second-link.service", address)
    before = "[Unit]\nWants=second-link.service\nAfter=second-link.service\n"
    machine.put("/etc/systemd/system/corosync.service.d/second-link.conf", before)
    machine.power_on()
    machine.must(
        "mount", "--make-shared", "/run"
    )  # as on a real machine; credentials reach a service by that


def test_units_are_off_until_enabled_have_no_privileges_and_see_a_link_fail() -> None:
    with two_machines() as (first, second):
        boot(first)
        boot(second)
        eventually(
            lambda: first.unit("multi-user.target", "ActiveState") == "active",
            what="it is booted",
            within_s=180,
        )
        assert [first.unit(unit, "ActiveState") for unit in UNITS] == ["inactive"] * 2

        first.must("systemctl", "enable", "--now", *UNITS)

        def says(pattern: str) -> bool:
            page = second.run("curl", "--silent", f"http://{first.address}:16852/metrics").stdout
            return re.search(pattern, page, re.MULTILINE) is not None

        link = '{cluster="booted",node="vapp1",peer="vapp2",link="1"}'
        eventually(lambda: says(f"^standfast_link_connected{link} 1$"), what="the link is told")
        eventually(lambda: says(f"^standfast_link_latency_seconds{link} [0-9]"), what="its latency is")
        eventually(lambda: says("^standfast_ledger_begin_timestamp_seconds"), what="the ledger is read")
        for unit in UNITS:
            assert first.must("ps", "-o", "uid=", "-p", first.unit(unit, "MainPID")).strip() != "0"

        second.must("ip", "route", "add", "blackhole", "10.78.0.1/32")

        eventually(lambda: says(f"^standfast_link_connected{link} 0$"), what="the link is down")
        eventually(lambda: says(f"^standfast_link_downs_total{link} [1-9]"), what="that is counted")
        eventually(lambda: "link 1 from vapp1 to vapp2 is down" in first.journal(UNITS[1]), what="it is news")
        eventually(
            lambda: "link 1" in first.run("cat", "/var/lib/standfast/alerts/memory.json").stdout,
            what="it is kept",
        )
        eventually(
            lambda: "alert delivery to hook 1 fails" in second.run("standfast", "status").stdout,
            what="the failed delivery",
        )
