"""Starts corosync and the daemon, and waits until this node has joined the cluster."""

import os
import time
from pathlib import Path

from standfast.cluster.maintenance.requests import build_maintenance_record, read_stored_maintenance
from standfast.cluster.participant_effects import WriteStore
from standfast.cluster.store.durable_store import RecordVersion, put_record
from standfast.command_line.declaration import Invocation
from standfast.conf.model import Cluster, ClusterNode
from standfast.conf.own_node import find_own_node
from standfast.errors import EngineError, RefusedError
from standfast.ids import BootId
from standfast.linux.files import read_file
from standfast.linux.systemd import COROSYNC_UNIT, DAEMON_UNIT, DEVICE_UNIT, Systemd, find_systemd
from standfast.node.corosync import corosync_conf, running_corosync
from standfast.node.corosync.corosync_process import CONF, get_key_path
from standfast.node.corosync.node_list_sharing import parse_header_config_version
from standfast.node.corosync.removal_monitor import refuse_removed_node
from standfast.node.files.boot_and_epoch import read_boot_id
from standfast.node.files.node_paths import NodePaths, create_node_directories
from standfast.node.files.store_files import read_store, write_persistent_store
from standfast.node.startstop import joining
from standfast.node.startstop.daemon_call import (
    MANAGER_UNIT,
    MEMBERSHIP_UNIT,
    await_leaving_daemon,
    await_running_daemon,
    fetch_daemon_status,
    start_or_stop_rgmanager,
)
from standfast.node.startstop.launcher import launch_corosync, launch_daemon
from standfast.node.startstop.preparation import CorosyncPreparation, choose_engine
from standfast.node.startstop.steps import StepRunner, hold_start_stop_lock
from standfast.node.startstop.stop_command import BOOT_ID_VARIABLE
from standfast.this_machine.node_settings import DEFAULTS, NAME_VARIABLE, read_setting
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.paths import SEQUENCER_VARIABLE

_REFUSED = "3"  # the exit status of a daemon that refuses to run


