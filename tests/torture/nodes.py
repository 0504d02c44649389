"""One interface to the two kinds of test machines: those of the lab, and those that systemd boots."""

import copy
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess
from xml.etree import ElementTree

from msgspec.structs import replace
from tests.console.browser import Browser, signed_in
from tests.corosync.booted import BootedMachine, some_machines
from tests.corosync.power_strip import power_strip
from tests.corosync.storm_lab import ask_power_switch
from tests.fencing.ordinary_site import OrdinarySite, equip_site
from tests.fencing.rack import PowerChange, PowerEvent, build_device_command
from tests.support.daemon_calls import status_at
from tests.torture.causes import Causes
from tests.torture.site.judge import SEEN_ON
from tests.torture.workload import OCF_PROVIDERS, PROGRAMS, Variant, Workload

from standfast.conf.fencing.self_fencing import SelfFencingPlan, find_plan
from standfast.conf.load import load
from standfast.devtools.simulation.config.structural_edits import Services
from standfast.lab.client_protocol import DiskState
from standfast.lab.cluster import Lab, LabOptions, wait_until_ready
from standfast.lab.console import start_console
from standfast.lab.layout import COROSYNC_DAEMON
from standfast.wire.control.protocol import Status

COMMAND_TIMEOUT_S = 120.0
AGENT_PAUSE_S = 3  # between a fencing's status query and its off command, on a busy machine
CONTROL_SOCKET = "/run/standfast/control.sock"


class Nodes(ABC):
    """The machines of one cluster. Fencing can switch any of them off at any moment."""

    power: Path
    causes: Causes  # each fault is recorded there
    console: Browser | None = None  # signed in to a console that is paired with every node

    @abstractmethod
    def run_command(self, node: str, *words: str) -> CompletedProcess[str]:
        """Raises OSError, StandfastError or TimeoutExpired if the command has no exit status."""

    @abstractmethod
    def _cut_link(self, one: str, other: str) -> None: ...

    @abstractmethod
    def _restore_links(self) -> None: ...

    @abstractmethod
    def read_log(self, node: str) -> str: ...

    @abstractmethod
    def _locate_socket(self, node: str) -> Path: ...

    @abstractmethod
    def _locate_boot_id(self, node: str) -> Path: ...

    def set_disk_state(self, node: str, state: DiskState, disk: int | None) -> None:
        raise NotImplementedError("only the lab has shared disks")

    def collect_resets(self) -> list[str]:
        """Return the nodes that a watchdog has reset since the last call. Only the lab has watchdogs."""
        return []

    def list_pending_cuts(self) -> list[str]:
        """Return the nodes that will lose power, because of a command that their device has accepted."""
        return []

    def cut_link(self, one: str, other: str) -> None:
        """Drop all traffic between two nodes, also after they have rebooted."""
        self.causes.links.add(frozenset((one, other)))
        self._cut_link(one, other)

    def restore_links(self) -> None:
        self.causes.links.clear()
        self._restore_links()

    def switch_power(self, node: str, action: str) -> bool:
        """Perform on, off, reboot or status, and return whether the node is on."""
        if action != "status":
            self.causes.faulty.add(node)
            self.causes.unpowered.add(node)
        return self._ask_power_switch(node, action) == "ok on"

    def _ask_power_switch(self, node: str, action: str) -> str:
        return ask_power_switch(self.power, action, node)

    def read_boot_id(self, node: str) -> str:
        """Return "" for a node that is off."""
        with suppress(OSError):
            if ask_power_switch(self.power, "status", node) == "ok on":
                return self._locate_boot_id(node).read_text()
        return ""

    def read_status(self, node: str) -> Status | None:
        with suppress(OSError):
            return status_at(self._locate_socket(node))
        return None

    def find_daemon(self, node: str) -> int | None:
        """Return the host's PID of the process that listens on the node's control socket."""
        with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(COMMAND_TIMEOUT_S)
            connection.connect(str(self._locate_socket(node)))
            return struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
        return None

    def kill_daemon(self, node: str, number: int = signal.SIGKILL) -> None:
        self.causes.faulty.add(node)
        if pid := self.find_daemon(node):
            with suppress(ProcessLookupError):
                os.kill(pid, number)


