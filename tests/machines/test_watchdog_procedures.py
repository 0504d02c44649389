"""The manual's procedures for watchdogs and for the sbd daemon, through reboots of emulated machines."""

import json
import re

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_watchdog_fencing import SCRIPT

from standfast.devtools.emulated.hardware import Watchdog
from standfast.devtools.emulated.storage_lab import DISK, Machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

SETTINGS = "/etc/default/standfast"
CONF = """<cluster name="shop" config_version="1">
  <totem token="10000"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="d"{port}/></method></fence></clusternode>
  </clusternodes>
  <fencedevices><fencedevice name="d" {device}/></fencedevices>
</cluster>"""
THREE_NODES = """<cluster name="shop" config_version="1">
  <totem token="20000"/><fence_daemon post_join_delay="600"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
  </clusternodes>
  <!-- Emulated machines stall for seconds. The command keeps the timeout of this unused device. -->
  <fencedevices><fencedevice name="watchdog" agent="fence_watchdog" watchdog_timeout="20"/></fencedevices>
  <rm>
    <failoverdomains><failoverdomain name="pair" restricted="1" ordered="1" nofailback="1">
      <failoverdomainnode name="vapp1" priority="1"/><failoverdomainnode name="vapp2" priority="2"/>
    </failoverdomain></failoverdomains>
    <service name="web" domain="pair" autostart="0"><script name="app" file="/etc/app"/></service>
  </rm>
</cluster>"""
ALL_ONLINE = '[ "$(clustat | grep -c rgmanager)" = 3 ]'
WATCHDOG_STATE = "/sys/class/watchdog/watchdog0/state"
RESET = re.compile("softdog: Initiating system reboot|sysrq: Resetting")
UUID = "0b5e7a52-6f3c-4d0e-9a41-2c8d1e7f5b90"
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
IS_QUORATE = "systemctl -q is-active standfastd; clustat -Q"
FIND_WATCHER = "grep -la 'fencing[.]watcher' /proc/[0-9]*/cmdline | cut -d/ -f3 | grep ."
FIND_DAEMON = "systemctl show --value --property=MainPID standfastd"


def diagnose(node: Machine, subject: str) -> str:
    """Return doctor's warnings and errors about a subject."""
    findings = json.loads(node.run("standfast doctor --json").stdout)
    return "\n".join(
        f"{one['what']}; {one['cure']}" for one in findings if one["subject"] == subject and one["cure"]
    )


def reset_and_await_quorum(node: Machine, script: str) -> None:
    """Run a script that must cause a reset, and wait until the node is back."""
    boot_id = node.shell(f"sync -f /; {BOOT_ID}")
    node.shell(f"systemd-run --on-active=2 --timer-property=AccuracySec=1ms {script}")
    node.wait_until(f'[ "$({BOOT_ID})" != {boot_id} ]; {IS_QUORATE}')


def hang_until_reset(node: Machine) -> None:
    """Suspend the daemon and its watcher, so that only the watchdog can reset the machine."""
    node.wait_until(FIND_WATCHER)
    reset_and_await_quorum(node, f"kill -STOP $({FIND_DAEMON}) $({FIND_WATCHER})")


def test_one_command_enables_fencing_with_softdog() -> None:
    enable = "standfast fence watchdog enable --yes"
    with boot_storage_lab(3, (), Watchdog.NONE) as lab:
        one, two, three = lab.machines

        def count_resets() -> list[int]:
            return [len(RESET.findall(lab.read_console_output(node.name))) for node in lab.machines]

        lab.shell_on_all(
            "cat >/etc/app; chmod 755 /etc/app",
            data=SCRIPT.encode(),
        )
        lab.start_cluster(THREE_NODES)
        three.wait_until(ALL_ONLINE)
        started = one.shell("clusvcadm -e web -m vapp1 >&2; stat -c %y /run/app")

        two.shell("modprobe softdog soft_noboot=1")
        refusal = three.run(enable)
        assert (refusal.returncode, "soft_noboot" in refusal.stderr) == (1, True), refusal
        two.shell("modprobe -r softdog")
        assert "vapp2 (softdog)" in three.shell(enable)
        assert lab.shell_on_all(f"sync -f /; cat {WATCHDOG_STATE}") == ["active"] * 3
        assert one.shell("stat -c %y /run/app") == started

        # A node that rejoined after its reset would end the wait for its watchdog.
        for node in (one, two):
            node.shell(f"systemctl --no-reload disable standfastd; sync -f /; {ALL_ONLINE}")

        # A hang, and the start that follows it.
        one.shell(f"kill -STOP $({FIND_DAEMON}) $({FIND_WATCHER}) $(pgrep -x corosync)")
        two.wait_until("test -e /run/app")
        assert count_resets() == [1, 0, 0]
        one.wait_until("systemctl start standfastd")
        one.wait_until(f"grep -x active {WATCHDOG_STATE}; {ALL_ONLINE}")

        # An ordinary reboot.
        boot_id = three.shell(
            f"{BOOT_ID}; systemd-run -q --on-active=2 --timer-property=AccuracySec=1ms systemctl reboot"
        )
        three.wait_until(f'[ "$({BOOT_ID})" != {boot_id} ]; grep -x active {WATCHDOG_STATE}; {ALL_ONLINE}')

        # A partition, in which the owner cannot stop its service.
        two.shell("touch /run/stuck")
        lab.disconnect_network(two.name)
        one.wait_until("test -e /run/app")
        assert count_resets() == [1, 1, 0]
        assert "it is restarting" not in one.shell("journalctl -b -u standfastd") + three.shell(
            "journalctl -u standfastd"
        )

        three.shell("standfast fence watchdog disable --yes")
        one.wait_until(f"grep -x inactive {WATCHDOG_STATE}; test -e /run/app")


