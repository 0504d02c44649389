"""The test servers: their shared directory, their faults, and the cluster.conf that runs them."""

import os
import shutil
import sys
import time
from pathlib import Path
from random import Random
from typing import NamedTuple
from uuid import UUID

from msgspec.structs import replace
from tests.torture.judge import Event

from standfast.conf.model import ResourceElement
from standfast.devtools.simulation.config.structural_edits import Services, drop_resources_without_agent
from standfast.resources.special_attributes import INDEPENDENT

DATABASE_KINDS = ("postgresql", "postgresql-hangs")
OCF_PROVIDERS = Path("/usr/lib/ocf/resource.d")
PROGRAMS = Path(__file__).with_name("programs")
MARKER = "version-"  # with a number: the server that shows which configuration is active
START_TIMEOUT_S = 10
WATCHDOG_S = 8
TYPOS = (("stop_signal", "TREM"), ("shutdown_wait", "1O"))


class Variant(NamedTuple):
    """The kind of cluster. Any eight consecutive seeds cover all kinds."""

    nodes: tuple[str, ...]
    systemd: bool
    storage_fencing: bool
    fence_disks: int = 0
    quorum_disk: bool = False
    clones: bool = False
    commands: bool = False
    replication: str = ""  # the initial policy of a PostgreSQL cluster
    hangs: bool = False  # each node has its PostgreSQL data on a lab disk
    fence_action: str = "reboot"
    power_probe: bool = False
    hosts: bool = False
    endpoints: bool = False
    recover: bool = False  # a lasting failure of the endpoint is a failure of its service

    @classmethod
    def from_seed(cls, seed: int, kind: str = "") -> "Variant":
        """`kind` is "", or the name of the option that selects a kind of cluster."""
        nodes = ("vapp1", "vapp2", "vapp3")[: 2 + seed % 2]
        if kind in DATABASE_KINDS:
            policy, action = "strict" if seed & 2 else "degrade", "reboot" if seed & 4 else "off"
            return cls(
                nodes, False, False, replication=policy, fence_action=action, hangs=kind != "postgresql"
            )
        if kind == "clones":
            return cls(nodes, bool(seed & 2), False, clones=True)
        if kind == "commands":
            return cls(nodes, False, False, clones=True, commands=True)
        if kind == "endpoints":
            return cls(nodes, False, False, endpoints=True, recover=bool(seed & 2))
        if kind == "hosts":
            return cls(("vapp1", "vapp2", "vapp3"), False, False, hosts=True)
        if kind == "probe":
            return cls(nodes, False, False, fence_action="off" if seed & 2 else "reboot", power_probe=True)
        if kind == "disks":
            return cls(nodes, False, False, fence_disks=3 if seed & 2 else 1, quorum_disk=not seed & 4)
        return cls(nodes, bool(seed & 2), bool(seed & 4), fence_action="off" if seed & 4 else "reboot")

    @property
    def disks(self) -> range:
        """The numbers of the shared disks. The quorum disk is the last."""
        return range(1, 1 + self.fence_disks + self.quorum_disk)

    @property
    def fence_uuids(self) -> dict[str, str]:
        return {f"/dev/shared{number}": str(UUID(int=number)) for number in self.disks[: self.fence_disks]}

    def __str__(self) -> str:
        if self.replication:
            return f"{len(self.nodes)} nodes, policy {self.replication}, fence action {self.fence_action}"
        if self.disks:
            return f"{len(self.nodes)} nodes, fence disks: {self.fence_disks}, quorum disks: {self.quorum_disk:d}"
        if self.endpoints:
            return f"{len(self.nodes)} nodes, an endpoint with recover={self.recover:d}"
        if self.hosts:
            return "3 nodes, of which one at a time is impaired"
        if self.power_probe:
            return f"{len(self.nodes)} nodes, power probe, fence action {self.fence_action}"
        init = "systemd and cgroup v2" if self.systemd else "no systemd or cgroups"
        return f"{len(self.nodes)} nodes, {init}, {'storage' if self.storage_fencing else 'power'} fencing"


