"""The test servers: their shared directory, their faults, and the cluster.conf that runs them."""

import os
import shutil
import sys
import time
from collections.abc import Collection, Iterable
from pathlib import Path
from random import Random
from typing import NamedTuple
from uuid import UUID

from msgspec.structs import replace
from tests.torture.judge import Event

from standfast.conf.build import PAIR_JOIN_S
from standfast.conf.model import ResourceElement
from standfast.devtools.simulation.config.structural_edits import Services, drop_resources_without_agent
from standfast.resources.special_attributes import INDEPENDENT

DATABASE_KINDS = ("postgresql", "postgresql-hangs")
WORKLOADS = ("services", "clones", "commands", "endpoints", *DATABASE_KINDS, "requires-quorum")
FENCINGS = ("disks", "probe", "watchdogs")
LEASE_WORKLOADS = ("services", "clones", "postgresql")  # the workloads that can be combined with "watchdogs"
OCF_PROVIDERS = Path("/usr/lib/ocf/resource.d")
PROGRAMS = Path(__file__).with_name("programs")
MARKER = "version-"  # with a number: the server that shows which configuration is active
START_TIMEOUT_S = 10
WATCHDOG_S = 8
TYPOS = (("stop_signal", "TREM"), ("shutdown_wait", "1O"))


