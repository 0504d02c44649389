"""A scorecard cluster whose hardware can fail: its cables, data disks, watchdogs and power.

A machine that is fenced or reset stays down until the repair, as a server that boots slowly would.
"""

import asyncio
import os
import re
import signal
import stat
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from enum import IntEnum
from functools import partial
from pathlib import Path
from typing import NamedTuple, Protocol, override

from tests.corosync.booted import WAIT_S_MAX, BootedMachine, _switch
from tests.fencing.ordinary_site import drop_frames
from tests.fencing.rack import Rack, get_bmc_address, run_bmcs
from tests.fencing.sites import NetworkSite
from tests.scorecard.failure_setups import REMOTE_SERVER, Setup, Storage
from tests.scorecard.lab import Lab, Manager, open_lab
from tests.scorecard.outside import Client, serve_page
from tests.scorecard.workloads import Workload
from tests.support.waiting import eventually

from standfast.lab.shared_disk import SharedDisk
from standfast.lab.watchdog import SimulatedWatchdog
from standfast.linux.watchdog import SIMULATED_VARIABLE

_WATCHDOG = "/run/watchdog.sock"
_WAIT_FOR_HARDWARE = """[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'until [ -e /run/hardware ]; do sleep 0.1; done'
"""
_PROVIDER = f"""
ip link set lo up
ip address add {REMOTE_SERVER}/32 dev lo
ip address add 192.0.2.254/24 dev net0
ip route add 10.1.4.0/24 via 192.0.2.1
"""


class Link(IntEnum):
    """A machine's networks, by the number of their interface."""

    CLUSTER = 0
    SERVICE = 1
    UPLINK = 2


class Advice(NamedTuple):
    """A problem in the status, and the command that the status gives for it, if any."""

    text: str
    command: str
    node: str = ""  # on which the command must run; "" for any


class FailureManager(Manager, Protocol):
    """A cluster manager in the failure table."""

    daemon: str  # its systemd unit

    def read_advice(self, node: BootedMachine) -> list[Advice]:
        """Return the problems that the status on this node shows, worst first."""