class Workload:
    """A directory that all nodes share, with the test programs and their journal."""

    POST_JOIN_DELAY_S = 6
    TOKEN_MS = 3000

    def __init__(self, directory: Path, variant: Variant) -> None:
        self.directory = directory
        self.variant = variant
        self._offset = 0
        self._servers = 0
        shutil.copytree(PROGRAMS, directory)
        (directory / "faults").mkdir()
        (directory / "revoked").mkdir()
        (directory / "journal").touch()
        (directory / "fence_lab").symlink_to(Path(sys.prefix, "bin/fence_lab"))
        os.mkfifo(directory / "idle")

    def read_events(self) -> list[Event]:
        """Return the complete journal lines that were added since the last call."""
        with (self.directory / "journal").open("rb") as journal:
            journal.seek(self._offset)
            lines = journal.read().split(b"\n")[:-1]
        self._offset += sum(len(line) + 1 for line in lines)
        return [Event(*line.decode().split()) for line in lines]

    def record_event(self, kind: str, node: str, *details: str) -> None:
        with (self.directory / "journal").open("a") as journal:
            journal.write(f"{time.time()} {kind} {node} {' '.join(details)}\n")

    def inject_fault(self, subject: str, fault: str) -> None:
        (self.directory / f"faults/{subject}.{fault}").touch()

    def clear_fault(self, subject: str, fault: str) -> None:
        (self.directory / f"faults/{subject}.{fault}").unlink(missing_ok=True)

    def clear_faults(self) -> None:
        for file in (self.directory / "faults").iterdir():
            file.unlink(missing_ok=True)

    def create_resource(self, rng: Random, name: str) -> ResourceElement:
        """Return a script or a process that runs a new server."""
        self._servers += 1
        attributes = (("name", name), *([(INDEPENDENT, "1")] if rng.random() < 0.3 else []))
        if rng.random() < 0.3:
            command = f"{self.directory}/server process{self._servers}"
            return ResourceElement(type="process", attributes=(*attributes, ("command", command)))
        file = shutil.copy(self.directory / "init-script", self.directory / f"script{self._servers}")
        return ResourceElement(type="script", attributes=(*attributes, ("file", str(file))))

    def create_services(self, rng: Random) -> Services:
        return tuple(
            ResourceElement(
                type="service",
                attributes=(("name", name), ("recovery", rng.choice(("restart", "restart", "relocate")))),
                children=tuple(self.create_resource(rng, f"{name}{number}") for number in (1, 2)),
            )
            for name in "abc"
        )

    def describe_services(self, services: Services) -> str:
        return f"servers {map_servers(services)}"

    def render_node_settings(self, services: Services) -> str:
        return ""

    def render_services(self, services: Services) -> str:
        return "".join(map(_render_element, services))

    def render_marker(self, version: int) -> str:
        command = f"{self.directory}/server {MARKER}{version}"
        return f'<service name="version"><process name="version" command="{command}"/></service>'

    def write_configuration(self, version: int, services: Services, power: Path) -> Path:
        """Write a cluster.conf where all nodes can read it. `power` is the power controller's socket."""
        storage = self.variant.storage_fencing
        nodes, settings = "", self.render_node_settings(services)
        for number, node in enumerate(self.variant.nodes, 1):
            port = "" if self.variant.disks else f'port="{node}"'
            device = f'<device name="fence" {port} action="%s"/>'
            fence = f'<fence><method name="1">{device % self.variant.fence_action}</method></fence>'
            unfence = f"<unfence>{device % 'on'}</unfence>" if storage else ""
            nodes += (
                f'<clusternode name="{node}" nodeid="{number}">{fence}{unfence}{settings}</clusternode>\n'
            )
        cman = '<cman two_node="1" expected_votes="1"/>' if len(self.variant.nodes) == 2 else "<cman/>"
        if self.variant.quorum_disk:
            cman = '<quorumd enabled="1" label="torture"/>'
        polling = ' status_poll_interval="2"' if self.variant.clones else ""
        probe = ' power_probe="1"' if self.variant.power_probe else ""
        path = self.directory / f"{version}.conf"
        path.write_text(f"""<cluster name="torture" config_version="{version}">
<clusternodes>{nodes}</clusternodes>
{cman}<totem token="{self.TOKEN_MS}"/><fence_daemon post_join_delay="{self.POST_JOIN_DELAY_S}"{probe}/>
<fencedevices><fencedevice name="fence" {self._render_fence_attributes(power)}/></fencedevices>
<rm{polling}>{self.render_marker(version)}
{self.render_services(services)}</rm></cluster>
""")
        return path

    def _render_fence_attributes(self, power: Path) -> str:
        if disks := self.variant.fence_uuids:
            paths, uuids = ",".join(disks), ",".join(disks.values())
            return f'agent="fence_disk" devices="{paths}" uuids="{uuids}" watchdog_timeout="{WATCHDOG_S}"'
        if self.variant.storage_fencing:
            return f'agent="{self.directory}/fence_storage"'
        agent = "probed/fence_lab" if self.variant.power_probe else "fence_power"
        return f'agent="{self.directory}/{agent}" ipaddr="{power}"'


def _render_element(element: ResourceElement) -> str:
    attributes = " ".join(f'{key}="{value}"' for key, value in element.attributes)
    timeout = f'<action name="start" timeout="{START_TIMEOUT_S}"/>' if element.type == "script" else ""
    children = "".join(map(_render_element, element.children))
    return f"<{element.type} {attributes}>{timeout}{children}</{element.type}>\n"


def map_servers(services: Services) -> dict[str, str]:
    """Return the name of each server's service. A server keeps its name however its resource is renamed or moved."""
    return {
        Path(program).name.split()[-1]: service.get("name")
        for service in services
        for child in service.children
        if (program := child.get("file") or child.get("command"))
    }


def set_typos(services: Services, *typos: tuple[str, str]) -> Services:
    """Give each process exactly these of TYPOS."""

    def edit(child: ResourceElement) -> ResourceElement:
        valid = [pair for pair in child.attributes if pair not in TYPOS]
        return replace(child, attributes=(*valid, *typos)) if child.type == "process" else child

    return tuple(replace(service, children=tuple(map(edit, service.children))) for service in services)


def correct_services(services: Services) -> Services:
    """Remove the deliberate mistakes that keep a service from starting."""
    return set_typos(drop_resources_without_agent(services))
