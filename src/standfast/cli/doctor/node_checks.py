"""The node checks of `standfast doctor`, one function per subject.

Pure: `standfast.cli.doctor.fact_gathering` gathers the facts, `standfast.cli.doctor.doctor` prints what comes of them.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec import Struct

from standfast.alerting.problem_text import describe_remedy, summarize_problem
from standfast.cli.doctor.boot_server import BootServerStatus, check_boot_server
from standfast.cli.doctor.findings import Finding, Grade
from standfast.cli.doctor.machine_checks import MachineFacts, check_machine_facts
from standfast.cli.doctor.power_probe import assess_power_probe
from standfast.cli.doctor.sbd_checks import check_sbd, is_same_watchdog, report_disabled_sbd
from standfast.cli.doctor.settings_checks import check_settings_file
from standfast.cli.doctor.shutdown_delay import explain_short_delay
from standfast.cli.doctor.stalls import Stall, assess_stall
from standfast.cli.doctor.storage_checks import check_storage_status
from standfast.conf.checks.remedies import REMEDIES
from standfast.conf.fencing.fence_effects import needs_sbd_daemon
from standfast.conf.fencing.race import has_delay
from standfast.conf.fencing.self_fencing import find_driver_setting, find_plan
from standfast.conf.load import LoadedConfig
from standfast.conf.model import Cluster, is_fencing_required
from standfast.conf.own_node import find_own_node
from standfast.linux.disk_space import FilesystemUsage
from standfast.linux.distribution import suggest_install
from standfast.this_machine.watchdog_module import MODULE_VARIABLE
from standfast.wire.control.daemon import DaemonReport
from standfast.wire.control.fencing import FenceReport
from standfast.wire.control.protocol import Status
from standfast.wire.health import Check, ProblemKind, Severity, decode_fields
from standfast.wire.storage import find_warning_item

COROSYNC_MAJOR = "3"
KEY_BYTES_MIN, KEY_BYTES_MAX = 128, 4096  # corosync.conf(5), keyfile
KEY_MODE = 0o600
GROUP, SERVICE_GROUP = "standfast", "standfast-services"
MANUAL_AGENTS = frozenset({"fence_manual", "fence_ack_manual"})
_NO_FENCE_METHOD = "I41"  # its usual remedy offers watchdog fencing
_ADD_DEVICE = "add a fence device with: standfast fence device add"
_LOAD_WATCHDOG = (
    f"set STANDFAST_WATCHDOG=/dev/watchdog and {MODULE_VARIABLE}=softdog (or its hardware's driver) in "
    "/etc/default/standfast, and restart the daemon"
)
ENGINE_PROGRAM = "corosync"
SHUTDOWN_S_MIN = 60.0  # a shorter wait for this node is not enough for most services


class CorosyncKeyInfo(Struct, frozen=True, kw_only=True):
    """Metadata of corosync's key file. `refusal` is the system error if it cannot be inspected, otherwise ""."""

    path: str
    refusal: str = ""
    mode: int = KEY_MODE
    uid: int = 0
    length: int = 0


class PortListener(Struct, frozen=True):
    """A bound port. `program` is "" if only root could identify the process."""

    port: int
    protocol: str
    program: str


