"""PostgreSQL under Standfast and under Patroni, side by side on the nodes of one lab.

Source: the Patroni documentation, "YAML Configuration Settings" and "Patroni REST API".
"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from bench.machines.usage import is_corosync
from bench.managers.manager import must
from bench.managers.pacemaker import download
from tests.support.drills import drill_nodes

from standfast.devtools.emulated.kernel_package import get_cache_directory
from standfast.lab import postgresql
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, read_status, wait_until_ready
from standfast.wire.control.replicas import FailoverRisk

NODES = ("vapp1", "vapp2", "vapp3")
PATRONI_VERSION = "4.1.5"
WAIT_S = 300.0
SHARED_BUFFERS = "256MB"  # room for the dirty pages of one part


class StandfastDatabase:
    """What `standfast service adopt postgresql` sets up, with corosync, and with power fencing or `requires=quorum`."""

    name = "Standfast"
    port = 5432

    def __init__(self, lab: Lab, archive: Path | None = None, *, has_fencing: bool = True) -> None:
        self._has_fencing = has_fencing
        self._is_drilled = False
        self._lab, self._nodes, self._settings = lab, list_nodes(lab), prepare_settings(archive)
        self.data = f"/var/lib/postgresql/{postgresql.find_version()}/main"

    def create(self) -> None:
        """Start all nodes and replicate the first one's server."""
        self.start_cluster()
        options = () if self._has_fencing else ("--requires", "quorum")
        command = (*postgresql.build_adopt_command(self._lab), *options, "--yes")
        self._lab.node(NODES[0]).run(command, timeout_s=WAIT_S, check=True)

    def start_cluster(self) -> None:
        """Start all nodes, each with a server of its own."""
        postgresql.create_servers(self._lab)
        version = postgresql.find_version()
        for setting in self._settings.items():
            must(self._lab.node(NODES[0]), ("pg_conftool", str(version), "main", "set", *setting))
        must(self._lab.node(NODES[0]), ("pg_ctlcluster", str(version), "main", "restart"))
        for node in self._nodes:
            path = self._lab.place.cluster_conf(node)
            text, count = re.subn(
                "<totem [^>]*/>", "", path.read_text()
            )  # the lab's timers are not the defaults
            assert count == 1
            if not self._has_fencing:
                text = re.sub(r"<(fence|fencedevices)>.*?</\1>", "", text, flags=re.DOTALL)
            # A fenced node stays off until the measurement is over.
            path.write_text(text.replace(' port="', ' action="off" port="'))
            self.start(node)
        assert not (obstacle := wait_until_ready(self._lab, WAIT_S)), obstacle

    def start(self, node: str) -> None:
        """Start the daemons of a node."""
        self._lab.operate_daemon(node, DaemonAction.START)

    def set_power_probe(self, bring_back: Callable[[str], None], *, is_on: bool) -> None:
        """Turn the power probe on or off, and prove the fence device. `bring_back` starts a drilled node."""
        node = self._lab.node(NODES[0])
        must(node, ("standfast", "config", "set", f"power_probe={is_on:d}"))
        if is_on and not self._is_drilled:
            drill_nodes(self._lab, self._nodes, bring_back)
            self._is_drilled = True
        must(node, ("standfast", "fence", "check"))

    def find_roles(self) -> tuple[str, str] | None:
        """Return the primary and a synchronous standby, or None unless all copies are healthy."""
        status = read_status(self._lab, NODES[0], WAIT_S)
        if status is None or not status.replicas or status.replicas[0].failover is not FailoverRisk.SAFE:
            return None
        (clone,) = status.replicas
        standbys = [copy.node for copy in clone.copies if copy.is_synchronous and copy.is_eligible]
        return (
            (clone.primary, standbys[0]) if clone.primary and len(standbys) == len(self._nodes) - 1 else None
        )

    def switch_over(self, primary: str, target: str) -> None:
        """Request a switchover."""
        must(self._lab.node(primary), ("standfast", "service", "move", "postgresql", target))

    def name_process(self, command_line: str) -> str:
        """Return the part of this system that a process belongs to, or ""."""
        if is_corosync(command_line):
            return "corosync"
        modules = {"node.daemon": "daemon", "agents.": "agent helpers"}
        return next((part for module, part in modules.items() if f"standfast.{module}" in command_line), "")