class FailureLab(Lab):
    """A lab with one setup. `owner` is the node that serves before a failure."""

    def __init__(
        self,
        setup: Setup,
        manager: Manager,
        nodes: list[BootedMachine],
        workloads: Sequence[Workload],
        directory: Path,
    ) -> None:
        super().__init__(manager, nodes, workloads, directory)
        self.setup = setup
        self.links = list(Link) if setup.has_uplink else [Link.CLUSTER, Link.SERVICE]
        self.disks: dict[BootedMachine, SharedDisk] = {}
        self.powered: set[BootedMachine] = set()
        self.booted_s = 0.0  # when a machine last booted
        self.blocked: set[BootedMachine] = set()  # their switch ports do not forward after a boot
        self._switches = dict.fromkeys(Link, nodes[0].switch)
        self._ports: dict[tuple[BootedMachine, Link], str] = {}
        self._restarting: set[str] = set()  # switched on by the fence agent, and not booted yet
        self._locks = {node: threading.RLock() for node in nodes}
        self._freezes = {node: ExitStack() for node in nodes}
        self._watchdogs = {node: ExitStack() for node in nodes}

    @property
    def client(self) -> Client:
        return self.clients[self.setup.workload]

    @override
    def attach_hardware(self, stack: ExitStack) -> None:
        if self.setup.has_uplink:
            provider = self._switches[Link.UPLINK] = stack.enter_context(_switch())
            _run_in_network(provider, _PROVIDER)
            stack.enter_context(serve_page(provider, (REMOTE_SERVER, 80)))
            self.run_on_switch(f"ip route add {REMOTE_SERVER} via {self.setup.virtual_ip}")
        if self.setup.has_bmcs:
            rack = Rack([node.name for node in self.nodes], self.switch_power)
            switch = self._switches[Link.SERVICE]
            places = {
                node.name: NetworkSite(switch, "net1", get_bmc_address(node.name)) for node in self.nodes
            }
            stack.enter_context(run_bmcs(rack, places, self.directory / "bmcs"))
        if self.setup.storage is Storage.SHARED:
            disk = stack.enter_context(SharedDisk(self.directory, [node.name for node in self.nodes]))
            self.disks = dict.fromkeys(self.nodes, disk)
            self.devices = {node: [self.find_device(node)] for node in self.nodes}
        elif self.setup.storage is Storage.LOCAL:
            for node in self.nodes:
                self.disks[node] = stack.enter_context(SharedDisk(self.directory, [node.name]))
                subprocess.run(("mkfs.ext4", "-q", self.find_device(node)), check=True)
        for node in self.nodes:
            stack.enter_context(self._watchdogs[node])
            stack.callback(self.power_off, node)

    def find_device(self, node: BootedMachine) -> str:
        """Return the path of a node's data disk, which is the same on the host."""
        number = self._find_device_number(node)
        return "/dev/" + Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve().name

    def _find_device_number(self, node: BootedMachine) -> int:
        return Path(self.disks[node].devices[node.name]).stat().st_rdev

    @override
    def boot(self, node: BootedMachine) -> None:
        self.power_on(node)
        eventually(lambda: node.unit("basic.target", "ActiveState") == "active", what="the boot")

    def power_on(self, node: BootedMachine) -> None:
        """Begin a boot. Call it in the main thread, because a machine ends with the thread that started it."""
        self._watchdogs[node].close()
        if (node, Link.CLUSTER) not in self._ports:
            self._install_hardware_support(node)
        with self._locks[node]:
            node.power_on()
            self._connect_cables(node)
            self.powered.add(node)
            self._restarting.discard(node.name)
        if node in self.disks:
            os.mknod(node.seen(self.find_device(node)), stat.S_IFBLK | 0o600, self._find_device_number(node))
        if self.setup.storage is Storage.LOCAL:
            directory = self.setup.data_directory
            self.run_script(node, f"mount {self.find_device(node)} {directory}; chown postgres: {directory}")
        if self.setup.has_watchdogs:
            watchdog = run_watchdog(node.seen(_WATCHDOG), partial(self._fence, node))
            self._watchdogs[node].enter_context(watchdog)
        node.seen("/run/hardware").touch()
        self.booted_s = time.monotonic()

    def _install_hardware_support(self, node: BootedMachine) -> None:
        node.put("/etc/systemd/system/hardware.service", _WAIT_FOR_HARDWARE)
        node.put("/etc/systemd/system/sysinit.target.d/hardware.conf", "[Unit]\nWants=hardware.service\n")
        node.put("/etc/resolv.conf", "")
        if self.setup.has_watchdogs:
            node.put("/etc/default/standfast", f"{SIMULATED_VARIABLE}={_WATCHDOG}\n")
        if self.setup.has_uplink:
            node.put("/etc/sysctl.d/gateway.conf", "net.ipv4.ip_forward = 1\n")

    def _connect_cables(self, node: BootedMachine) -> None:
        pid, number = node.init_pid, node.name[-1]
        ports = _run_in_network(node.switch, "ip -brief link")
        boots = max(map(int, re.findall(rf"{node.name}-(\d+)", ports)))
        self._ports[node, Link.CLUSTER] = f"{node.name}-{boots}"
        for link in self.links[1:]:
            port = self._ports[node, link] = f"port{pid}"
            peer = f"name eth{link} address 02:77:00:00:0{link}:0{number} netns {pid}"
            _run_in_network(self._switches[link], f"ip link add {port} up type veth peer {peer}")
            _run_in_network(pid, f"ip link set eth{link} up")
        self.set_forwarding(node, is_on=node not in self.blocked)
        route = f"ip route add default {self.setup.default_route}"
        _run_in_network(pid, f"ip address add 10.1.4.{number}/24 dev eth1; {route}")

    def set_port(self, node: BootedMachine, link: Link, setting: str) -> None:
        """Apply a setting of `ip link set` to a switch port, unless the machine is off."""
        with self._locks[node]:
            if node.is_on:
                _run_in_network(self._switches[link], f"ip link set {self._ports[node, link]} {setting}")

    def set_loss(self, node: BootedMachine, link: Link, percent: int) -> None:
        """Let one cable lose a share of its frames in each direction, until the machine boots again."""
        drop_frames(self._switches[link], {self._ports[node, link]: percent})

    def set_forwarding(self, node: BootedMachine, *, is_on: bool) -> None:
        """Let all switch ports of a machine forward or drop its packets. It keeps its carrier."""
        for link in self.links:
            bridge = "net1" if link is Link.SERVICE else "net0"
            self.set_port(node, link, f"master {bridge}" if is_on else "nomaster")

    @contextmanager
    def hold(self, node: BootedMachine, freeze: AbstractContextManager[None]) -> Iterator[None]:
        """Keep a freeze until the block ends or the machine loses power, which it would otherwise delay."""
        try:
            self._freezes[node].enter_context(freeze)
            yield
        finally:
            with self._locks[node]:
                self._freezes[node].close()

    def power_off(self, node: BootedMachine) -> None:
        """Cut the power. No connection is closed, and what was not yet written to the data disk is lost."""
        with self._locks[node], ExitStack() as stack:
            with suppress(subprocess.CalledProcessError):  # the ports vanish if the machine has just ended
                self.set_forwarding(node, is_on=False)
            if node in self.disks:
                stack.enter_context(self.disks[node].disconnect(node.name))
            self.powered.discard(node)
            if node.is_on:
                with suppress(OSError):  # or they would run between the thaw and the end of the machine
                    node.seen("/sys/fs/cgroup/system.slice/cgroup.kill").write_text("1")
                with suppress(ProcessLookupError):
                    os.kill(node.init_pid, signal.SIGKILL)
                self._freezes[node].close()
                node.await_end()
            if node in self.disks:
                eventually(lambda: _is_unmounted(self.find_device(node)), what="the release of the data disk")

    def _fence(self, node: BootedMachine) -> None:
        if node in self.powered:
            self.fenced.append(node.name)
        self.power_off(node)

    @override
    def switch_power(self, action: str, name: str) -> str:
        if action == "list":
            return super().switch_power(action, name)
        node = self.get_node(name)
        if action in ("off", "reboot"):
            self._fence(node)
            self._restarting.discard(name)
        if action in ("on", "reboot"):
            self._restarting.add(name)
        return "ok on" if node in self.powered or name in self._restarting else "ok off"

    def get_node(self, name: str) -> BootedMachine:
        return next(node for node in self.nodes if node.name == name)

    def list_holders(self) -> list[BootedMachine]:
        """Return the machines that have the virtual IP. No command runs on them, because it could hang."""
        return self._search_kernels(
            "net/fib_trie", rf"-- {re.escape(self.setup.virtual_ip)}\n +/32 host LOCAL"
        )

    def list_mounters(self) -> list[BootedMachine]:
        """Return the machines that have mounted their data disk."""
        return self._search_kernels("mounts", f" {self.setup.data_directory} ext4 ")

    def _search_kernels(self, file: str, pattern: str) -> list[BootedMachine]:
        found = []
        for node in self.nodes:
            with suppress(OSError):  # it has just lost power
                if node in self.powered and re.search(
                    pattern, Path(f"/proc/{node.init_pid}/{file}").read_text()
                ):
                    found.append(node)
        return found