class LabNodes(Nodes):
    def __init__(self, lab: Lab, names: tuple[str, ...]) -> None:
        self.causes = Causes(names)
        self.lab = lab
        self.power = lab.place.power_socket
        self._log_offsets = dict.fromkeys(names, 0)

    def run_command(self, node: str, *words: str) -> CompletedProcess[str]:
        return self.lab.node(node).run(words, timeout_s=COMMAND_TIMEOUT_S)

    def _cut_link(self, one: str, other: str) -> None:
        self.lab.cut(one, other)

    def _restore_links(self) -> None:
        self.lab.heal()

    def set_disk_state(self, node: str, state: DiskState, disk: int | None) -> None:
        self.lab.set_disk_state(node, state, disk)

    def collect_resets(self) -> list[str]:
        nodes = []
        for node, offset in self._log_offsets.items():
            with self.lab.place.log(node).open("rb") as log:
                log.seek(offset)
                lines = log.read().rpartition(b"\n")[0]
            self._log_offsets[node] += len(lines)
            nodes += [node for _ in re.finditer(rb"lab: \S+ is reset: ", lines)]
        return nodes

    def add_fence_device(self, workload: Workload, *command: str) -> None:
        """Run the command with which an operator adds a fence device, and keep its result for later versions."""
        node = workload.variant.nodes[0]
        obstacle = wait_until_ready(self.lab, COMMAND_TIMEOUT_S)
        assert not obstacle, obstacle
        result = self.run_command(node, *command)
        assert result.returncode == 0, result
        cluster = ElementTree.parse(self._locate_configuration(node))
        (workload.added_device,) = (device.attrib for device in cluster.iter("fencedevice"))
        workload.added_methods = {
            member.get("name"): ElementTree.tostring(member.find("fence"), encoding="unicode")
            for member in cluster.iter("clusternode")
        }

    def read_lease_plan(self, node: str) -> SelfFencingPlan:
        """Return the timeouts of watchdog fencing that follow from the node's cluster.conf."""
        cluster = load("cluster.conf", self._locate_configuration(node).read_bytes()).cluster
        plan = find_plan(cluster, cluster.nodes[0].nodeid)
        assert plan is not None
        return plan

    def initialize_disks(self, variant: Variant) -> None:
        commands = [
            f"standfast fence disk init --uuid {uuid} {path}" for path, uuid in variant.fence_uuids.items()
        ]
        if variant.quorum_disk:
            commands.append(f"echo y | mkqdisk -c /dev/shared{variant.disks[-1]} -l torture")
        for command in commands:
            result = self.run_command(variant.nodes[0], "sh", "-c", command)
            assert result.returncode == 0, result

    def read_log(self, node: str) -> str:
        files = (
            self.lab.place.log(node),
            self.lab.place.get_machine_root(node) / "var/log/cluster/standfastd.log",
        )
        return "".join(file.read_text(errors="replace") for file in files if file.exists())

    def _locate_configuration(self, node: str) -> Path:
        return self.lab.place.get_machine_root(node) / "etc/cluster/cluster.conf"

    def _locate_socket(self, node: str) -> Path:
        return self.lab.place.control_socket(node)

    def _locate_boot_id(self, node: str) -> Path:
        return self.lab.place.get_machine_root(node) / "boot_id"


class SiteNodes(LabNodes):
    """Lab machines on an ordinary site. Their BMCs write to the journal, and share the fault "fencing.outage"."""

    def __init__(self, site: OrdinarySite, workload: Workload) -> None:
        super().__init__(site.lab, site.names)
        self.site = site
        self._workload = workload
        site.rack.listener = self._record_power_event
        site.rack.is_failing = partial(workload.has_fault, "fencing", "outage")

    def list_pending_cuts(self) -> list[str]:
        return self.site.rack.list_pending_cuts()

    def lose_packets(self, node: str, percent: int) -> None:
        """Let a node's cable lose packets until the links are restored. That excuses what its isolation would."""
        self.causes.links |= {frozenset((node, peer)) for peer in self.site.names if peer != node}
        self.causes.note_partition()
        self.site.set_loss(node, percent)

    def _restore_links(self) -> None:
        self.site.repair_cables()

    def _ask_power_switch(self, node: str, action: str) -> str:
        if action == "off":
            was_seen = time.monotonic() < self.site.rack.reported_on_s[node] + AGENT_PAUSE_S
            self._workload.record_event("switched-off", node, SEEN_ON * was_seen)
        return self.site.rack.switch_by_hand(action, node)

    def _record_power_event(self, event: PowerEvent) -> None:
        if event.change is PowerChange.ACCEPTED_OFF:
            (peer,) = set(self.site.names) - {event.node}
            self._workload.record_event("fence", event.node, peer)
        else:
            self._workload.record_event(event.change, event.node)


