"""The health checks that read local files or ask the local corosync.

They run in a thread of their own, so that a hung disk or corosync blocks nothing else.
"""

import logging
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from ipaddress import ip_address
from pathlib import Path

from msgspec import Struct

from standfast.alerting.delivery_failures import read_delivery_failures
from standfast.cluster.explanation.cman_status import Addresses
from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.corosync.reload import ReloadRequirement, list_corosync_changes
from standfast.conf.fencing.device_files import list_device_files
from standfast.conf.host_names import list_host_names
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import read_node_addresses
from standfast.errors import StandfastError
from standfast.linux.diskless_node import are_settings_stored, list_unstored_device_files
from standfast.linux.files import read_file
from standfast.linux.systemd import DAEMON_UNIT
from standfast.linux.waiting import pause
from standfast.node.corosync.active_key import record_and_check_active_key
from standfast.node.corosync.running_corosync import PID_FILE, find_corosync_process
from standfast.this_machine.host_lookup import find_names_not_in_hosts_file
from standfast.this_machine.replaced_code import list_deleted_mapped_binaries
from standfast.wire.health import Check, WarningFields
from standfast.wire.paths import paths_under

NAMES_MAX = 3  # listed in one warning
_COROSYNC_PROCESSES = (
    (PID_FILE, "one node at a time: standfast node stop && standfast node start"),
    (
        Path("/run/corosync-qdevice/corosync-qdevice.pid"),
        "while all nodes are up: systemctl restart corosync-qdevice",
    ),
)
_UNIT_DIRECTORIES = ("etc/systemd/system", "usr/lib/systemd/system")
INTERVAL_S = 10.0

logger = logging.getLogger(__name__)


class ProbeContext(Struct, frozen=True, kw_only=True):
    """The input of a probe."""

    cluster: Cluster  # the active configuration
    document: str  # its text
    addresses: Addresses  # as the nodes' names resolve now
    nodename: str
    prefix: str  # as for wire.paths.paths_under
    path: str  # the agents' PATH
    has_corosync: bool


Probe = Callable[[ProbeContext], Iterable[WarningFields]]
"""Returns the current warnings of one check. It must be cheap and must not use the network."""


class ProbeRunner:
    """Runs the probes at intervals and keeps their latest warnings."""

    def __init__(self, get_context: Callable[[], ProbeContext], probes: Mapping[Check, Probe]) -> None:
        self._get_context = get_context
        self._probes = probes
        self._warnings: dict[Check, tuple[WarningFields, ...]] = dict.fromkeys(probes, ())

    def list_warnings(self) -> list[tuple[Check, WarningFields]]:
        """Return the latest results without blocking."""
        return [(check, warning) for check, found in self._warnings.items() for warning in found]

    def run_forever(self) -> None:
        """Probe until the process ends."""
        while True:
            self.run_once()
            pause(INTERVAL_S)

    def run_once(self) -> None:
        """Run each probe. One that fails keeps its previous result."""
        context = self._get_context()
        for check, probe in self._probes.items():
            try:
                self._warnings[check] = tuple(probe(context))
            except (OSError, MemoryError, CorosyncError, StandfastError) as failure:
                logger.debug("health.probe-failed", extra={"check": check, "reason": str(failure)})


def create_probes(*, has_corosync: bool) -> Mapping[Check, Probe]:
    """Return the probes for one daemon."""
    corosync: dict[Check, Probe] = {
        Check.KEY: probe_key_file_drift,
        Check.COROSYNC_SETTINGS: probe_corosync_conf_drift,
        Check.NAMES: probe_hosts_file,
    }
    return {
        **(corosync if has_corosync else {}),
        Check.RESTART: probe_outdated_processes,
        Check.START_AT_BOOT: probe_start_at_boot,
        Check.CONFIG_STORAGE: UnstoredFilesProbe(),
        Check.ALERT_DELIVERY: lambda context: read_delivery_failures(paths_under(context.prefix).state_dir),
    }