@contextmanager
def open_failure_lab(manager: FailureManager, setup: Setup) -> Iterator[FailureLab]:
    """Yield booted machines with a running client, but without the service."""
    with open_lab(manager, setup.nodes, [setup.workload], partial(FailureLab, setup)) as lab:
        assert isinstance(lab, FailureLab)
        yield lab


@contextmanager
def run_watchdog(path: Path, reset: Callable[[], None]) -> Iterator[None]:
    """Serve the simulated watchdog of one boot."""
    is_ready, is_over = threading.Event(), threading.Event()

    async def fire(_cause: str, _reboots: bool) -> None:
        await asyncio.to_thread(reset)

    async def serve() -> None:
        async with asyncio.TaskGroup() as tasks:
            watchdog = SimulatedWatchdog(fire, tasks, defect_marker=path.with_suffix(".defect"))
            await watchdog.listen(path)
            is_ready.set()
            await asyncio.to_thread(is_over.wait)
            watchdog.close()

    with ThreadPoolExecutor(1) as thread:
        serving = thread.submit(asyncio.run, serve())
        try:
            assert is_ready.wait(WAIT_S_MAX), "the watchdog has not started"
            yield
        finally:
            is_over.set()
            serving.result()


def _is_unmounted(device: str) -> bool:
    with suppress(OSError):
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
        return True
    return False


def _run_in_network(pid: int, script: str) -> str:
    return subprocess.check_output(("nsenter", f"--target={pid}", "--net", "sh", "-ec", script), text=True)