class PatroniDatabase:
    """Patroni with its default timers and synchronous mode, and an etcd member on each node."""

    name = "Patroni"
    port = 5433
    data = "/var/lib/postgresql/patroni"
    api_port = 8009
    has_etcd = True
    timers: tuple[tuple[str, int], ...] = ()

    def __init__(self, lab: Lab, directory: Path, archive: Path | None) -> None:
        """`directory` must be readable by the user postgres."""
        self._lab, self._directory = lab, directory
        self._nodes, self._settings = list_nodes(lab), prepare_settings(archive)
        self._addresses = {machine.name: lab.network.address(machine) for machine in lab.layout().machines}

    def create(self) -> None:
        """Start all nodes. The first one to get the lock creates the database."""
        shutil.copytree(install_patroni(), self._directory, symlinks=True)
        for node in self._nodes:
            config = build_patroni_config(type(self), node, self._addresses, self._settings)
            (self._directory / f"{node}.yml").write_text(json.dumps(config))
            self.start(node)

    def start(self, node: str) -> None:
        """Start etcd and Patroni on a node."""
        etcd = build_etcd_command(self._directory, node, self._addresses, f"{self.data}.etcd")
        patroni = f"{Path(sys.executable).resolve()} -m patroni {self._directory}/{node}.yml"
        as_postgres = "setpriv --reuid=postgres --regid=postgres --init-groups --reset-env"
        for command in (
            *([etcd] if self.has_etcd else []),
            f"env PYTHONPATH={self._directory}/python {patroni}",
        ):
            script = f"cd /; setsid --fork {as_postgres} {command} >>{self._directory}/{node}.log 2>&1"
            must(self._lab.node(node), ("sh", "-c", script))

    def find_roles(self) -> tuple[str, str] | None:
        """Return the primary and a synchronous standby, or None unless all copies are healthy."""
        with suppress(ValueError, KeyError):
            members = json.loads(self._request(NODES[0], "cluster"))["members"]
            roles = {one["role"]: one["name"] for one in members}
            if sorted(one["state"] for one in members) == [
                "running",
                *["streaming"] * (len(self._nodes) - 1),
            ]:
                return roles["leader"], roles["sync_standby"]
        return None

    def switch_over(self, primary: str, target: str) -> None:
        """Request a switchover."""
        answer = self._request(
            primary, "switchover", "--data", json.dumps({"leader": primary, "candidate": target})
        )
        assert answer.startswith("Success"), answer

    def name_process(self, command_line: str) -> str:
        """Return the part of this system that a process belongs to, or ""."""
        if Path(command_line.split(maxsplit=1)[0]).name == "etcd":
            return "etcd"
        return "Patroni" if " -m patroni " in command_line else ""

    def _request(self, node: str, path: str, *options: str) -> str:
        url = f"http://{self._addresses[node]}:{self.api_port}/{path}"
        return self._lab.core.run(
            ("curl", "--silent", "--noproxy", "*", *options, url), timeout_s=WAIT_S
        ).stdout


class TunedPatroniDatabase(PatroniDatabase):
    """A second Patroni cluster with the shortest timers that Patroni allows. It uses the first one's etcd."""

    name = "Patroni with its shortest timers"
    port = 5434
    data = "/var/lib/postgresql/tuned"
    api_port = 8010
    has_etcd = False
    timers = (("ttl", 20), ("loop_wait", 1), ("retry_timeout", 3))