class NodeStartSequence:
    """Runs the steps that start this node."""

    def __init__(self, program: str, options: Invocation, paths: NodePaths, steps: StepRunner) -> None:
        """`program` is the name shown to other commands that find the start/stop lock held."""
        self._program = program
        self._options = options
        self._paths = paths
        self._steps = steps
        self._preparation = CorosyncPreparation(options.name, options.environ, paths, steps)
        self.advice = ""  # what to do next, once the node is up
        self._manager = find_systemd() if not paths.prefix else None
        self._logs = Path(f"{paths.prefix}/var/log/cluster")
        self._sequencer = options.environ.get(SEQUENCER_VARIABLE, "")

    def run(self) -> str:
        """Start the node and return the summary line. Raises StandfastError, OSError."""
        cluster, me = self._preparation.load_configuration()
        engine = choose_engine(cluster, self._options.engine, self._paths, self._sequencer)
        with hold_start_stop_lock(self._paths, self._program):
            pass  # fail if a stop is in progress, instead of undoing it
        await_leaving_daemon(self._paths, self._steps)  # without the lock, so that a forced stop can run
        with hold_start_stop_lock(self._paths, self._program):
            started = self._start_cluster_daemons(cluster, me, engine)
        self._activate_manager_unit()
        if self._options.no_wait:
            return f"{me.name} is started"
        hints = _build_connectivity_hints(cluster, engine)
        joining.await_quorum(self._paths, self._steps, self._options.wait_quorum, hints)
        joining.await_fence_domain(self._paths, self._steps)
        if cluster.dlm is not None:
            joining.await_shared_storage(self._paths, self._steps)
        if self._options.membership_only:
            if self._paths.manager_stopped.exists():
                self.advice = "to run services on it: service rgmanager start, or: standfast node start"
                return f"{me.name} is a member, and rgmanager is stopped"
            self._activate_manager_unit()
        status = joining.report_service_summary(self._paths, self._steps, me.name)
        self.advice = joining.suggest_next_step(status)
        return f"{me.name} is up" if started else f"{me.name} is already up"

    def _start_cluster_daemons(self, cluster: Cluster, me: ClusterNode, engine: str) -> bool:
        """Start corosync, the daemon and rgmanager as needed. Return whether anything was started."""
        daemon = await_running_daemon(self._paths, self._steps)
        if self._options.maintenance:
            self._store_maintenance(has_daemon=daemon is not None)
        if daemon is not None:
            with daemon, self._steps.step("daemon", "Starting standfastd") as step:
                _check_daemon_node_name(self._paths, me.name)
                step.result = f"already running as process {daemon.pid}"
            if self._options.membership_only or not self._paths.manager_stopped.exists():
                return False
            with self._steps.step("manager", "Starting rgmanager"):
                start_or_stop_rgmanager(self._paths, stopped=False)
            return True
        if engine == "corosync":
            self._start_corosync(cluster, me)
        with self._steps.step("daemon", "Starting standfastd"):
            self._set_rgmanager_startup_mode()
            self._start_daemon(me, engine)
        return True

    def _store_maintenance(self, *, has_daemon: bool) -> None:
        """Record maintenance mode on this node's disk, so that its first daemon stops and starts nothing."""
        store = read_store(self._paths, BootId(read_boot_id(self._options.environ.get(BOOT_ID_VARIABLE, ""))))
        if read_stored_maintenance(store) is not None:
            return
        if has_daemon:
            raise RefusedError(
                "this node is already up; run: standfast cluster maintenance on", code="not-in-maintenance"
            )
        now_s = int(time.time())
        store = put_record(
            store, build_maintenance_record(Maintenance(now_s)), RecordVersion(0, now_s * 1000)
        )
        create_node_directories(self._paths)
        if error := write_persistent_store(self._paths, WriteStore(number=0, records=store)):
            raise RefusedError(f"{error}; nothing was started", code="not-in-maintenance")

    def _set_rgmanager_startup_mode(self) -> None:
        """Tell the next daemon whether to run services. One that systemd is already starting keeps its stage."""
        manager = self._manager
        if not self._options.membership_only:
            self._paths.manager_stopped.unlink(missing_ok=True)
        elif manager is None or not (manager.is_busy(DAEMON_UNIT) or manager.has_job(DAEMON_UNIT)):
            self._paths.manager_stopped.touch()

    def _activate_manager_unit(self) -> None:
        """Make `service rgmanager status` show a service manager that was started without its unit."""
        manager = self._manager
        if manager is None or self._paths.manager_stopped.exists() or manager.is_busy(MANAGER_UNIT):
            return
        if manager.is_busy(MEMBERSHIP_UNIT) and not manager.has_job(MANAGER_UNIT):
            manager.start_ignoring_order(MANAGER_UNIT)

    def _start_corosync(self, cluster: Cluster, me: ClusterNode) -> None:
        if self._manager is not None and self._manager.is_installed(DAEMON_UNIT):
            _check_unit_node_name(cluster, me)
        text = self._preparation.run_local_checks(cluster, me)
        running = running_corosync.find_corosync_process()
        if running is not None:
            with running:
                if self._corosync_serves_this_cluster(cluster, me, text, running):
                    return
        # The unit's own preparation listens on corosync's ports, so a second one would find them in use.
        is_preparing = (
            self._manager is not None
            and self._manager.read_property(COROSYNC_UNIT, "SubState") == "start-pre"
        )
        if not is_preparing:
            self._preparation.install_corosync_conf(cluster, me, text)
        with self._steps.step("corosync", "Starting corosync") as step:
            if is_preparing:
                step.note("systemd is already querying the other nodes; see: journalctl -u corosync")
            if self._manager is not None:
                self._manager.start(COROSYNC_UNIT)
            else:
                launch_corosync(CONF, self._logs)
            running_corosync.check_corosync_identity(running_corosync.read_corosync_identity(), cluster, me)
        if cluster.messaging.device is not None:
            self._start_qdevice(self._manager)

    def _corosync_serves_this_cluster(
        self, cluster: Cluster, me: ClusterNode, text: str, running: running_corosync.RunningCorosync
    ) -> bool:
        """Whether the running corosync serves this cluster. One with the package's example configuration is stopped."""
        with self._steps.step("corosync", "Checking the running corosync") as step:
            try:
                found = running_corosync.read_corosync_identity(running)
            except EngineError:
                if not running.has_exited():
                    raise
                step.result = "it was shutting down and has exited"
                return False
            if found.is_example and found.cluster != cluster.name:
                step.note(
                    f'stopping the single-node example cluster "{found.cluster}" of the corosync package'
                )
                self._stop_corosync()
                step.result = "corosync is now available for this cluster"
                return False
            running_corosync.check_corosync_identity(found, cluster, me)
            refuse_removed_node(cluster, str(self._paths.cluster_conf), me)
            step.result = f"it belongs to this cluster, process {running.pid}"
            version = (
                parse_header_config_version(read_file(CONF).decode(errors="replace"))
                if CONF.exists()
                else None
            )
            if version is not None and version > cluster.config_version:
                step.result += f", with the newer version {version} of cluster.conf"
                return True  # an older list of nodes would break the ring; the daemon will get the newer file
            placed = corosync_conf.install_corosync_conf(CONF, text)
            step.note("\n".join(placed.messages))
            if placed.changed:
                running_corosync.reload_corosync()
                step.result += f", and has reloaded {CONF}"
        return True

    def _stop_corosync(self) -> None:
        if self._manager is not None:
            self._manager.stop(COROSYNC_UNIT)
        running = running_corosync.find_corosync_process()
        if running is not None:
            with running:
                running.terminate()

    def _start_qdevice(self, manager: Systemd | None) -> None:
        with self._steps.step("device", "Starting corosync-qdevice") as step:
            if manager is not None:
                manager.start(DEVICE_UNIT)
            else:
                step.note("no service manager found; start corosync-qdevice manually")

    def _start_daemon(self, me: ClusterNode, engine: str) -> None:
        """Start the daemon through its systemd unit if there is one for this engine, otherwise directly."""
        if engine == "corosync" and self._manager is not None and self._manager.is_installed(DAEMON_UNIT):
            _start_daemon_unit(self._manager)
            return
        where = ("--sequencer", self._sequencer) if engine == "local" else ()
        launch_daemon(("--engine", engine, *where, "--name", me.name), self._options.environ, self._logs)