class UnstoredFilesProbe:
    """Warns if a diskless node has settings that no boot server has stored, in two probes in a row."""

    def __init__(self) -> None:
        self._was_stored = True

    def __call__(self, context: ProbeContext) -> Iterator[WarningFields]:
        """Yield the warning, if it is due."""
        if files := list_unstored_device_files(context.prefix, list_device_files(context.cluster)):
            yield WarningFields(
                f"a fence device needs {files[0]}, which exists only in RAM on this diskless node",
                "move it to /etc/cluster, and name it with: standfast fence device set",
            )
        was_stored, self._was_stored = self._was_stored, are_settings_stored(context.prefix)
        if not (was_stored or self._was_stored):
            yield WarningFields(
                "a changed file exists only in RAM on this diskless node: no boot server has confirmed storing it, "
                "so a reboot would undo the change",
                "run on the boot server: standfast boot check",
            )


def probe_hosts_file(context: ProbeContext) -> Iterator[WarningFields]:
    """Warn of host names in cluster.conf that /etc/hosts lacks."""
    if names := find_names_not_in_hosts_file(list_host_names(context.cluster)):
        yield WarningFields(
            f"it depends on DNS for {_format_truncated_names(names)}", "add these names to /etc/hosts"
        )


def probe_key_file_drift(context: ProbeContext) -> Iterator[WarningFields]:
    """Warn if the key file is not the key in use."""
    if warning := record_and_check_active_key(context.cluster):
        yield warning


def probe_corosync_conf_drift(context: ProbeContext) -> Iterator[WarningFields]:
    """Warn if corosync would restart with addresses or settings that the running cluster does not have."""
    cluster = context.cluster
    running = read_node_addresses(len(cluster.nodes), len(list_link_ports(cluster)))
    for node in cluster.nodes:
        used = [ip_address(address) for address in running.get(node.nodeid, {}).values()]
        resolved = context.addresses.get(node.nodeid, ())
        if len(used) == len(resolved) and used != [ip_address(address) for address in resolved]:
            yield WarningFields(
                f"{node.name} now resolves to {', '.join(resolved)}, but corosync uses {', '.join(map(str, used))}",
                "correct /etc/hosts or DNS, or stop all nodes and start them again",
            )
            break
    yield from describe_restart_only_changes(context)


def describe_restart_only_changes(context: ProbeContext) -> Iterator[WarningFields]:
    """Warn of a newer, inactive cluster.conf with a change that corosync accepts only at startup."""
    path = paths_under(context.prefix).cluster_conf
    data = read_file(Path(path))
    stored = None if data == context.document.encode() else _parse_cluster_conf(data)
    if stored is None or stored.config_version <= context.cluster.config_version:
        return
    for change in list_corosync_changes(context.cluster, stored)[:1]:
        if change.effect in {ReloadRequirement.STOP, ReloadRequirement.RESTART}:
            yield WarningFields(
                f"{path} has an inactive change that needs a full cluster stop ({change.summary})",
                f"undo it before this node restarts, or apply it: standfast config apply --full-stop {path}",
            )


def probe_outdated_processes(context: ProbeContext) -> Iterator[WarningFields]:
    """Warn of cluster processes that still run a replaced program or library."""
    processes = [("standfastd", os.getpid(), "services keep running during: standfast node restart-daemon")]
    for pid_file, remedy in _COROSYNC_PROCESSES if context.has_corosync else ():
        if running := find_corosync_process(pid_file):
            with running:
                processes.append((pid_file.stem, running.pid, remedy))
    for name, pid, remedy in processes:
        if replaced := list_deleted_mapped_binaries(pid):
            yield WarningFields(
                f"a restart of {name} is due: it still runs the old {_format_truncated_names(replaced)}",
                remedy,
            )


def probe_start_at_boot(context: ProbeContext) -> Iterator[WarningFields]:
    """Warn if systemd runs this daemon, but would not start it at boot. In a lab, systemd does not run it.

    It looks for the link that enables the unit, which is much cheaper than running systemctl.
    """
    root = Path(context.prefix or "/")
    if DAEMON_UNIT.encode() not in read_file(root / "proc/self/cgroup"):
        return
    dependencies = (path for name in _UNIT_DIRECTORIES for path in (root / name).glob("*.target.*"))
    if not any(os.path.lexists(directory / DAEMON_UNIT) for directory in dependencies):
        yield WarningFields(
            "it will not rejoin after a reboot, because standfastd is disabled",
            "unless that is intended, run on that node: systemctl enable standfastd",
        )


@lru_cache(maxsize=1)
def _parse_cluster_conf(data: bytes) -> Cluster | None:
    return load("cluster.conf", data).cluster


def _format_truncated_names(names: Sequence[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    return ", ".join(names[:NAMES_MAX]) + more