def build_etcd_command(installation: Path, node: str, addresses: Mapping[str, str], data: str) -> str:
    """Return the command line of one etcd member. `installation` is a copy of `install_patroni`'s directory."""
    urls = {name: f"http://{address}" for name, address in addresses.items()}
    members = ",".join(f"{name}={url}:2380" for name, url in urls.items())
    return (
        f"{installation}/usr/bin/etcd --name {node} --data-dir {data} --initial-cluster {members} "
        f"--listen-peer-urls {urls[node]}:2380 --initial-advertise-peer-urls {urls[node]}:2380 "
        f"--listen-client-urls {urls[node]}:2379 --advertise-client-urls {urls[node]}:2379"
    )


def build_patroni_config(
    kind: type[PatroniDatabase], node: str, addresses: Mapping[str, str], server_settings: Mapping[str, str]
) -> dict[str, Any]:
    """Return the configuration of one member. `addresses` has those of all nodes."""
    api, server = (f"{addresses[node]}:{port}" for port in (kind.api_port, kind.port))
    settings = dict(server_settings)
    restore = settings.pop("restore_command", "")
    return {
        "scope": f"bench{kind.port}",
        "name": node,
        "restapi": {"listen": api, "connect_address": api},
        "etcd3": {"hosts": [f"{addresses[name]}:2379" for name in addresses]},
        "watchdog": {"mode": "off"},
        "bootstrap": {
            "dcs": {"synchronous_mode": True, "postgresql": {"use_pg_rewind": True}, **dict(kind.timers)},
            "initdb": ["no-sync", {"locale": "C.UTF-8"}, {"wal-segsize": "1"}],
        },
        "postgresql": {
            "listen": server,
            "connect_address": server,
            "data_dir": kind.data,
            "bin_dir": f"/usr/lib/postgresql/{postgresql.find_version()}/bin",
            "pgpass": f"{kind.data}.pgpass",
            "authentication": {
                "superuser": {"username": "postgres"},
                "replication": {"username": "replicator"},
            },
            "parameters": {
                "unix_socket_directories": "/var/lib/postgresql",
                **settings,
            },
            "recovery_conf": {"restore_command": restore} if restore else {},
            "pg_hba": ["local all all peer", "host all,replication all samenet trust"],
        },
    }


def list_nodes(lab: Lab) -> tuple[str, ...]:
    """Return the names of the lab's nodes."""
    return tuple(machine.name for machine in lab.layout().machines)


def prepare_settings(archive: Path | None) -> dict[str, str]:
    """Return the server settings of either system, and create the directory of its WAL archive, if it has one."""
    settings = {
        "shared_buffers": SHARED_BUFFERS,
        "wal_keep_size": "512MB",
    }  # a rewind needs the WAL of a load
    if archive is None:
        return settings
    archive.mkdir()
    shutil.chown(archive, "postgres")
    return settings | {
        "archive_mode": "on",
        "archive_command": f"new=$(mktemp -p {archive}) && cp %p $new && mv $new {archive}/%f",
        "restore_command": f"cp {archive}/%f %p",
    }


def install_patroni() -> Path:
    """Return a directory in the cache with Patroni from PyPI and Debian's etcd, and fill it if necessary."""
    cached = get_cache_directory(os.environ) / f"patroni-{PATRONI_VERSION}-{sys.implementation.cache_tag}"
    if not cached.exists():
        new = cached.with_name(f"{cached.name}.new")
        shutil.rmtree(new, ignore_errors=True)
        download(new / "packages", ("--reinstall", "etcd-server"))
        for package in new.glob("packages/etcd-server*.deb"):
            subprocess.run(("dpkg-deb", "--extract", package, new), check=True)
        shutil.rmtree(new / "packages")
        pip = (
            sys.executable,
            "-m",
            "pip",
            "install",
            "--quiet",
            "--no-warn-conflicts",
            f"--target={new}/python",
        )
        subprocess.run((*pip, f"patroni[etcd3,psycopg2-binary]=={PATRONI_VERSION}"), check=True)
        new.rename(cached)
    return cached