class NodeFacts(Struct, frozen=True, kw_only=True):
    """The input of all node checks. A field is None if its value could not be determined."""

    conf_path: str
    conf: LoadedConfig | None
    conf_error: OSError | None = None  # why the file cannot be read
    restore_hint: str = ""  # how to replace an unusable file with a previously active version
    hostname: str
    wanted_name: str = ""  # the name that the operator gave this node
    settings_file: bytes = b""  # /etc/default/standfast
    agents_environment: tuple[Finding, ...] = ()
    status: Status | None
    report: DaemonReport | None
    fencing: FenceReport | None = None  # only on corosync
    daemon_refusal: tuple[str, str] = ("", "")  # why the daemon does not answer, and the remedy
    watchdog_devices: tuple[str, ...] = ()
    listeners: tuple[PortListener, ...] = ()
    has_group: bool
    agent_directory: str
    agent_files: int | None  # executable files in it
    fence_agents: tuple[tuple[str, str], ...] = ()  # name and path ("" if not installed)
    unit_state: str | None = None  # of the daemon's unit, as `systemctl is-enabled` has it; "": there is none
    version: str = ""  # of the package that is installed
    delay_file: str = ""  # the file that tells logind how long a shutdown waits
    clock_synced: bool | None
    corosync_version: str | None  # "" where it is not installed
    key: CorosyncKeyInfo | None
    machine: MachineFacts = MachineFacts()
    boot_server: BootServerStatus | None = None  # None: this machine has a disk
    disks: tuple[FilesystemUsage, ...] = ()
    offline_health: tuple[Finding, ...] = ()  # in place of the health warnings, while the daemon is down
    services: tuple[Finding, ...] = ()  # the results of the readiness check
    storage_requirements: tuple[Finding, ...] = ()
    security_modes: tuple[Finding, ...] = ()
    can_use_watchdog: bool = True  # as `standfast fence watchdog enable` judges this machine
    watchdog_setting: str = ""  # STANDFAST_WATCHDOG
    watchdog_module: str = ""  # STANDFAST_WATCHDOG_MODULE
    transient_module: str = ""  # the module that provides the watchdog, if nothing loads it at boot
    sbd_settings: dict[str, str] | None = None  # None unless sbd is enabled
    is_sbd_running: bool = False
    systemd_watchdog: str = ""  # the device that RuntimeWatchdogSec applies to
    longest_stall: Stall | None = None
    has_drifted: bool = False  # the file has the active version number but different content

    @property
    def cluster(self) -> Cluster | None:
        """The configuration on this node's disk, None where it cannot be used."""
        return None if self.conf is None else self.conf.cluster

    @property
    def watchdog(self) -> str:
        """The watchdog device that the daemon uses, or would use if it ran; "" for none."""
        if self.report is not None:
            return self.report.watchdog
        return "" if self.watchdog_setting == "none" else self.watchdog_setting

    @property
    def needs_corosync(self) -> bool:
        """Whether this node's engine is corosync, as far as one can tell."""
        return self.report is None or self.report.engine == ENGINE_PROGRAM


def run_node_checks(facts: NodeFacts) -> tuple[Finding, ...]:
    """Run all checks and return the findings in display order."""
    health = facts.offline_health if facts.status is None else tuple(convert_health_warnings(facts.status))
    degraded = {finding.subject for finding in health}
    direct = (finding for check in CHECKS for finding in check(facts))
    return *(
        finding for finding in direct if finding.grade is not Grade.OK or finding.subject not in degraded
    ), *health


_ERRORS = frozenset({Check.QUORUM_DEVICE, Check.DISK_FAILURE, Check.SHARED_ROOT, Check.KEY})
_CHECKED_DIRECTLY = frozenset({Check.DISK_SPACE, Check.CONFIG_DRIFT, Check.PROGRAMS})  # also without a daemon
_SUBJECTS: dict[str, str] = {
    "": "health",
    Check.DISK_FAILURE: "disks",
    Check.DISK_SPACE: "disks",
    Check.DNS: "names",
    Check.KEY: "corosync key",
    Check.PROGRAMS: "packages",
}


def convert_health_warnings(status: Status) -> Iterator[Finding]:
    """Yield a finding for each health warning. Those of other nodes name the node and are never errors."""
    local = {node.name for node in status.nodes if node.local}
    for warning in status.health:
        is_local = warning.node in local
        if warning.check == Check.START_AT_BOOT:
            continue  # it may be intended, so it changes the exit status only on its own node: check_start_at_boot
        if not (is_local and warning.check in _CHECKED_DIRECTLY):
            fields = decode_fields(warning.text, warning.fields)
            what = fields.problem if is_local else f"{warning.node}: {fields.problem}"
            item = find_warning_item(status.storage, warning.node, fields)
            is_serious = warning.check in _ERRORS or (item is not None and item.is_unusable)
            grade = Grade.ERROR if is_local and is_serious else Grade.WARNING
            yield Finding(
                grade, _SUBJECTS.get(warning.check, warning.check.replace("-", " ")), what, fields.remedy
            )


