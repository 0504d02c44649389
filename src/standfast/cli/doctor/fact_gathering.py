"""Collects the input of `standfast doctor` from files, the daemon, kernel tables and installed programs."""

import ctypes
import grp
import os
import re
import shutil
import stat
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import structs

from standfast.cli.doctor import node_checks, readiness
from standfast.cli.doctor.boot_server import fetch_boot_server_status
from standfast.cli.doctor.findings import Finding, Grade
from standfast.cli.doctor.machine_checks import MachineFacts
from standfast.cli.doctor.probes import gather_machine_facts
from standfast.cli.doctor.sbd_checks import SBD_UNIT
from standfast.cli.doctor.security_checks import check_security_modes
from standfast.cli.doctor.settings_checks import check_agents_environment
from standfast.cli.doctor.shutdown_delay import find_delay_config_file
from standfast.cli.doctor.stalls import read_longest_stall
from standfast.cli.doctor.storage_checks import check_storage_requirements
from standfast.conf.checks.replication_checks import map_database_directories
from standfast.conf.corosync.ports import Port, Protocol, list_required_ports
from standfast.conf.fencing.fence_agent_quirks import is_fence_agent
from standfast.conf.last_usable_version import suggest_restore_command
from standfast.conf.load import LoadedConfig
from standfast.conf.model import Cluster
from standfast.conf.own_node import find_own_node
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.errors import UnreachableError
from standfast.linux.disk_space import list_required_writable_dirs, measure_disk_usage
from standfast.linux.distribution import read_distribution
from standfast.linux.fence_disk_io import describe_running_sbd
from standfast.linux.programs import SYSTEM_PATH, try_program
from standfast.linux.systemd import RUNTIME_UNIT_DIR, query_systemd
from standfast.operations.daemon_client import DaemonRequestSender, extract_status
from standfast.operations.takeover.environment_files import read_environment
from standfast.release import release
from standfast.resources.agent_call import AGENT_DIRECTORY
from standfast.this_machine.conf_file import read_archived_version, read_file
from standfast.this_machine.facts import find_fence_agent, load_with_machine_facts
from standfast.this_machine.node_settings import (
    find_name_override,
    find_setting,
    read_setting,
    read_settings_file,
)
from standfast.this_machine.site_environment import locate_site_environment
from standfast.this_machine.watchdog_choice import inspect_watchdog
from standfast.this_machine.watchdog_module import MODULE_VARIABLE, find_transient_module
from standfast.wire.control.daemon import DaemonReport, GetDaemon
from standfast.wire.control.fencing import FenceReport, GetFencing
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.paths import PREFIX_VARIABLE, VERSION_SUFFIX, list_config_versions, paths_under

UNIT = "standfastd.service"
KEY_FILE = "/etc/cluster/authkey"
ANSWER_S_MAX = 10.0  # timeout for the daemon and for version queries
_VERSION = re.compile(r"version '?(\d+(?:\.\d+)*)")
_TIMEX_BYTES = 512  # more than the kernel's struct timex, whose first field, 0, asks for a reading
_STATUS_OFFSET = 5 * ctypes.sizeof(ctypes.c_long)  # behind an int, padded, and four longs
_STA_UNSYNC = 0x0040


def gather_facts(ask: DaemonRequestSender, environ: Mapping[str, str]) -> node_checks.NodeFacts:
    """Collect the facts about this node without changing anything."""
    prefix = environ.get(PREFIX_VARIABLE, "")
    path = paths_under(prefix).cluster_conf
    conf, conf_error = _load_conf(path, environ)
    status, report, daemon_refusal = _fetch_daemon_status(ask)
    cluster = None if conf is None else conf.cluster
    watchdog = find_setting("STANDFAST_WATCHDOG", environ)
    sbd_settings = None if prefix or cluster is None else read_sbd_settings()
    return node_checks.NodeFacts(
        conf_path=path,
        conf=conf,
        conf_error=conf_error,
        restore_hint="" if cluster is not None else _suggest_restore(path, paths_under(prefix).versions),
        hostname=os.uname().nodename,
        wanted_name=find_name_override(environ),
        settings_file=read_settings_file(prefix),
        agents_environment=tuple(check_agents_environment(locate_site_environment(prefix))),
        status=status,
        report=report,
        fencing=_fetch_fence_report(ask) if report is not None and report.engine == "corosync" else None,
        daemon_refusal=daemon_refusal,
        watchdog_devices=tuple(sorted(str(device) for device in Path("/dev").glob("watchdog*"))),
        listeners=() if cluster is None else tuple(find_listeners(_list_corosync_ports(cluster))),
        has_group=_operator_group_exists(),
        agent_directory=AGENT_DIRECTORY,
        agent_files=count_executables_in_dir(Path(AGENT_DIRECTORY)),
        fence_agents=() if cluster is None else tuple(find_fence_agents(cluster, environ.get("PATH", ""))),
        unit_state=None if prefix else read_unit_state(),
        version=release(),
        delay_file="" if prefix else find_delay_config_file(),
        clock_synced=is_clock_synced(),
        corosync_version=read_corosync_version(environ.get("PATH", "")),
        key=None if prefix else inspect_corosync_key(Path(KEY_FILE)),
        machine=structs.replace(_probe_machine(conf, environ, path), distribution=read_distribution()),
        boot_server=None
        if prefix
        else fetch_boot_server_status(Path("/proc/cmdline").read_text(errors="replace")),
        disks=measure_disk_usage(
            paths_under(prefix), None if cluster is None else map_database_directories(cluster)
        ),
        offline_health=tuple(check_writable(prefix)) if status is None else (),
        services=tuple(readiness.grade_results(_collect_readiness(ask, status, cluster, environ), cluster)),
        storage_requirements=() if cluster is None else tuple(check_storage_requirements(cluster)),
        security_modes=() if prefix else tuple(check_security_modes(None if report is None else report.pid)),
        can_use_watchdog=not inspect_watchdog(environ).problem,
        watchdog_setting=watchdog,
        watchdog_module=read_setting(MODULE_VARIABLE, prefix),
        transient_module="" if prefix else find_transient_module(watchdog),
        sbd_settings=sbd_settings,
        is_sbd_running=bool(describe_running_sbd()),
        systemd_watchdog="" if prefix else read_systemd_watchdog(),
        longest_stall=read_longest_stall(prefix),
        has_drifted=status is not None
        and _has_conf_drifted(path, paths_under(prefix).versions, status.config_version),
    )