class Variant(NamedTuple):
    """The kind of cluster."""

    nodes: tuple[str, ...]
    systemd: bool
    storage_fencing: bool
    fence_disks: int = 0
    quorum_disk: bool = False
    watchdogs: bool = False  # watchdog leases are the only fencing
    clones: bool = False
    commands: bool = False
    replication: str = ""  # the initial policy of a PostgreSQL cluster
    hangs: bool = False  # each node has its PostgreSQL data on a lab disk
    fence_action: str = "reboot"
    power_probe: bool = False
    hosts: bool = False
    endpoints: bool = False
    recover: bool = False  # a lasting failure of the endpoint is a failure of its service
    requires_quorum: bool = False  # some services have requires="quorum"
    has_fence_device: bool = True
    site: bool = False  # an ordinary site, with the default timers
    serial: int = 0  # rises by one from each seed to the next with the same combination and size

    @classmethod
    def from_seed(cls, seed: int, *modes: str) -> Variant:
        """`modes` are names of options. Consecutive seeds run each of their combinations on two nodes and on three.

        Leases need a majority, so their clusters have three nodes, or sometimes five.
        An ordinary site has three nodes with leases, and otherwise two.
        """
        combinations = list_combinations(modes)
        cycle, position = divmod(seed, 2 * len(combinations))
        workload, fencing = combinations[position // 2]
        first, second, hosts = bool(cycle & 1), bool(cycle & 2), "hosts" in modes
        is_database, hangs = workload in DATABASE_KINDS, workload == "postgresql-hangs"
        site = "site" in modes
        needs_lab = hosts or site or bool(fencing)
        storage_fencing = workload == "services" and second and not needs_lab
        if is_database:
            stays_off = not second
        else:
            stays_off = storage_fencing or (first and (workload, fencing) == ("services", "probe"))
        fence_disks = 3 if first and not (hosts and hangs) else 1  # a lab has at most eight disks
        size = 2 + seed % 2
        if fencing == "watchdogs":
            size = 5 if workload == "services" and seed % 5 == 3 and not site else 3
        elif site:
            size = 2
        return cls(
            nodes=tuple(f"vapp{number}" for number in range(1, size + 1)),
            systemd=workload in ("services", "clones") and first and not needs_lab,
            storage_fencing=storage_fencing,
            fence_disks=fence_disks if fencing == "disks" else 0,
            quorum_disk=fencing == "disks" and not second,
            watchdogs=fencing == "watchdogs",
            clones=workload in ("clones", "commands"),
            commands=workload == "commands",
            replication=("strict" if first else "degrade") if is_database else "",
            hangs=hangs,
            fence_action="off" if (stays_off or hosts) and fencing != "disks" else "reboot",
            power_probe=fencing == "probe",
            hosts=hosts,
            endpoints=workload == "endpoints",
            recover=workload == "endpoints" and first,
            requires_quorum=workload == "requires-quorum",
            has_fence_device=workload != "requires-quorum" or first or needs_lab,
            site=site,
            serial=cycle + position,
        )

    @property
    def is_self_fencing(self) -> bool:
        """True if the nodes reset themselves, so that there is no fence device that could be unavailable."""
        return self.watchdogs or bool(self.fence_disks)

    @property
    def has_bmcs(self) -> bool:
        return self.site and not self.watchdogs

    @property
    def first_version(self) -> int:
        """The configuration version with which the rounds begin. Adding the watchdogs or the BMCs is an update."""
        return 2 if self.watchdogs or self.site else 1

    @property
    def own_disks(self) -> dict[tuple[str, str], int]:
        """The numbers of the lab disks that only one node uses, by their content and that node."""
        contents = ["state"] * self.hosts + ["database"] * self.hangs
        keys = ((content, node) for content in contents for node in self.nodes)
        return {key: number for number, key in enumerate(keys, len(self.disks) + 1)}

    @property
    def disks(self) -> range:
        """The numbers of the shared disks. The quorum disk is the last."""
        return range(1, 1 + self.fence_disks + self.quorum_disk)

    @property
    def fence_uuids(self) -> dict[str, str]:
        return {f"/dev/shared{number}": str(UUID(int=number)) for number in self.disks[: self.fence_disks]}

    def __str__(self) -> str:
        features = {
            f"{len(self.nodes)} nodes": True,
            "an ordinary site": self.site,
            "one at a time impaired": self.hosts,
            "systemd and cgroup v2": self.systemd,
            "commands" if self.commands else "clones": self.clones,
            f"PostgreSQL with policy {self.replication}": self.replication,
            "hangs": self.hangs,
            f"an endpoint with recover={self.recover:d}": self.endpoints,
            f"fence disks: {self.fence_disks}, quorum disks: {self.quorum_disk:d}": self.disks,
            "storage fencing"
            if self.storage_fencing
            else f"fence action {self.fence_action}": self.has_fence_device and not self.is_self_fencing,
            "watchdog leases": self.watchdogs,
            "no fence device": not self.has_fence_device,
            "requires=quorum": self.requires_quorum,
            "power probe": self.power_probe,
        }
        return ", ".join(text for text, is_present in features.items() if is_present)


def list_combinations(modes: Collection[str]) -> list[tuple[str, str]]:
    """Return each chosen workload with each chosen kind of fencing, or with "" if none of them suits it."""
    return [
        (workload, fencing)
        for workload in [one for one in WORKLOADS if one in modes] or ["services"]
        for fencing in [name for name in FENCINGS if name in modes and _can_combine(workload, name)] or [""]
    ]


def _can_combine(workload: str, fencing: str) -> bool:
    if fencing == "watchdogs":
        return workload in LEASE_WORKLOADS
    return (workload, fencing) != ("commands", "disks")  # the commands need power ports


class Workload:
    """A directory that all nodes share, with the test programs and their journal."""

    POST_JOIN_DELAY_S = 6
    TOKEN_MS = 3000

    def __init__(self, directory: Path, variant: Variant) -> None:
        self.directory = directory
        self.variant = variant
        # The attributes of the fence device that a command has added, and each node's <fence>; later versions keep them.
        self.added_device: dict[str, str] = {}
        self.added_methods: dict[str, str] = {}
        self._offset = 0
        self._servers = 0
        shutil.copytree(PROGRAMS, directory)
        (directory / "faults").mkdir()
        (directory / "revoked").mkdir()
        (directory / "journal").touch()
        (directory / "fence_lab").symlink_to(Path(sys.prefix, "bin/fence_lab"))
        os.mkfifo(directory / "idle")
        for (content, node), number in variant.own_disks.items():
            (directory / f"{content}-disk-{node}").symlink_to(f"/dev/shared{number}")
        if variant.hosts or variant.commands or variant.endpoints:
            # A node that is merely slow must not be lost, because its fencing would be a violation.
            self.POST_JOIN_DELAY_S, self.TOKEN_MS = 120, 10_000
        elif variant.has_bmcs:
            self.POST_JOIN_DELAY_S = PAIR_JOIN_S  # the default, which is not written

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

    def inject_fault(self, subject: str, fault: str, detail: str = "") -> None:
        (self.directory / f"faults/{subject}.{fault}").write_text(detail)

    def has_fault(self, subject: str, fault: str) -> bool:
        return (self.directory / f"faults/{subject}.{fault}").exists()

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
        adds_device = self.variant.first_version > 1
        has_device = bool(self.added_device) if adds_device else self.variant.has_fence_device
        nodes, settings = "", self.render_node_settings(services)
        for number, node in enumerate(self.variant.nodes, 1):
            port = "" if self.variant.disks else f'port="{node}"'
            device = f'<device name="fence" {port} action="%s"/>'
            fence = f'<fence><method name="1">{device % self.variant.fence_action}</method></fence>'
            fence = self.added_methods.get(node, fence) * has_device
            unfence = f"<unfence>{device % 'on'}</unfence>" if storage else ""
            nodes += (
                f'<clusternode name="{node}" nodeid="{number}">{fence}{unfence}{settings}</clusternode>\n'
            )
        cman = '<cman two_node="1" expected_votes="1"/>' if len(self.variant.nodes) == 2 else "<cman/>"
        if self.variant.quorum_disk:
            cman = '<quorumd enabled="1" label="torture"/>'
        polling = ' status_poll_interval="2"' if self.variant.clones else ""
        probe = ' power_probe="1"' if self.variant.power_probe else ""
        device = f'<fencedevice name="fence" {self._render_fence_attributes(power)}/>'
        if self.added_device:
            device = f"<fencedevice {_render_attributes(self.added_device.items())}/>"
        totem = "" if adds_device else f'<totem token="{self.TOKEN_MS}"/>'
        daemon = f'<fence_daemon post_join_delay="{self.POST_JOIN_DELAY_S}"{probe}/>' * (
            not self.variant.site
        )
        # The command that adds the device raises the version of the first file by one.
        config_version = version - 1 if adds_device and not has_device else version
        path = self.directory / f"{version}.conf"
        path.write_text(f"""<cluster name="torture" config_version="{config_version}">
<clusternodes>{nodes}</clusternodes>
{cman}{totem}{daemon}
<fencedevices>{device * has_device}</fencedevices>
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


def _render_attributes(attributes: Iterable[tuple[str, str]]) -> str:
    return " ".join(f'{key}="{value}"' for key, value in attributes)


def _render_element(element: ResourceElement) -> str:
    attributes = _render_attributes(element.attributes)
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