def choose_exit_status(findings: Sequence[Finding]) -> int:
    """Return 0 if all checks passed, 1 for warnings, 2 for errors."""
    grades = {finding.grade for finding in findings}
    return 2 if Grade.ERROR in grades else 1 if Grade.WARNING in grades else 0


def check_host_and_boot_server(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the machine matches its cluster.conf and that its boot server could boot it again."""
    yield from check_machine_facts(facts.machine)
    if facts.boot_server is not None:
        yield from check_boot_server(facts.boot_server, facts.status.config_version if facts.status else None)


def check_conf(facts: NodeFacts) -> Iterator[Finding]:
    """Check that cluster.conf is readable and valid."""
    if facts.conf is None:
        yield _explain_unreadable_conf(facts)
        return
    cluster = facts.conf.cluster
    if cluster is None:
        for line, finding in zip(facts.conf.lines, facts.conf.findings, strict=True):
            yield Finding(Grade.ERROR, "cluster.conf", line, REMEDIES[finding.code])
        if facts.restore_hint:
            yield Finding(
                Grade.ERROR, "cluster.conf", f"{facts.conf_path} cannot be used", facts.restore_hint
            )
        return
    for line, finding in zip(facts.conf.lines, facts.conf.findings, strict=True):
        needs_device = finding.code == _NO_FENCE_METHOD and not facts.can_use_watchdog
        yield Finding(
            Grade.WARNING, "cluster.conf", line, _ADD_DEVICE if needs_device else REMEDIES[finding.code]
        )
    yield Finding(Grade.OK, "cluster.conf", f"version {cluster.config_version} is valid")


def _explain_unreadable_conf(facts: NodeFacts) -> Finding:
    """Suggest a new file only if there is none. One that this user may not read can be in perfect order."""
    error = facts.conf_error
    what = f"{facts.conf_path}: {getattr(error, 'strerror', None) or error}"
    if isinstance(error, PermissionError):
        return Finding(Grade.WARNING, "cluster.conf", what, "run this command as root to check it")
    remedy = "copy it from another node"
    if isinstance(error, FileNotFoundError):
        remedy += ", or create a cluster with: standfast cluster setup"
    return Finding(Grade.ERROR, "cluster.conf", what, facts.restore_hint or remedy)


def check_membership_in_conf(facts: NodeFacts) -> Iterator[Finding]:
    """Check that cluster.conf lists this node and matches the daemon's configuration."""
    cluster, status = facts.cluster, facts.status
    if cluster is None:
        return
    if status is not None:
        found = next((node for node in cluster.nodes if node.nodeid == status.local), None)
        name = f"node {status.local}"
    else:
        found = find_own_node(cluster, facts.wanted_name, facts.hostname)
        name = f'"{facts.wanted_name or facts.hostname}"'
    if found is None:
        listed = ", ".join(node.name for node in cluster.nodes)
        remedy = "add it with: standfast node add, or name the node with --name or CMAN_NODENAME in /etc/default/standfast"
        yield Finding(Grade.ERROR, "this node", f"{name} is not among the configured nodes: {listed}", remedy)
    else:
        yield Finding(Grade.OK, "this node", f"{found.name}, node id {found.nodeid}")
    if status is not None and status.config_version != cluster.config_version:
        what = f"version {status.config_version} is active, but the file has version {cluster.config_version}"
        yield Finding(
            Grade.WARNING, "this node", what, "activate the newer one with: standfast config apply FILE"
        )
    elif facts.has_drifted:
        number = cluster.config_version
        what = (
            f"{facts.conf_path} differs from the active version {number} but has the same number, so it is "
            "ignored"
        )
        remedy = "see: standfast config diff; then activate it with a higher config_version, or copy another node's file"
        yield Finding(Grade.WARNING, "this node", what, remedy)


def check_daemon(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the daemon responds, is quorate and is synchronized."""
    status = facts.status
    if status is None:
        what, remedy = facts.daemon_refusal
        yield Finding(Grade.ERROR, "daemon", what, remedy or "standfast node start")
        return
    standing = "" if facts.report is None else f" ({facts.report.standing})"
    if not status.quorate:
        yield Finding(
            Grade.ERROR, "daemon", f"no quorum{standing}", "start more nodes, or repair the network"
        )
    elif not status.synced:
        remedy = "if this persists, check the logs of all nodes"
        yield Finding(Grade.WARNING, "daemon", f"not synchronized{standing}", remedy)
    else:
        yield Finding(Grade.OK, "daemon", f"running and quorate{standing}")
    for problem in status.problems or ():
        is_urgent = problem.severity is not Severity.HINT
        # Missing devices have a check of their own, which also works without a daemon.
        if problem.place.page == "fencing" and is_urgent and problem.kind != ProblemKind.FENCE_DEVICE_MISSING:
            yield Finding(
                Grade.WARNING if problem.kind == ProblemKind.FENCE_DEVICE_UNTESTED else Grade.ERROR,
                "fencing",
                summarize_problem(problem),
                describe_remedy(problem) or "see: standfast status",
            )


def check_daemon_version_current(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the running daemon has the version of the installed package."""
    if facts.report is None or facts.report.version == facts.version:
        return
    what = (
        f"the daemon still runs {facts.report.version or 'an earlier release'}, but {facts.version} is "
        "installed"
    )
    yield Finding(Grade.WARNING, "release", what, "run standfast node restart-daemon; services keep running")


def check_watchdog(facts: NodeFacts) -> Iterator[Finding]:
    """Check that a watchdog exists and that the daemon uses it and sends keepalives."""
    report = facts.report
    there = ", ".join(facts.watchdog_devices)
    if report is None and not facts.watchdog_setting and _chooses_watchdog(facts):
        return
    if _needs_watchdog(facts) and not facts.watchdog:
        remedy = "set STANDFAST_WATCHDOG=/dev/watchdog in /etc/default/standfast, and restart the daemon"
        yield Finding(
            Grade.ERROR, "watchdog", "this node's fence device needs a watchdog, but none is set", remedy
        )
    elif report is None:
        if not there and not (facts.watchdog and facts.watchdog_module):
            remedy = _LOAD_WATCHDOG
            grade = Grade.ERROR if _needs_watchdog(facts) else Grade.WARNING
            yield Finding(grade, "watchdog", "no watchdog device found", remedy)
    elif not report.watchdog:
        what = f"{there} exists but is not used" if there else "no watchdog device found"
        device = facts.watchdog_devices[0] if there else "/dev/watchdog"
        remedy = f"set STANDFAST_WATCHDOG={device} in /etc/default/standfast, and restart the daemon"
        remedy = remedy if there else _LOAD_WATCHDOG
        yield Finding(Grade.WARNING, "watchdog", f"{what}; this node will not be reset if it hangs", remedy)
    elif not report.is_petted:
        what = f"{report.watchdog} no longer receives keepalives; this node is about to be reset"
        yield Finding(Grade.ERROR, "watchdog", what, "see the daemon's log for the reason")
    elif name := _find_own_name_if_drill_is_needed(facts):
        what = f"{report.watchdog} is unproven: no drill has shown that it resets this node"
        yield Finding(Grade.WARNING, "watchdog", what, f"run on another node: standfast fence drill {name}")
    else:
        what = f"{report.watchdog} resets this node {report.watchdog_ms // 1000} s after it hangs"
        yield Finding(Grade.OK, "watchdog", what)


def check_systemd_watchdog(facts: NodeFacts) -> Iterator[Finding]:
    """Check that systemd does not keep the daemon's watchdog alive, which it does as soon as the device is free."""
    if is_same_watchdog(facts.watchdog, facts.systemd_watchdog):
        yield Finding(
            Grade.ERROR,
            "watchdog",
            f"systemd is also set to use {facts.watchdog}, and would prevent the reset of this node",
            "set RuntimeWatchdogSec=0 in /etc/systemd/system.conf, and run: systemctl daemon-reexec",
        )


def check_watchdog_module(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the watchdog's driver is loaded again after a reboot."""
    if (module := facts.transient_module) and module != facts.watchdog_module.replace("-", "_"):
        what = f"nothing loads {module} at boot, so the daemon will not start after a reboot"
        yield Finding(
            Grade.WARNING, "watchdog", what, f"set {MODULE_VARIABLE}={module} in /etc/default/standfast"
        )


def check_sbd_enabled(facts: NodeFacts) -> Iterator[Finding]:
    """Check that a node that fence_sbd fences has an sbd daemon."""
    if (cluster := facts.cluster) is None or facts.sbd_settings is not None or facts.is_sbd_running:
        return
    me = find_own_node(cluster, facts.wanted_name, facts.hostname)
    if me is not None and needs_sbd_daemon(cluster, me.nodeid):
        yield report_disabled_sbd()


def _chooses_watchdog(facts: NodeFacts) -> bool:
    if (cluster := facts.cluster) is None:
        return False
    me = find_own_node(cluster, facts.wanted_name, facts.hostname)
    return me is not None and bool(find_driver_setting(cluster, me.nodeid))


def _find_own_name_if_drill_is_needed(facts: NodeFacts) -> str | None:
    if facts.cluster is None or facts.fencing is None:
        return None
    me = find_own_node(facts.cluster, facts.wanted_name, facts.hostname)
    unproven = {row.name for row in facts.fencing.nodes if row.needs_watchdog_drill}
    return me.name if me is not None and me.name in unproven else None


def _needs_watchdog(facts: NodeFacts) -> bool:
    if (cluster := facts.cluster) is None:
        return False
    me = find_own_node(cluster, facts.wanted_name, facts.hostname)
    return me is not None and find_plan(cluster, me.nodeid) is not None


def check_memory_protection(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the daemon's memory is locked and that it is protected from the OOM killer."""
    report = facts.report
    if report is None:
        return
    faults: list[str] = []
    if report.memory_refusal:
        faults.append(f"the daemon's memory is not locked ({report.memory_refusal})")
    if report.oom_score_adj > -1000:
        faults.append(f"its oom_score_adj is {report.oom_score_adj}, not -1000")
    if faults:
        remedy = "start it as root, with CAP_IPC_LOCK and CAP_SYS_RESOURCE, as its unit does"
        yield Finding(Grade.WARNING, "memory", "; ".join(faults), remedy)
    else:
        yield Finding(
            Grade.OK, "memory", "the daemon's memory is locked, and it is protected from the OOM killer"
        )


def check_start_at_boot(facts: NodeFacts) -> Iterator[Finding]:
    """Check that systemd, if present, starts the daemon at boot."""
    if facts.unit_state == "enabled":
        yield Finding(Grade.OK, "start at boot", "systemd starts the daemon and restarts it after a crash")
    elif facts.unit_state == "":
        what = "the daemon has no systemd unit and will not start after a reboot or a crash"
        remedy = "install its unit as docs/start/installation.md says, then: systemctl enable standfastd"
        yield Finding(Grade.WARNING, "start at boot", what, remedy)
    elif facts.unit_state is not None:
        what = f"the daemon's unit is {facts.unit_state}; this node will not rejoin after a reboot"
        yield Finding(Grade.WARNING, "start at boot", what, "systemctl enable standfastd")


def check_shutdown_delay(facts: NodeFacts) -> Iterator[Finding]:
    """Check that a shutdown waits until this node's services have moved."""
    wait_s = None if facts.report is None else facts.report.shutdown_wait_s
    if wait_s is None:
        return
    if wait_s >= SHUTDOWN_S_MIN:
        what = f"waits up to {int(wait_s)} s for this node's services to move"
        yield Finding(Grade.OK, "shutdown", what)
        return
    why, remedy = explain_short_delay(facts.delay_file)
    what = f"waits only {int(wait_s)} s for this node's services to move{why}"
    if not wait_s:
        what = "does not wait for this node's services to move"
        remedy = (
            "make sure that systemd-logind is running; the daemon's log has the reason (shutdown.not-awaited)"
        )
    yield Finding(Grade.WARNING, "shutdown", what, remedy)


def check_ports(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the ports of the cluster links are free or bound by corosync."""
    if not facts.needs_corosync:
        return
    for listener in facts.listeners:
        port = f"{listener.port}/{listener.protocol}"
        if listener.program == ENGINE_PROGRAM:
            yield Finding(Grade.OK, "ports", f"{port} is used by corosync")
        elif not listener.program:
            remedy = "run this as root"
            yield Finding(
                Grade.WARNING, "ports", f"{port} is used by a program that only root can see", remedy
            )
        else:
            remedy = "stop that program, or choose another port in cluster.conf"
            yield Finding(Grade.ERROR, "ports", f"{port} is used by {listener.program}", remedy)


def check_disk_space(disks: Iterable[FilesystemUsage]) -> Iterator[Finding]:
    """Yield a finding for each full or nearly full disk, or a single finding if all have enough space."""
    all_healthy = True
    for disk in disks:
        free = f"{disk.free_bytes // 1024} of {disk.bytes // 1024} KB are free"
        remedy = (
            f"free some space; find the largest directories with: du -xh {disk.mount_point} | sort -h | tail"
        )
        if disk.free_files == 0:
            yield Finding(
                Grade.ERROR, "disks", f"{disk.mount_point} has no free inodes: {disk.needs}", remedy
            )
        elif disk.is_full:
            yield Finding(Grade.ERROR, "disks", f"{disk.mount_point} is full, {free}: {disk.needs}", remedy)
        elif disk.is_nearly_full:
            what = f"{disk.mount_point} is almost full, {free}; when it is full, {disk.needs}"
            yield Finding(Grade.WARNING, "disks", what, remedy)
        else:
            continue
        all_healthy = False
    if all_healthy:
        yield Finding(Grade.OK, "disks", "enough free space for the node's own files")


def check_stalls(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the longest stall of any node is well below what corosync tolerates."""
    if facts.report is not None and facts.report.stall_tolerance_ms:
        yield assess_stall(facts.longest_stall, facts.report.stall_tolerance_ms)


def check_operator_group(facts: NodeFacts) -> Iterator[Finding]:
    """Check the operators' Unix group."""
    if facts.has_group:
        what = f"members of {GROUP} have full control; members of {SERVICE_GROUP} may start and stop services"
        yield Finding(Grade.OK, "group", what)
    else:
        what = f"groups {SERVICE_GROUP} and {GROUP} do not exist: only root may operate the cluster"
        remedy = f"groupadd --system {SERVICE_GROUP}; then: standfast node restart-daemon"
        yield Finding(Grade.WARNING, "group", what, remedy)


def check_agents(facts: NodeFacts) -> Iterator[Finding]:
    """Check the directory of third-party resource agents, and the fence agents that cluster.conf names."""
    if facts.agent_files is None:
        what = f"{facts.agent_directory} does not exist; the built-in agents are used"
        yield Finding(Grade.OK, "resource agents", what)
    else:
        yield Finding(Grade.OK, "resource agents", f"{facts.agent_files} programs in {facts.agent_directory}")
    for agent, path in facts.fence_agents:
        if path:
            yield Finding(Grade.OK, "fence agents", f"{agent} is {path}")
        else:
            install = suggest_install("fence-agents", "", facts.machine.distribution)
            remedy = f"{install}, or correct the name {agent} in cluster.conf"
            yield Finding(Grade.ERROR, "fence agents", f"{agent} is not installed", remedy)


def check_fencing_configured(facts: NodeFacts) -> Iterator[Finding]:
    """Check that each node has a fence method other than manual fencing. A single node needs none."""
    cluster = facts.cluster
    if cluster is None or len(cluster.nodes) == 1:
        return
    if not is_fencing_required(cluster):
        yield Finding(Grade.OK, "fencing", "no service requires fencing")
        return
    for node in cluster.nodes:
        agents = [{step.agent.rpartition("/")[2] for step in method.steps} for method in node.methods]
        if not any(agents):
            what = f"{node.name} has no fence method; its services cannot fail over automatically"
            remedy = "add a device with: standfast fence device add"
            yield Finding(Grade.ERROR, "fencing", what, remedy)
        elif all(method & MANUAL_AGENTS for method in agents if method):
            what = f"{node.name} has only manual fencing; its services cannot fail over automatically"
            yield Finding(Grade.WARNING, "fencing", what, "add a method with a real fence device")
    if cluster.two_node and not has_delay(cluster.nodes):
        what = "in a two-node network partition, the node that clients can reach survives"
        yield Finding(Grade.OK, "fencing", what)


def check_power_probe(facts: NodeFacts) -> Iterator[Finding]:
    """Check which nodes the power probe covers."""
    if facts.cluster is not None and facts.fencing is not None:
        yield from assess_power_probe(
            facts.fencing.probes,
            facts.cluster.fence_daemon,
            is_suspended=facts.status is not None and facts.status.maintenance is not None,
        )


def check_clock(facts: NodeFacts) -> Iterator[Finding]:
    """Check that the system clock is synchronized."""
    match facts.clock_synced:
        case True:
            yield Finding(Grade.OK, "clock", "synchronized")
        case False:
            what = "not synchronized; logs of different nodes cannot be compared"
            yield Finding(
                Grade.WARNING, "clock", what, suggest_install("chrony", "", facts.machine.distribution)
            )
        case None:
            yield Finding(
                Grade.WARNING,
                "clock",
                "the kernel does not report whether the clock is synchronized",
                "see: timedatectl",
            )


def check_corosync_version_and_key(facts: NodeFacts) -> Iterator[Finding]:
    """Check that a suitable corosync version is installed and that only root can read its key."""
    if not facts.needs_corosync:
        return
    version = facts.corosync_version
    if version is None:
        yield Finding(
            Grade.ERROR, "corosync", "cannot determine its version", "check the output of: corosync -v"
        )
    elif not version:
        yield Finding(
            Grade.ERROR,
            "corosync",
            "not installed",
            suggest_install("corosync", "", facts.machine.distribution),
        )
    elif version.partition(".")[0] != COROSYNC_MAJOR:
        what = f"version {version} is installed, but {COROSYNC_MAJOR} is required"
        yield Finding(Grade.ERROR, "corosync", what, "upgrade the distribution")
    else:
        yield Finding(Grade.OK, "corosync", f"version {version}")
    if facts.key is not None:
        yield _check_corosync_key_file(facts.key)


def _check_corosync_key_file(key: CorosyncKeyInfo) -> Finding:
    make = "create one with: standfast cluster keygen, and copy it to all nodes"
    if key.refusal:
        return Finding(Grade.ERROR, "corosync key", f"{key.path}: {key.refusal}", make)
    if not KEY_BYTES_MIN <= key.length <= KEY_BYTES_MAX:
        what = f"{key.path} has {key.length} bytes, not {KEY_BYTES_MIN} to {KEY_BYTES_MAX}"
        return Finding(Grade.ERROR, "corosync key", what, make)
    if key.mode & ~KEY_MODE or key.uid != 0:
        what = (
            f"{key.path} has mode {key.mode:04o} and belongs to user {key.uid}; others could join the cluster"
        )
        remedy = f"chown root {key.path}; chmod {KEY_MODE:o} {key.path}"
        return Finding(Grade.ERROR, "corosync key", what, remedy)
    return Finding(Grade.OK, "corosync key", f"{key.path} is accessible only to root")


CHECKS: tuple[Callable[[NodeFacts], Iterator[Finding]], ...] = (
    check_conf,
    lambda facts: check_settings_file(facts.settings_file),
    lambda facts: iter(facts.agents_environment),
    check_membership_in_conf,
    check_daemon,
    check_daemon_version_current,
    check_fencing_configured,
    check_power_probe,
    check_agents,
    check_watchdog,
    check_watchdog_module,
    check_systemd_watchdog,
    check_sbd_enabled,
    lambda facts: check_sbd(
        facts.sbd_settings, facts.watchdog, is_absent=facts.status is not None and not facts.is_sbd_running
    ),
    check_memory_protection,
    lambda facts: iter(facts.security_modes),
    check_start_at_boot,
    check_shutdown_delay,
    check_corosync_version_and_key,
    check_ports,
    lambda facts: check_disk_space(facts.disks),
    lambda facts: iter(facts.storage_requirements),
    lambda facts: iter(()) if facts.status is None else check_storage_status(facts.status),
    lambda facts: iter(facts.services),
    check_stalls,
    check_operator_group,
    check_clock,
    check_host_and_boot_server,
)
