"""The lab of `./run lab up --diskless`: a boot server, emulated diskless machines with BMCs, and a client.

The client is a network namespace on the machines' switch. Logins to the nodes also start there, so that they work while
the boot server is off. Methods raise StandfastError.
"""

import os
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from msgspec import Struct, json, structs

from standfast.boot.node_ssh import ssh_command
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode
from standfast.decoding import from_json
from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated import boot_site, diskless_demo, qemu
from standfast.devtools.emulated.boot_site import BootSite
from standfast.devtools.emulated.emulated_lab import EmulatedLab
from standfast.devtools.emulated.hardware import Hardware
from standfast.devtools.emulated.kernel_package import get_cache_directory
from standfast.errors import StandfastError
from standfast.lab.client_protocol import PowerState
from standfast.lab.layout import CORE
from standfast.linux.files import read_typed_json

CLIENT = "client"
CLIENT_NAMESPACE = f"/run/netns/{CLIENT}"  # on core
CLIENT_ADDRESS = "10.1.4.50"
BOOT_SERVER_ADDRESS = "10.1.4.1"
MACHINES_MIN = 3  # leaves a two-node cluster room to grow
_SETTINGS = "diskless.json"  # in the lab's directory
_BYTES_MAX = 1024 * 1024
_ON_CLIENT = ("nsenter", f"--net={CLIENT_NAMESPACE}", "--")
_CREATE_CLIENT = f"""
ip netns add {CLIENT}
ip link add {CLIENT} up master eth0 type veth peer name eth0 netns {CLIENT}
ip -netns {CLIENT} address add {CLIENT_ADDRESS}/24 dev eth0
ip -netns {CLIENT} link set eth0 up
ip -netns {CLIENT} link set lo up
"""


class _Settings(Struct, frozen=True):
    debian: int | None


class _SwitchPort(Struct, frozen=True):
    """A port in the output of `bridge -details -json link`."""

    ifname: str
    flags: tuple[str, ...]
    isolated: bool = False


class MachineStatus(Struct, frozen=True, kw_only=True):
    """One machine of the lab. The boot server and the client have no MAC address or BMC of interest."""

    name: str
    power: PowerState
    address: str
    mac: str = ""
    bmc: str = ""


class DisklessLabStatus(Struct, frozen=True, kw_only=True):
    """The machines, the pair of nodes whose link is cut, if any, and the nodes that are cut off from the switch."""

    machines: tuple[MachineStatus, ...]
    cut: tuple[str, ...]
    unplugged: tuple[str, ...]


def is_diskless_lab(directory: Path) -> bool:
    """Whether a directory has the files of a diskless lab, which may have died."""
    return os.access(directory / _SETTINGS, os.F_OK)


