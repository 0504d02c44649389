"""A node without a lease resets, with softdog and with a q35 chipset whose watchdog never resets its machine."""

import json
from collections.abc import Iterator

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.test_watchdog_fencing import SCRIPT, read_boot_id

from standfast.devtools.emulated.hardware import Watchdog
from standfast.devtools.emulated.storage_lab import Machine, StorageLab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

# vapp3 is never reset, and runs the commands. Emulated machines stall for seconds, and the command that enables the
# unused device keeps its timeouts.
WATCHDOGS = (Watchdog.INEFFECTIVE_CHIPSET, Watchdog.NONE, Watchdog.I6300ESB)
CONF = """<cluster name="shop" config_version="1">
  <totem token="10000"/><fence_daemon post_join_delay="600"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
  </clusternodes>
  <fencedevices><fencedevice name="watchdog" agent="fence_watchdog" watchdog_timeout="15" lease_margin="10"/></fencedevices>
  <rm><service name="web" autostart="0"><script name="app" file="/etc/app"/></service></rm>
</cluster>"""
ALL_ONLINE = '[ "$(clustat | grep -c rgmanager)" = 3 ]'
SERVES = "test -e /run/app"
WATCHER_RESET, SOFTDOG_RESET = "sysrq: Resetting", "softdog: Initiating system reboot"
EACH_WATCHDOG = pytest.mark.parametrize("index", [0, 1], ids=["q35", "softdog"])


@pytest.fixture(scope="module")
def booted() -> Iterator[StorageLab]:
    with boot_storage_lab(3, (), WATCHDOGS) as lab:
        lab.shell_on_all("cat >/etc/app; chmod 755 /etc/app", data=SCRIPT.encode())
        lab.start_cluster(CONF)
        operator = lab.machines[2]
        operator.wait_until(ALL_ONLINE)
        output = operator.shell("standfast fence watchdog enable --yes 2>&1")
        assert "vapp1 (iTCO_wdt), vapp2 (softdog)" in output
        assert "unproven" in output
        lab.shell_on_all("sync -f /")
        yield lab


@pytest.fixture
def lab(booted: StorageLab) -> StorageLab:
    """The cluster with all nodes online and its service stopped."""
    operator = booted.machines[2]
    operator.wait_until(ALL_ONLINE)
    operator.shell("clusvcadm -d web")
    return booted


def count_resets(lab: StorageLab, node: Machine) -> int:
    return sum(f"{node.name} was reset" in event for event in lab.list_power_events())


def read_proofs(operator: Machine, node: Machine) -> set[str]:
    report = json.loads(operator.run("standfast fence check --json").stdout)
    return {row["path"]["proof"] for row in report["paths"] if row["victim"] == node.name}


def test_isolated_owner_with_an_ineffective_watchdog_resets_before_the_failover(lab: StorageLab) -> None:
    owner, other, operator = lab.machines
    operator.shell(f"clusvcadm -e web -m {owner.name}")
    owner.shell("touch /run/stuck")
    resets = count_resets(lab, owner)
    lab.disconnect_network(owner.name)
    operator.wait_until(f"clustat | grep -E 'service:web +({other.name}|{operator.name}) +started'")
    assert count_resets(lab, owner) == resets + 1
    assert WATCHER_RESET in lab.read_console_output(owner.name)


@EACH_WATCHDOG
def test_node_that_is_cut_off_in_maintenance_mode_keeps_running_and_is_awaited(
    lab: StorageLab, index: int
) -> None:
    node, operator = lab.machines[index], lab.machines[2]
    operator.shell("clusvcadm -e web -m vapp3; standfast cluster maintenance on --yes; /etc/app stop")
    node.shell("/etc/app start")
    resets = count_resets(lab, node)
    lab.disconnect_network(node.name)
    operator.wait_until(f"clustat | grep '{node.name} .*Offline'")

    # Its watchdog is disarmed, so the cluster does not count a wait as a fencing.
    refusal = operator.run(f"standfast fence node {node.name} --yes")
    assert (refusal.returncode, "standfast fence confirm" in refusal.stdout + refusal.stderr) == (1, True), (
        refusal
    )
    assert operator.run("standfast cluster maintenance off --yes --force").returncode == 1
    node.shell(SERVES)
    assert count_resets(lab, node) == resets

    lab.reconnect_network(node.name)
    operator.wait_until(ALL_ONLINE)
    operator.wait_until("standfast cluster maintenance off --yes --force --wait")


def test_drill_does_not_prove_a_watchdog_that_the_watcher_had_to_replace(lab: StorageLab) -> None:
    node, _, operator = lab.machines
    boot_id = read_boot_id(node)
    drill = operator.run(f"standfast fence drill {node.name} --yes")
    assert (drill.returncode, "ICH9-LPC.noreboot=false" in drill.stderr) == (1, True), drill
    node.wait_until(f'[ "$(cat /proc/sys/kernel/random/boot_id)" != {boot_id} ]; {ALL_ONLINE}')
    assert read_proofs(operator, node) == {"failed"}


def test_drill_proves_softdog(lab: StorageLab) -> None:
    _, node, operator = lab.machines
    assert read_proofs(operator, node) == {"unproven"}
    resets = lab.read_console_output(node.name).count(SOFTDOG_RESET)
    operator.shell(f"standfast fence drill {node.name} --yes")
    assert lab.read_console_output(node.name).count(SOFTDOG_RESET) == resets + 1
    operator.wait_until(ALL_ONLINE)
    assert read_proofs(operator, node) == {"proven"}