class SystemdNodes(Nodes):
    def __init__(self, machines: list[BootedMachine], power: Path) -> None:
        self._machines = {machine.name: machine for machine in machines}
        self._switch = machines[0].switch
        self.power = power
        self.causes = Causes(self._machines)
        self._run_nft(
            "add table bridge cuts; add chain bridge cuts links { type filter hook forward priority 0; }"
        )

    def run_command(self, node: str, *words: str) -> CompletedProcess[str]:
        return self._pin_boot(node).run(*words, timeout_s=COMMAND_TIMEOUT_S)

    def _cut_link(self, one: str, other: str) -> None:
        for source, target in ((one, other), (other, one)):
            self._run_nft(f'add rule bridge cuts links iifname "{source}-*" oifname "{target}-*" drop')

    def _restore_links(self) -> None:
        self._run_nft("flush chain bridge cuts links")

    def read_log(self, node: str) -> str:
        return self._machines[node].read_stored_journal("standfastd", "corosync")

    def _locate_socket(self, node: str) -> Path:
        return self._pin_boot(node).seen(CONTROL_SOCKET)

    def _locate_boot_id(self, node: str) -> Path:
        return self._pin_boot(node).seen("/run/boot_id")

    def _pin_boot(self, node: str) -> BootedMachine:
        """Return the machine in its current boot. Early in a boot it still has the host's root directory."""
        machine = copy.copy(self._machines[node])
        if not machine.is_on or not machine.seen("/run/boot_id").exists():
            raise ConnectionError(f"{node} is off")
        return machine

    def _run_nft(self, commands: str) -> None:
        subprocess.run(("nsenter", "--target", str(self._switch), "--net", "nft", commands), check=True)


@contextmanager
def boot_nodes(
    workload: Workload, services: Services, log: Callable[[str], None], *, console: bool
) -> Iterator[Nodes]:
    """Boot a cluster with these services, and remove it when the block ends.

    Only the lab can have a console.
    """
    if not workload.variant.systemd:
        directory = workload.directory.with_name("lab")
        config = workload.write_configuration(
            workload.variant.first_version, services, directory / "power.sock"
        )
        disks = len(workload.variant.disks) + len(workload.variant.own_disks)
        options = LabOptions(directory=directory, config=config, corosync=True, disks=disks, agents=console)
        options = replace(options, watchdogs=workload.variant.watchdogs, router=workload.variant.site)
        daemon = (sys.executable, *COROSYNC_DAEMON)
        if workload.variant.hosts:
            daemon = (sys.executable, "-P", f"{workload.directory}/impairable-daemon", *COROSYNC_DAEMON[2:])
            options = replace(options, daemon=daemon)
        if workload.variant.hangs:
            daemon = (f"{workload.directory}/mount-database", *daemon)
            options = replace(options, daemon=daemon)
        with Lab.up(options) as lab, equip_site(lab, has_bmcs=workload.variant.has_bmcs) as site:
            nodes = SiteNodes(site, workload) if workload.variant.site else LabNodes(lab, site.names)
            nodes.initialize_disks(workload.variant)
            if workload.variant.watchdogs:
                nodes.add_fence_device(workload, "standfast", "fence", "watchdog", "enable", "--yes")
            elif workload.variant.has_bmcs:
                nodes.add_fence_device(workload, *build_device_command(site.names))
            if console:
                nodes.console = signed_in(directory / "console", [start_console(lab)])
            yield nodes
        return
    with some_machines(len(workload.variant.nodes)) as machines, power_strip(machines, log) as power:
        nodes = SystemdNodes(machines, power)
        for machine in machines:
            machine.shared = (workload.directory,)
            machine.install(conf=workload.write_configuration(1, services, power).read_text())
            if workload.variant.clones:
                agent = "torture/Recorder"
                machine.put(str(OCF_PROVIDERS / agent), (PROGRAMS / "ocf" / agent).read_text(), 0o755)
            nodes.switch_power(machine.name, "on")
        yield nodes
