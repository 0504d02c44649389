"""Describes a lab: its files, machines, addresses and commands."""

import ipaddress
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from standfast.decoding import from_json
from standfast.ids import NodeId

NODES_MAX = 16  # per lab
DISKS_MAX = 8
CORE = "core"  # the client machine, which is not a cluster member
CLUSTER_NAME = "VMCluster"
SERVICE = "VirtualHTTP"
WEB_SCRIPT = "/etc/init.d/httpd"
NODE_DAEMON = ("-m", "standfast.node.daemon", "--foreground", "--engine", "local", "--sequencer")
COROSYNC_DAEMON = ("-m", "standfast.node.daemon", "--foreground", "--engine", "corosync")
SEQUENCER = ("-m", "standfast.engine.local.sequencer")
LAYOUT_BYTES_MAX = 16 * 1024 * 1024  # a layout holds a cluster.conf
TOKEN_MS = 1000  # corosync's token timeout
POSTGRESQL_DIRECTORIES = ("etc/postgresql", "var/lib/postgresql", "var/log/postgresql")
POSTGRESQL_TOKEN_MS = 10_000  # of the embedded engine; seeds can stall a small host


class MachineLayout(Struct, frozen=True, kw_only=True):
    """One machine. `index` determines its address; `core` has index 0 and no node ID."""

    name: str
    index: int
    nodeid: NodeId | None


class LabLayout(Struct, frozen=True, kw_only=True):
    """The description of one lab. Commands are argument lists; an empty command is not run.

    `isolated` requests namespaces. If they are unavailable, the supervisor clears it and stores the reason in
    `fallback`. `corosync` runs corosync on each node instead of a sequencer, and `agents` runs the management
    agent (ricci). `own_disks` (root only) keeps each machine's writes on a private disk, except in the
    `shared` directories. `private` lists more directories that each machine has for itself, such as
    "var/lib/postgresql"; they must be directly in /etc, /var/lib or /var/log.
    """

    directory: str
    machines: tuple[MachineLayout, ...]
    cluster_conf: str | None
    daemon: tuple[str, ...]
    sequencer: tuple[str, ...]
    start_daemons: bool = True
    isolated: bool = True
    fallback: str = ""
    corosync: bool = False
    agents: bool = False
    own_disks: bool = False
    shared: tuple[str, ...] = ()
    private: tuple[str, ...] = ()
    disks: int = 0  # number of shared disks
    watchdogs: bool = False
    router: bool = False  # the client machine is the default router of the nodes

    @property
    def has_key(self) -> bool:
        """Whether the nodes get a cluster key: corosync uses it, and the console copies it to a node that it adds."""
        return self.corosync or self.agents


class LabPaths(Struct, frozen=True, kw_only=True):
    """The paths of a lab's files."""

    directory: Path

    @property
    def lock(self) -> Path:
        """The file that is locked as long as the lab runs."""
        return self.directory / "lock"

    @property
    def layout(self) -> Path:
        """The layout, as JSON."""
        return self.directory / "plan.json"

    @property
    def supervisor_socket(self) -> Path:
        """The supervisor's socket."""
        return self.directory / "lab.sock"

    @property
    def power_socket(self) -> Path:
        """The power controller's socket."""
        return self.directory / "power.sock"

    @property
    def sequencer_socket(self) -> Path:
        """The sequencer's socket."""
        return self.directory / "sequencer.sock"

    @property
    def corosync_authkey(self) -> Path:
        """The corosync authentication key."""
        return self.directory / "authkey"

    @property
    def logs(self) -> Path:
        """The directory of the logs."""
        return self.directory / "logs"

    def log(self, name: str) -> Path:
        """The log of one machine, or of `supervisor`, `sequencer` or `all`."""
        return self.logs / f"{name}.log"

    def get_machine_root(self, name: str) -> Path:
        """Return the root directory of a machine's private files."""
        return self.directory / "nodes" / name

    def get_watchdog_socket(self, index: int) -> Path:
        """Return the simulated watchdog of the machine with this index."""
        return self.directory / f"watchdog{index}.sock"

    def get_watchdog_defect_marker(self, name: str) -> Path:
        """Return the file whose existence keeps a machine's simulated watchdog from resetting it."""
        return self.directory / f"{name}.defective-watchdog"

    def cluster_conf(self, name: str) -> Path:
        """Return the host's path to a node's cluster.conf."""
        return self.get_machine_root(name) / "etc/cluster/cluster.conf"

    def control_socket(self, name: str) -> Path:
        """Return the host's path to a node's control socket."""
        return self.get_machine_root(name) / "run/standfast/control.sock"


class Network(Struct, frozen=True, kw_only=True):
    """The addresses of a lab. `prefix_length` is None on the loopback interface."""

    prefix: str
    prefix_length: int | None
    prefix6: str | None
    service_address: str
    web_port: int

    def address(self, machine: MachineLayout) -> str:
        """The machine's IPv4 address."""
        return f"{self.prefix}.{_compute_last_octet(machine.index)}"

    def address6(self, machine: MachineLayout) -> str | None:
        """The machine's IPv6 address, None where it has none."""
        return None if self.prefix6 is None else f"{self.prefix6}::{_compute_last_octet(machine.index)}"


