"""Two nodes with a quorum disk, fence_disk and watchdog devices go through 20 faults in a seeded order.

The verdicts come from outside: the ownership observer, an HTTP client and the power log. The cluster's own status
only determines when the next step begins. STANDFAST_SEED selects another order.
"""

import json
import os
import random
import time
from collections.abc import Callable
from typing import NamedTuple

import pytest
from tests.machines.conftest import boot_storage_lab
from tests.machines.ownership_observer import SCRIPT, SERVICE, OwnershipObserver, observe_ownership

from standfast.devtools.demos.demo_output import wait_until
from standfast.devtools.emulated.boot_site import ADDRESS, request_service_owner
from standfast.devtools.emulated.disk_server import DiskState
from standfast.devtools.emulated.storage_lab import DISK, Machine, StorageLab
from standfast.errors import StandfastError

pytestmark = [pytest.mark.lab, pytest.mark.timeout(7200)]

SEED = int(os.environ.get("STANDFAST_SEED", "1"))
RECOVERY_S = 300
WATCHDOG_S = 10
DISK_OUTAGE_S = 35  # longer than the quorum disk's lease plus two watchdog timeouts
QUORUM_DISK, FENCE_DISK = 0, 1
UUID = "6f1c2a52-7d0e-4b8a-9c35-0e5d7a41b9c3"
CONF = f"""<cluster name="VMCluster" config_version="1">
  <totem token="6000"/>
  <fence_daemon post_join_delay="60"/>
  <quorumd enabled="1" label="quorum"><heuristic program="ping -c1 -w1 core" interval="2" tko="3"/></quorumd>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"><fence><method name="1"><device name="disk"/></method></fence></clusternode>
    <clusternode name="vapp2" nodeid="2"><fence><method name="1"><device name="disk"/></method></fence></clusternode>
  </clusternodes>
  <fencedevices>
    <fencedevice name="disk" agent="fence_disk" devices="{DISK.format(FENCE_DISK)}" uuids="{UUID}"
                 watchdog_timeout="{WATCHDOG_S}"/>
  </fencedevices>
  <rm>{SERVICE}</rm>
</cluster>
"""
FAILURES: dict[str, Callable[[StorageLab, Machine], None]] = {
    "power loss": lambda lab, machine: lab.switch_off(machine.name),
    "freeze": lambda _, machine: machine.set_services_frozen(frozen=True),
    "unplugged cable": lambda lab, machine: lab.disconnect_network(machine.name),
    "partition": lambda lab, _: lab.set_partition("vapp1", "vapp2"),
}


class Fault(NamedTuple):
    """A node failure, a disk outage or both. After each of them, one node is still able to serve."""

    target: str  # owner, standby or both; in a partition, the node that must lose
    failure: str = ""
    state: DiskState = DiskState.HEALTHY
    disks: tuple[int, ...] = ()  # all by default

    def __str__(self) -> str:
        disks = {(): "disks", (QUORUM_DISK,): "quorum disk", (FENCE_DISK,): "fence disk"}[self.disks]
        outage = "" if self.state is DiskState.HEALTHY else f"{self.state} {disks}"
        return f"{self.target}: {' and '.join(filter(None, (outage, self.failure)))}"


OUTAGES = (DiskState.HUNG, DiskState.FAILING)
FAULTS = (
    *(
        Fault(target, failure)
        for target in ("owner", "standby")
        for failure in ("power loss", "freeze", "unplugged cable")
    ),
    *(Fault(target, state=state) for target in ("owner", "standby", "both") for state in OUTAGES),
    *(Fault("owner", "partition", state) for state in OUTAGES),
    Fault("standby", "partition"),
    Fault("standby", "unplugged cable", DiskState.FAILING),
    Fault("owner", "freeze", DiskState.HUNG),
    Fault("owner", state=DiskState.HUNG, disks=(QUORUM_DISK,)),
    Fault("owner", state=DiskState.FAILING, disks=(FENCE_DISK,)),
    Fault("both", state=DiskState.HUNG, disks=(FENCE_DISK,)),
)