def test_watchdog_modules_are_loaded_again_after_a_reset() -> None:
    with boot_storage_lab(1, (16,), Watchdog.IPMI) as lab:
        (node,) = lab.machines
        node.shell(f"standfast fence disk init --uuid {UUID} {DISK.format(0)}")
        device = f'agent="fence_disk" devices="{DISK.format(0)}" uuids="{UUID}" watchdog_timeout="20"'
        node.write_file("/etc/cluster/cluster.conf", CONF.format(port="", device=device), 0o600)
        node.write_file("/etc/modprobe.d/as-ubuntu.conf", "blacklist softdog\nblacklist ipmi_watchdog\n")
        node.write_file("/etc/modules-load.d/ineffective.conf", "softdog\n")
        node.write_file(SETTINGS, "STANDFAST_WATCHDOG=/dev/watchdog\n")
        assert node.run("standfast node start --engine corosync").returncode != 0
        node.wait_until(
            "journalctl -u standfastd | grep 'name its driver as STANDFAST_WATCHDOG_MODULE'", timeout_s=60
        )

        node.shell("modprobe softdog; systemctl enable standfastd; standfast node start --engine corosync")
        assert "nothing loads softdog at boot" in diagnose(node, "watchdog")
        node.shell(f"echo STANDFAST_WATCHDOG_MODULE=softdog >>{SETTINGS}")
        hang_until_reset(node)
        assert node.shell("cat /sys/class/watchdog/watchdog0/identity") == "Software Watchdog"
        assert diagnose(node, "watchdog") == ""

        node.shell(f"standfast node stop; sed -i s/softdog/ipmi_watchdog/ {SETTINGS}")
        node.wait_until("modprobe -r softdog")
        node.write_file("/etc/modules-load.d/bmc.conf", "ipmi_si\n")  # elsewhere udev loads the BMC's driver
        node.shell("modprobe ipmi_si; modprobe ipmi_watchdog action=none")
        node.run("standfast node start --engine corosync")
        node.wait_until("journalctl -b -u standfastd | grep 'cannot be used for fencing.*action=reset'")
        node.wait_until("! systemctl -q is-active standfastd && modprobe -r ipmi_watchdog")
        node.shell("standfast node start --engine corosync")
        hang_until_reset(node)
        assert (
            node.shell("ls /sys/class/watchdog; cat /sys/module/ipmi_watchdog/parameters/action") == "reset"
        )
        assert diagnose(node, "watchdog") == ""
        assert "sysrq: Resetting" not in lab.read_console_output(node.name)


def test_sbd_daemon_starts_without_pacemaker_only_with_both_settings() -> None:
    """The machine is in the state that a takeover leaves: sbd is enabled with its package's file, and Pacemaker is gone."""
    disk = DISK.format(0)
    with boot_storage_lab(1, (16,)) as lab:
        (node,) = lab.machines
        conf = CONF.format(port=' port="vapp1"', device=f'agent="fence_sbd" devices="{disk}"')
        node.write_file("/etc/cluster/cluster.conf", conf, 0o600)
        node.shell(f"sbd -d {disk} -1 30 -4 60 create; systemctl enable sbd standfastd")
        node.shell(f"printf '%s\\n' SBD_DEVICE={disk} SBD_PACEMAKER=no >>/etc/default/sbd")
        assert node.run("standfast node start --engine corosync").returncode != 0
        node.shell("journalctl -u sbd | grep 'Set SBD_PACEMAKER=yes'")
        assert "set SBD_SYNC_RESOURCE_STARTUP=no in" in diagnose(node, "sbd")

        node.shell("echo SBD_SYNC_RESOURCE_STARTUP=no >>/etc/default/sbd")
        # corosync has survived sbd's failure, so systemd does not start sbd again.
        node.wait_until("systemctl -q is-active corosync")
        refusal = node.run("standfast node start --engine corosync")
        assert refusal.returncode != 0
        assert "sbd daemon is not running" in refusal.stdout + refusal.stderr
        node.shell("standfast node stop")
        node.shell("standfast node start --engine corosync --maintenance --no-wait")
        node.wait_until(f"systemctl -q is-active sbd; {IS_QUORATE}")
        node.shell("standfast cluster maintenance off --yes --wait")
        assert diagnose(node, "sbd") == ""

        reset_and_await_quorum(node, f"sbd -d {disk} message vapp1 reset")
        node.shell("systemctl is-active sbd")
        node.shell("standfast node stop")
        node.wait_until("grep -x inactive /sys/class/watchdog/watchdog0/state")