ISOLATED_NETWORK = Network(
    prefix="10.1.4", prefix_length=24, prefix6="fd00:10:1:4", service_address="10.1.4.150", web_port=80
)
LOOPBACK_NETWORK = Network(
    prefix="127.1.4", prefix_length=None, prefix6=None, service_address="127.1.4.150", web_port=8080
)


def get_network(layout: LabLayout) -> Network:
    """Return the addresses that the layout's machines use."""
    return ISOLATED_NETWORK if layout.isolated else LOOPBACK_NETWORK


def build_client_layout() -> MachineLayout:
    """Return the client's machine."""
    return MachineLayout(name=CORE, index=0, nodeid=None)


def build_node_layouts(names: Sequence[tuple[str, NodeId]]) -> tuple[MachineLayout, ...]:
    """Return a machine for each (name, node id), in order; the first gets 10.1.4.201."""
    return tuple(
        MachineLayout(name=name, index=index, nodeid=nodeid)
        for index, (name, nodeid) in enumerate(names, start=1)
    )


def generate_node_names_and_ids(count: int) -> tuple[tuple[str, NodeId], ...]:
    """Return vapp1, vapp2 and so on with node ids 1, 2 and so on."""
    return tuple((f"vapp{number}", NodeId(number)) for number in range(1, count + 1))


def node_daemon_command(place: LabPaths) -> tuple[str, ...]:
    """Return the command of the node daemon on the lab's engine."""
    return (sys.executable, *NODE_DAEMON, str(place.sequencer_socket))


def corosync_daemon_command() -> tuple[str, ...]:
    """Return the command of the node daemon on corosync."""
    return (sys.executable, *COROSYNC_DAEMON)


def build_management_agent_argv(layout: LabLayout, machine: MachineLayout) -> tuple[str, ...]:
    """Return the command of a node's management agent; without namespaces each one has the machine's own address."""
    address = () if layout.isolated else ("--address", get_network(layout).address(machine))
    return (sys.executable, "-m", "standfast.ricci", *address)


def sequencer_command(place: LabPaths) -> tuple[str, ...]:
    """Return the command of the lab's engine."""
    return (sys.executable, *SEQUENCER, str(place.sequencer_socket))


def default_directory(environment: Mapping[str, str], uid: int) -> Path:
    """Return the lab directory to use without --dir."""
    if uid == 0:
        return Path("/run/standfast-lab")
    runtime = environment.get("XDG_RUNTIME_DIR", "")
    if runtime.startswith("/") and os.access(runtime, os.W_OK):
        return Path(runtime) / "standfast-lab"
    return Path(f"/tmp/standfast-lab-{uid}")


def render_hosts_file(layout: LabLayout) -> str:
    """Return the /etc/hosts of every machine."""
    network = get_network(layout)
    lines = ["127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost"]
    for machine in (build_client_layout(), *layout.machines):
        names = f"{machine.name} {machine.name}.test.example.com"
        lines += [
            f"{address}\t{names}"
            for address in (network.address(machine), network.address6(machine))
            if address
        ]
    return "\n".join(lines) + "\n"


def derive_mac_address(machine: MachineLayout) -> str:
    """Return the machine's MAC address, which is derived from its IPv4 address."""
    octets = ipaddress.IPv4Address(ISOLATED_NETWORK.address(machine)).packed
    return "02:00:" + ":".join(f"{octet:02x}" for octet in octets)


def default_cluster_conf(
    machines: Sequence[MachineLayout], place: LabPaths, *, corosync: bool = False
) -> str:
    """Return a cluster.conf for the machines, each fenced by the lab's power controller."""
    nodes = "".join(
        f"""    <clusternode name="{machine.name}" votes="1" nodeid="{machine.nodeid}">
      <fence>
        <method name="single"><device name="power" port="{machine.name}"/></method>
      </fence>
    </clusternode>
"""
        for machine in machines
    )
    cman = '  <cman expected_votes="1" two_node="1"/>\n' if len(machines) == 2 else "  <cman/>\n"
    totem = f'  <totem token="{TOKEN_MS}"/>\n' if corosync else ""
    return f"""<?xml version="1.0"?>
<cluster name="{CLUSTER_NAME}" config_version="1">
  <clusternodes>
{nodes}  </clusternodes>
{cman}{totem}  <fencedevices>
    <fencedevice name="power" agent="fence_lab" ipaddr="{place.power_socket}"/>
  </fencedevices>
  <rm>
    <failoverdomains/>
    <resources/>
  </rm>
</cluster>
"""


def add_example_service(cluster_conf: str, address: str, script: str) -> str:
    """Add the example service, a virtual IP and a web server, to a cluster.conf that has no resources."""
    service = f"""\
    <service autostart="1" name="{SERVICE}">
      <ip address="{address}" monitor_link="1"/>
      <script name="http" file="{script}"/>
    </service>
"""
    return cluster_conf.replace("    <resources/>\n", f"    <resources/>\n{service}")


def read_layout(path: Path) -> LabLayout:
    """Read a lab's layout file. Raises OSError or UnreadableError."""
    return from_json(path.read_bytes(), LabLayout, bytes_max=LAYOUT_BYTES_MAX)


def describe_namespace_requirement(why: str) -> str:
    """Return the error message for a corosync lab without namespaces."""
    return (
        f"corosync needs a network namespace for each node, but {why}; use the embedded engine: --engine "
        "local"
    )


def _compute_last_octet(index: int) -> int:
    return 1 if index == 0 else 200 + index