def _collect_readiness(
    ask: DaemonRequestSender, status: Status | None, cluster: Cluster | None, environ: Mapping[str, str]
) -> readiness.Results | None:
    """Return the daemon's results, or else those of a check without it. None means that neither is possible."""
    if status is not None and (results := readiness.fetch_daemon_results(ask, status)) is not None:
        return results
    if cluster is None or not cluster.rm.services:
        return {}
    prefix = environ.get(PREFIX_VARIABLE, "")
    if os.geteuid() != 0 and not prefix:  # files that only the daemon may read would count as faults
        return None
    me = find_own_node(cluster, find_name_override(environ), os.uname().nodename)
    return readiness.run_checker(paths_under(prefix).cluster_conf, me.name if me else "", environ)


def check_writable(prefix: str) -> Iterator[Finding]:
    """Yield an error if a directory of the node is read-only. A test write could hang, so none is made."""
    for directory in list_required_writable_dirs(paths_under(prefix), has_corosync=not prefix):
        with suppress(OSError):
            if os.statvfs(directory).f_flag & os.ST_RDONLY:
                yield Finding(
                    Grade.ERROR, "disks", f"{directory} is read-only", "check the kernel log: dmesg"
                )
                return


def _has_conf_drifted(path: str, versions: str, active: int) -> bool:
    """Return True if the file differs from the daemon's root-only copy of the active version."""
    try:
        return Path(path).read_bytes() != read_archived_version(
            f"{versions}/{active}{VERSION_SUFFIX}", BYTES_MAX
        )
    except OSError:
        return False  # another check says what is wrong with the file


def _suggest_restore(path: str, versions: str) -> str:
    try:
        kept = list_config_versions(path.name for path in Path(versions).iterdir())
    except OSError:
        return ""
    files = (f"{versions}/{version}{VERSION_SUFFIX}" for version in reversed(kept))
    return suggest_restore_command(path, files, lambda file: read_archived_version(file, BYTES_MAX))


def _probe_machine(conf: LoadedConfig | None, environ: Mapping[str, str], path: str) -> MachineFacts:
    if conf is None or conf.cluster is None or conf.document is None:
        return MachineFacts()
    return gather_machine_facts(conf.cluster, conf.document, environ, path)


def count_executables_in_dir(directory: Path) -> int | None:
    """Return the number of executable files in a directory, or None if it does not exist."""
    try:
        return sum(os.access(file, os.X_OK) and file.is_file() for file in directory.iterdir())
    except OSError:
        return None


def find_fence_agents(cluster: Cluster, path: str) -> Iterator[tuple[str, str]]:
    """Yield each configured fence agent with its path, or "" if it is not installed."""
    steps = [step for node in cluster.nodes for method in node.methods for step in method.steps]
    directories = os.pathsep.join(
        part for part in (path, SYSTEM_PATH, str(Path(sys.executable).parent)) if part
    )
    for agent in sorted({step.agent for step in steps}):
        yield agent, (is_fence_agent(agent) and find_fence_agent(agent, directories)) or ""


def inspect_corosync_key(path: Path) -> node_checks.CorosyncKeyInfo:
    """Return the metadata of corosync's key file without reading the key."""
    try:
        found = path.stat()
    except OSError as failure:
        return node_checks.CorosyncKeyInfo(path=str(path), refusal=failure.strerror or str(failure))
    return node_checks.CorosyncKeyInfo(
        path=str(path), mode=stat.S_IMODE(found.st_mode), uid=found.st_uid, length=found.st_size
    )