class Campaign:
    """Applies faults to a running cluster, one at a time."""

    def __init__(self, lab: StorageLab, observer: OwnershipObserver) -> None:
        self.lab = lab
        self.observer = observer

    def run_fault(self, fault: Fault) -> str:
        """Apply a fault, verify the outcome while it lasts, and repair it. Return a summary."""
        standby, owner = sorted(self.lab.machines, key=lambda one: one.name in self.observer.history[-1])
        targets = {"owner": [owner], "standby": [standby], "both": [owner, standby]}[fault.target]
        victim = targets[0] if fault.failure else None
        server = standby if victim is owner else owner
        changes, events = len(self.observer.history), len(self.lab.list_power_events())
        began, summary = time.monotonic(), f"{server.name} kept serving"
        for machine in targets:
            machine.set_disk_state(fault.state, *fault.disks)
        if victim is None:
            self.wait("the outage ends", lambda: time.monotonic() > began + DISK_OUTAGE_S, server)
        else:
            FAILURES[fault.failure](self.lab, victim)
            if victim is owner:
                self.wait_for_service(server)
                summary = f"{server.name} took over after {time.monotonic() - began:.0f} s"
            # Linux cannot load modules while it probes a hung disk, so such a boot stalls until the repair.
            self.wait_for_fencing(victim, server, events, can_boot=fault.state is not DiskState.HUNG)
        self.repair()
        self.wait_until_healthy(server)
        assert self.observer.history[changes:] == ([set(), {server.name}] if victim is owner else [])
        resets = self.list_resets(events)
        assert all(victim and victim.name in event for event in resets), resets
        return "; ".join((summary, *resets))

    def wait(self, what: str, condition: Callable[[], object], server: Machine | None = None) -> None:
        """Wait for a condition. Meanwhile there must never be two owners, and `server` must keep responding."""

        def check() -> object:
            self.observer.check_single_owner()
            if server is not None:
                responses = (request_service_owner(self.lab.core) for _ in range(3))
                assert server.name in responses, f"{server.name} stopped serving while waiting until {what}"
            return condition()

        wait_until(what, check, timeout_s=RECOVERY_S, pause_s=2)

    def wait_for_service(self, *servers: Machine) -> None:
        names = [server.name for server in servers]
        self.wait(f"one of {names} serves", lambda: request_service_owner(self.lab.core) in names)

    def wait_for_fencing(self, victim: Machine, server: Machine, events: int, *, can_boot: bool) -> None:
        """Wait until the victim is fenced. If it has lost its disks and runs nothing, that needs no reset."""

        def is_fenced() -> bool:
            was_reset = bool(self.list_resets(events))
            if was_reset and can_boot and not query(victim, "ls /run/standfast/control.sock"):
                return False  # it must not disturb the server when it boots into the same fault
            node = read_nodes(server).get(victim.name)
            return node is not None and not node["victim"] and (was_reset or not node["manager"])

        self.wait(f"{victim.name} is fenced", is_fenced, server)

    def list_resets(self, skipped_events: int) -> list[str]:
        return [event for event in self.lab.list_power_events()[skipped_events:] if "reset" in event]

    def repair(self) -> None:
        """Undo all faults except a freeze, which the watchdog must end."""
        self.lab.set_partition()
        for machine in self.lab.machines:
            if self.lab.is_on(machine.name):
                self.lab.reconnect_network(machine.name)
            else:
                self.lab.switch_on(machine.name)
            machine.set_disk_state(DiskState.HEALTHY)

    def wait_until_healthy(self, server: Machine | None) -> None:
        for machine in self.lab.machines:
            self.wait(f"{machine.name} is healthy", lambda one=machine: is_healthy(one), server)


def query(machine: Machine, command: str) -> str:
    """Return a command's output, or "" if it fails or the machine is down."""
    try:
        return machine.shell(command, timeout_s=60)
    except StandfastError:
        return ""


def read_nodes(machine: Machine) -> dict[str, dict[str, object]]:
    status = json.loads(query(machine, "test -S /run/standfast/control.sock; clustat --json") or "{}")
    return {node["name"]: node for node in status["nodes"]} if status.get("synced") else {}


def is_healthy(machine: Machine) -> bool:
    if not query(machine, "corosync-quorumtool | grep 'Total votes: *3'"):
        return False
    return sum(bool(node["manager"] and not node["victim"]) for node in read_nodes(machine).values()) == 2


def test_service_has_one_owner_and_recovers_from_20_mixed_faults(capsys: pytest.CaptureFixture[str]) -> None:
    def report(text: str) -> None:
        with capsys.disabled():
            print(time.strftime("%H:%M:%S"), text, flush=True)

    with boot_storage_lab(2, (16, 16)) as lab, observe_ownership(lab) as observer:
        lab.shell_on_all("echo STANDFAST_WATCHDOG=/dev/watchdog >/etc/default/standfast")
        lab.machines[0].shell(f"""echo y | mkqdisk -c {DISK.format(QUORUM_DISK)} -l quorum
            standfast fence disk init --uuid {UUID} {DISK.format(FENCE_DISK)}""")
        lab.start_cluster(CONF)
        campaign = Campaign(lab, observer)
        campaign.wait_until_healthy(None)
        campaign.wait_for_service(*lab.machines)
        for number, fault in enumerate(random.Random(SEED).sample(FAULTS, 20), 1):
            report(f"seed {SEED}, fault {number}/20, {fault}")
            lab.shell_on_all(f"logger 'fault {number}, {fault}'; journalctl --sync")
            report(f"  {campaign.run_fault(fault)}")


def test_observer_detects_a_second_owner_beside_a_frozen_and_disconnected_one() -> None:
    with boot_storage_lab(2, ()) as lab, observe_ownership(lab) as observer:
        first, second = lab.machines
        first.shell(f"{SCRIPT} start; ip address add {ADDRESS}/24 dev eth0; {SCRIPT} status")
        Campaign(lab, observer).wait_for_service(first)
        first.shell(f"{SCRIPT} stop; ! {SCRIPT} status")  # the address alone makes it an owner
        first.set_services_frozen(frozen=True)
        lab.disconnect_network(first.name)
        second.shell(f"{SCRIPT} start")
        with pytest.raises(AssertionError, match="two owners"):
            Campaign(lab, observer).wait("the observer fails", lambda: False)
        lab.switch_off(first.name)
        wait_until(
            "one owner is left", lambda: observer.history[-1] == {second.name}, timeout_s=60, pause_s=0.1
        )
