"""The lab network: one switch per machine and one link per pair of switches, so that any pair can be partitioned.

A switch passes what arrives over such a link to its own machine only ("isolated" ports), so there are no loops, and all
machines still see one Ethernet. Cutting two machines apart is switching the one link between their switches off.
"""

import os
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from itertools import combinations
from pathlib import Path

from standfast.errors import StandfastError
from standfast.lab import netlink
from standfast.lab.layout import ISOLATED_NETWORK, MachineLayout, build_client_layout, derive_mac_address
from standfast.linux.programs import run_program

INTERFACE = "eth0"  # a machine's interface
IP_RUN_S_MAX = 20  # timeout for ip(8)
_SBIN = "/usr/local/sbin:/usr/sbin:/sbin"


def find_ip_executable() -> str:
    """Return the path of ip(8), also searching the sbin directories."""
    path = shutil.which("ip", path=f"{os.defpath}:{_SBIN}")
    if path is None:
        raise StandfastError(
            'the program "ip" is missing; install it with: apt-get install iproute2', code="lab-no-ip"
        )
    return path


def run_ip(lines: Iterable[str]) -> None:
    """Run a batch of ip(8) commands in this network namespace. Raises StandfastError."""
    text = "".join(f"{line}\n" for line in lines)
    try:
        ended = run_program(
            [find_ip_executable(), "-batch", "-"], stdin=text.encode(), timeout_s=IP_RUN_S_MAX
        )
    except subprocess.TimeoutExpired:
        raise StandfastError(f"ip: timed out after {IP_RUN_S_MAX} s", code="lab-network") from None
    if ended.returncode != 0:
        raise StandfastError(f"ip: {' '.join(ended.stderr.split())}", code="lab-network")


def create_switches(machines: Sequence[MachineLayout]) -> None:
    """Make the switches and the links between them, in this network namespace."""
    silence_ipv6 = Path("/proc/sys/net/ipv6/conf/default/disable_ipv6")
    if silence_ipv6.exists():
        silence_ipv6.write_text("1")  # the switches need no addresses of their own
    lines = ["link set lo up"]
    for machine in machines:
        lines += [
            f"link add {_get_switch_name(machine)} type bridge stp_state 0 forward_delay 0 mcast_snooping 0",
            f"link set {_get_switch_name(machine)} up",
        ]
    for layout, other in combinations(machines, 2):
        lines.append(
            f"link add {_get_link_name(layout, other)} type veth peer name {_get_link_name(other, layout)}"
        )
        for this, that in ((layout, other), (other, layout)):
            lines += [
                f"link set {_get_link_name(this, that)} up master {_get_switch_name(this)}",
                f"link set {_get_link_name(this, that)} type bridge_slave isolated on",
            ]
    run_ip(lines)


def connect_to_switch(machine: MachineLayout, pid: int, number: int) -> None:
    """Connect a process's network namespace to the machine's switch, and assign it the ID `number`."""
    netlink.assign_namespace_id(pid, number)
    run_ip(
        [
            (
                f"link add {_get_port_name(machine)} type veth peer name "
                f"{INTERFACE} netns {pid} address {derive_mac_address(machine)}"
            ),
            f"link set {_get_port_name(machine)} up master {_get_switch_name(machine)}",
        ]
    )


def block_traffic(machine: MachineLayout) -> None:
    """Block all traffic of the machine immediately."""
    netlink.set_link_state(_get_port_name(machine), up=False)


def remove_switch_port(machine: MachineLayout) -> None:
    """Remove the machine's interface and its switch's port; slower than `block_traffic`."""
    netlink.delete_link(_get_port_name(machine))


def cut_link(layout: MachineLayout, other: MachineLayout) -> None:
    """Cut the link between two machines, without affecting other links."""
    netlink.set_link_state(_get_link_control_interface(layout, other), up=False)


def restore_link(layout: MachineLayout, other: MachineLayout) -> None:
    """Restore the link between two machines."""
    netlink.set_link_state(_get_link_control_interface(layout, other), up=True)


def configure_machine(machine: MachineLayout) -> None:
    """Bring this network namespace's interfaces up with the machine's addresses."""
    network = ISOLATED_NETWORK
    run_ip(
        [
            "link set lo up",
            f"addr add {network.address(machine)}/{network.prefix_length} brd + dev {INTERFACE}",
            f"link set {INTERFACE} up",
        ]
    )
    if Path("/proc/sys/net/ipv6").exists():
        run_ip([f"addr add {network.address6(machine)}/64 dev {INTERFACE} nodad"])


def add_default_route() -> None:
    """Make the client machine the default router of this network namespace."""
    run_ip([f"route add default via {ISOLATED_NETWORK.address(build_client_layout())}"])


def _get_switch_name(machine: MachineLayout) -> str:
    return f"switch{machine.index}"


def _get_port_name(machine: MachineLayout) -> str:
    return f"port{machine.index}"


def _get_link_control_interface(layout: MachineLayout, other: MachineLayout) -> str:
    """Return the interface that controls a link, regardless of the order of the arguments."""
    near, far = sorted((layout, other), key=lambda machine: machine.index)
    return _get_link_name(near, far)


def _get_link_name(near: MachineLayout, far: MachineLayout) -> str:
    return f"link{near.index}-{far.index}"