def read_corosync_version(path: str) -> str | None:
    """Return corosync's version: "" if it is not installed, None if it reports none."""
    program = shutil.which(node_checks.ENGINE_PROGRAM, path=f"{path}{os.pathsep}{SYSTEM_PATH}")
    if program is None:
        return ""
    done = try_program((program, "-v"), timeout_s=ANSWER_S_MAX)
    found = None if done is None else _VERSION.search(done.stdout)
    return None if found is None else found[1]


def read_sbd_settings() -> dict[str, str] | None:
    """Return the variables of sbd's environment file, or None if sbd is not enabled or the file is unreadable."""
    with suppress(OSError):
        if read_unit_state(SBD_UNIT) == "enabled":
            return read_environment(Path("/etc"), "sbd")
    return None


def read_unit_state(unit: str = UNIT) -> str | None:
    """Return the state of a systemd unit: "" for an unknown unit, None without systemd."""
    return query_systemd("is-enabled", unit, timeout_s=ANSWER_S_MAX) if RUNTIME_UNIT_DIR.is_dir() else None


def read_systemd_watchdog() -> str:
    """Return the watchdog device that systemd is set to keep alive, or "" if there is none."""
    if not RUNTIME_UNIT_DIR.is_dir():
        return ""
    said = (
        query_systemd("show", "--property=RuntimeWatchdogUSec,WatchdogDevice", timeout_s=ANSWER_S_MAX) or ""
    )
    properties = dict(line.partition("=")[::2] for line in said.splitlines())
    is_enabled = properties.get("RuntimeWatchdogUSec", "0") != "0"
    return properties.get("WatchdogDevice") or "/dev/watchdog0" if is_enabled else ""


def is_clock_synced() -> bool | None:
    """Return whether the kernel clock is synchronized (adjtimex(2)), or None if unknown."""
    timex = ctypes.create_string_buffer(_TIMEX_BYTES)
    if ctypes.CDLL(None, use_errno=True).adjtimex(timex) < 0:
        return None
    status = ctypes.c_int.from_buffer(timex, _STATUS_OFFSET).value
    return not status & _STA_UNSYNC


def _list_corosync_ports(cluster: Cluster) -> Iterator[Port]:
    """Return corosync's ports, without the daemon's."""
    return (port for port in list_required_ports(cluster) if port.protocol is Protocol.UDP)


def find_listeners(ports: Iterable[Port], proc: Path = Path("/proc")) -> Iterator[node_checks.PortListener]:
    """Yield each of the node's ports that is in use, with the program that has bound it."""
    for port in ports:
        if port.host is None:
            inodes = set(_find_socket_inodes(proc, port.protocol, port.port))
            programs = sorted({_find_socket_owner(proc, inode) for inode in inodes})
            yield from (node_checks.PortListener(port.port, port.protocol, program) for program in programs)


def _find_socket_inodes(proc: Path, protocol: str, port: int) -> Iterator[str]:
    """Yield the numbers of the sockets that are bound to a port."""
    for table in (f"{protocol}", f"{protocol}6"):
        try:
            lines = (proc / "net" / table).read_text().splitlines()[1:]
        except OSError:
            continue
        for fields in map(str.split, lines):
            if int(fields[1].rpartition(":")[2], 16) == port:
                yield fields[9]


def _find_socket_owner(proc: Path, inode: str) -> str:
    """Return the name of the program that has a socket, "" where that cannot be seen."""
    wanted = f"socket:[{inode}]"
    for process in proc.glob("[0-9]*"):
        with suppress(OSError):  # the process has exited or belongs to another user
            for descriptor in (process / "fd").iterdir():
                with suppress(OSError):
                    if os.readlink(descriptor) == wanted:  # noqa: PTH115 - the target is no path
                        return (process / "comm").read_text(errors="replace").strip()
    return ""


def _load_conf(path: str, environ: Mapping[str, str]) -> tuple[LoadedConfig | None, OSError | None]:
    try:
        return load_with_machine_facts(path, read_file(path, BYTES_MAX), environ), None
    except OSError as failure:
        return None, failure


def _fetch_daemon_status(
    ask: DaemonRequestSender,
) -> tuple[Status | None, DaemonReport | None, tuple[str, str]]:
    try:
        status = extract_status(ask(GetStatus(local=True), timeout_s=ANSWER_S_MAX))
        report = ask(GetDaemon(), timeout_s=ANSWER_S_MAX)
    except UnreachableError as failure:
        return None, None, (failure.problem, failure.remedy)
    return status, report if isinstance(report, DaemonReport) else None, ("", "")


def _fetch_fence_report(ask: DaemonRequestSender) -> FenceReport | None:
    try:
        answer = ask(GetFencing(), timeout_s=ANSWER_S_MAX)
    except UnreachableError:
        return None
    return answer if isinstance(answer, FenceReport) else None


def _operator_group_exists() -> bool:
    return any(entry.gr_name in {node_checks.GROUP, node_checks.SERVICE_GROUP} for entry in grp.getgrall())