def _start_daemon_unit(manager: Systemd) -> None:
    """Start the daemon's unit. Raises EngineError, which quotes the daemon's reason if it has refused to start."""
    before = manager.read_property(DAEMON_UNIT, "ExecMainStartTimestampMonotonic")
    try:
        manager.start(DAEMON_UNIT)
    except EngineError as failure:
        has_run = manager.read_property(DAEMON_UNIT, "ExecMainStartTimestampMonotonic") != before
        is_refused = has_run and manager.read_property(DAEMON_UNIT, "ExecMainStatus") == _REFUSED
        if is_refused and (reason := manager.read_property(DAEMON_UNIT, "StatusText")):
            raise EngineError(f"standfastd refuses to start: {reason}", code="unit-failed") from failure
        raise


def _check_unit_node_name(cluster: Cluster, me: ClusterNode) -> None:
    """Raise RefusedError unless the systemd units would start this machine as node `me`."""
    node = find_own_node(cluster, read_setting(NAME_VARIABLE), os.uname().nodename)
    if node is None or node.nodeid != me.nodeid:
        raise RefusedError(
            f"systemd starts this machine {f'as {node.name}' if node else 'without a node name'}, not as "
            f"{me.name}; set in {DEFAULTS}: CMAN_NODENAME={me.name}",
            code="unit-other-node",
        )


def _check_daemon_node_name(paths: NodePaths, name: str) -> None:
    """Raise RefusedError if the running daemon has a different node name."""
    status = fetch_daemon_status(paths.control_socket)
    known = next((node.name for node in status.nodes if node.local), name) if status is not None else name
    if known != name:
        raise RefusedError(
            f"this machine is already up as {known}, not as {name}; stop it first: standfast node stop",
            code="node-is-another",
        )


def _build_connectivity_hints(cluster: Cluster, engine: str) -> str:
    """Return troubleshooting hints for a node that is running but unreachable."""
    if engine != "corosync":
        return ""
    key = get_key_path(cluster)
    return (
        f"if a running node is unreachable, check for a different key (compare: sha256sum {key}), a "
        "firewall that blocks the ports (see: standfast cluster ports), a network failure (try: ping), or a "
        "different cluster.conf"
    )
