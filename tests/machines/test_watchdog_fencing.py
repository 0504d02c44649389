"""Watchdog-only fencing of two emulated machines, with a real watchdog driver and a third machine as qnetd witness."""

import time

import pytest
from tests.machines.conftest import boot_storage_lab

from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.load import load
from standfast.devtools.emulated.storage_lab import Machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]
FENCE = '<fence><method name="1"><device name="watchdog"/></method></fence>'
CONF = f"""<cluster name="VMCluster" config_version="1">
  <totem token="10000"/><fence_daemon post_join_delay="300"/>
  <quorumd model="net" host="10.1.4.203" tls="off"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1">{FENCE}</clusternode>
    <clusternode name="vapp2" nodeid="2">{FENCE}</clusternode>
  </clusternodes>
  <fencedevices><fencedevice name="watchdog" agent="fence_watchdog" lease="1" watchdog_timeout="15"/></fencedevices>
  <rm><service name="web" autostart="0">
    <script name="app" file="/etc/app"/><ip address="10.1.4.150" monitor_link="0"/>
  </service></rm>
</cluster>"""
SCRIPT = """#!/bin/sh
case $1 in
    start) touch /run/app ;;
    stop) while [ -e /run/stuck ]; do sleep 5; done; rm -f /run/app ;;
    status) [ -e /run/app ] || exit 3 ;;
esac
"""
SERVES = "ip -o address | grep -q 10.1.4.150"
BOTH_ONLINE = 'sleep 10; systemctl -q is-active standfastd; [ "$(clustat | grep -c rgmanager)" = 2 ]'
HAS_WITNESS = "corosync-quorumtool -s | grep -q 'Total votes: *3'"
START_WITNESS = "mkdir -p /run/corosync-qnetd; systemd-run --collect --unit witness corosync-qnetd -f -s off"
FIND_DAEMON = "systemctl show --value --property=MainPID standfastd"
FIND_WATCHER = "grep -la 'fencing[.]watcher' /proc/[0-9]*/cmdline | cut -d/ -f3 | grep ."
ENABLE_RUNTIME_WATCHDOG = (
    "mkdir -p /run/systemd/system.conf.d; "
    "printf '[Manager]\\nRuntimeWatchdogSec=10\\n' >/run/systemd/system.conf.d/watchdog.conf; systemctl daemon-reexec"
)


def read_boot_id(machine: Machine) -> str:
    return machine.shell("cat /proc/sys/kernel/random/boot_id")


def test_two_nodes_and_a_witness_need_no_fence_hardware() -> None:
    plan = find_plan(load("cluster.conf", CONF.encode()).cluster, 1)
    with boot_storage_lab(3, ()) as lab:
        one, two, witness = lab.machines

        def list_resets() -> list[str]:
            return [event for event in lab.list_power_events() if "was reset" in event]

        witness.shell(START_WITNESS)
        for node in (one, two):
            node.write_file("/etc/cluster/cluster.conf", CONF, 0o640)
            node.write_file("/etc/app", SCRIPT, 0o755)
            node.write_file("/etc/default/standfast", "STANDFAST_WATCHDOG=/dev/watchdog\n")
            node.shell("systemctl enable standfastd; sync -f /; systemctl --no-block start standfastd")
        one.wait_until(f"{HAS_WITNESS}; {BOTH_ONLINE}")
        one.shell("clusvcadm -e web -m vapp1")

        # Losing the witness alone resets nothing.
        witness.shell("systemctl stop witness")
        time.sleep((plan.lease_ms + plan.watchdog_ms) / 1000 + 2)
        one.shell(SERVES)
        witness.shell(START_WITNESS)
        for node in (one, two):
            node.wait_until(HAS_WITNESS)
        assert list_resets() == []

        # An isolated owner that cannot stop its service is reset before the service starts elsewhere.
        one.shell("touch /run/stuck")
        lab.disconnect_network(one.name)
        two.wait_until(SERVES)
        assert len(list_resets()) == 1
        print(two.shell("standfast why --node vapp1"))
        lab.reconnect_network(one.name)
        one.wait_until(f"{HAS_WITNESS}; {BOTH_ONLINE}")

        # An isolated owner that stops its service only restarts its daemon.
        boot_id = read_boot_id(two)
        lab.disconnect_network(two.name)
        one.wait_until(SERVES)
        assert (two.run(SERVES).returncode, read_boot_id(two)) == (1, boot_id)
        lab.reconnect_network(two.name)
        two.wait_until(f"{HAS_WITNESS}; {BOTH_ONLINE}")

        two.shell("standfast node stop")
        assert two.shell("cat /sys/class/watchdog/watchdog0/state") == "inactive"
        assert len(list_resets()) == 1


def test_node_resets_when_its_watcher_dies_although_systemd_wants_the_watchdog() -> None:
    with boot_storage_lab(1, ()) as lab:
        (node,) = lab.machines
        node.write_file("/etc/cluster/cluster.conf", CONF, 0o640)
        node.write_file("/etc/app", SCRIPT, 0o755)
        node.write_file("/etc/default/standfast", "STANDFAST_WATCHDOG=/dev/watchdog\n")
        node.shell("sync -f /; systemctl --no-block start standfastd")
        node.wait_until(f"{FIND_WATCHER} && ! ls -l /proc/$({FIND_DAEMON})/fd | grep -q /dev/watchdog")
        node.shell(ENABLE_RUNTIME_WATCHDOG)
        assert "systemd is also set to use /dev/watchdog" in node.run("standfast doctor").stdout
        boot_id = read_boot_id(node)
        node.shell(f"systemd-run --on-active=2 --timer-property=AccuracySec=1ms kill -KILL $({FIND_WATCHER})")
        node.wait_until(f'[ "$(cat /proc/sys/kernel/random/boot_id)" != {boot_id} ]')
        assert "sysrq: Resetting" in lab.read_console_output(node.name)