class DisklessLab:
    """A running diskless lab."""

    def __init__(self, site: BootSite) -> None:
        """Use `create` or `attach` to get an instance."""
        self.site = site
        self._machines = site.lab

    @classmethod
    @contextmanager
    def create(
        cls,
        narrator: Narrator,
        directory: Path,
        nodes: int,
        debian: int | None = None,
        *,
        containers: bool = False,
    ) -> Iterator[Self]:
        """Start a lab with an image and the example cluster, or without a cluster if `nodes` is 0.

        It is removed on exit, unless `site.lab.release` was called.
        """
        rack = boot_site.build_rack_hardware(max(nodes, MACHINES_MIN))
        hardware = [structs.replace(machine, logs_bios=True) for machine in rack]
        with boot_site.create_netboot_lab(
            narrator, directory, hardware, debian, containers=containers
        ) as site:
            (directory / _SETTINGS).write_bytes(json.encode(_Settings(debian)))
            site.run_quietly("sh", "-ec", _CREATE_CLIENT)
            diskless_demo.set_up_boot_server(site)
            if nodes:
                diskless_demo.start_example_cluster(site, *list(site.nodes)[:nodes])
            yield cls(site)

    @classmethod
    def attach(cls, narrator: Narrator, directory: Path) -> Self:
        """Return the lab that runs in `directory`. Also raises OSError."""
        settings, cache = read_typed_json(directory / _SETTINGS, _Settings), get_cache_directory(os.environ)
        return cls(BootSite(narrator, EmulatedLab.attach(directory), cache, settings.debian))

    def get_node(self, name: str, *other_choices: str) -> Hardware:
        """Return an emulated machine. The error for another name also lists `other_choices`."""
        if name not in self.site.nodes:
            choices = ", ".join((*other_choices, *self.site.nodes))
            raise StandfastError(f'invalid machine "{name}"; choose one of {choices}', code="lab-no-node")
        return self.site.machine(name)

    def read_power(self, name: str) -> PowerState:
        """Return the power state of a node or the boot server."""
        if name == CORE:
            is_off = "blackhole" in self.site.run_quietly("ip", "rule")
            return PowerState.OFF if is_off else PowerState.ON
        if not self._machines.is_on(self.get_node(name, CORE).name):
            return PowerState.OFF
        return PowerState.FROZEN if self._machines.is_frozen(name) else PowerState.ON

    def switch_off(self, name: str) -> None:
        """Cut the power of a node or the boot server, unless it is off."""
        if name != CORE:
            self._machines.switch_off(self.get_node(name, CORE).name)
        elif self.read_power(CORE) is PowerState.ON:
            self._switch_boot_server("off")

    def switch_on(self, name: str) -> None:
        """Restore the power of a node or the boot server, unless it is on. A node boots in the background."""
        if name != CORE:
            self._machines.switch_on(self.get_node(name, CORE).name)
        elif self.read_power(CORE) is PowerState.OFF:
            self._switch_boot_server("on")

    def _switch_boot_server(self, action: str) -> None:
        result = self.site.core.run(
            ("python3", "-m", "standfast.devtools.emulated.boot_server_power", action)
        )
        if result.returncode:
            raise StandfastError(f"{CORE}: {result.stderr.strip()}", code="lab-no-machine")

    def cut_link(self, first: str, second: str) -> None:
        """Block the traffic between two nodes. Both still reach the other machines and all BMCs."""
        pair = {self.get_node(first).name, self.get_node(second).name}
        if len(pair) == 1:
            raise StandfastError(f"{first} has no link to itself; name two nodes", code="lab-no-link")
        if (cut := self.read_status().cut) and set(cut) != pair:  # the switch has one group of isolated ports
            raise StandfastError(
                f"the link between {' and '.join(cut)} is cut, and this lab cuts one link at a time; heal it "
                "first, or name a single node to cut all of its links",
                code="lab-no-link",
            )
        self._machines.set_partition(*pair)

    def unplug(self, name: str) -> None:
        """Block all traffic of a node, also after a reboot. Its BMC stays reachable."""
        self.site.run_quietly("ip", "link", "set", qemu.get_tap_name(self.get_node(name)), "down")

    def heal(self) -> None:
        """Restore all links."""
        self._machines.set_partition()
        for machine in self._machines.rack.machines:
            self.site.run_quietly("ip", "link", "set", qemu.get_tap_name(machine), "up")

    def read_status(self) -> DisklessLabStatus:
        """Return the state of the machines and links."""
        listing = self.site.run_quietly("bridge", "-details", "-json", "link")
        ports = {
            port.ifname: port for port in from_json(listing, tuple[_SwitchPort, ...], bytes_max=_BYTES_MAX)
        }
        hardware = self._machines.rack.machines
        node_ports = {machine.name: ports[qemu.get_tap_name(machine)] for machine in hardware}
        nodes = (
            MachineStatus(
                name=machine.name,
                power=self.read_power(machine.name),
                address=machine.address,
                mac=machine.card,
                bmc=machine.board.address,
            )
            for machine in hardware
        )
        return DisklessLabStatus(
            machines=(
                MachineStatus(name=CORE, power=self.read_power(CORE), address=BOOT_SERVER_ADDRESS),
                MachineStatus(name=CLIENT, power=PowerState.ON, address=CLIENT_ADDRESS),
                *nodes,
            ),
            cut=tuple(name for name, port in node_ports.items() if port.isolated),
            unplugged=tuple(name for name, port in node_ports.items() if "UP" not in port.flags),
        )

    def build_command(
        self, name: str, arguments: Sequence[str], *, has_terminal: bool = False
    ) -> tuple[str, ...]:
        """Return the command on `core` that runs the arguments on a machine. On a node, none give a login shell."""
        if name == CLIENT:
            return (
                *_ON_CLIENT,
                "unshare",
                "--uts",
                "sh",
                "-ec",
                f'hostname {CLIENT}; exec "$@"',
                "sh",
                *arguments,
            )
        if name != CORE:
            self.get_node(name, CORE, CLIENT)
        if (power := self.read_power(name)) is not PowerState.ON:
            remedy = "power-on" if power is PowerState.OFF else "thaw"
            raise StandfastError(f"{name} is {power}; run: ./run lab {remedy} {name}", code="lab-off")
        if name == CORE:
            return tuple(arguments)
        node = BootNode(name=name, address=self.site.machine(name).address, macs=())
        command = (shlex.join(arguments),) if arguments else ()
        terminal = f"RequestTTY={'yes' if has_terminal else 'no'}"
        return (*_ON_CLIENT, *ssh_command(boot_paths_under(""), node, command, terminal))
