"""Prepares this node for corosync: checks cluster.conf, the key, addresses and ports, and writes corosync.conf.

systemd runs this at every boot, so it does not import the code that starts or calls the daemon.
"""

import os
from collections.abc import Callable, Iterable, Mapping
from threading import Thread

from standfast.conf.load import load
from standfast.conf.model import Cluster, ClusterNode
from standfast.conf.own_node import require_own_node
from standfast.errors import ConfError, RefusedError
from standfast.linux.files import read_file
from standfast.linux.waiting import pause
from standfast.node.corosync import corosync_conf
from standfast.node.corosync.corosync_process import CONF, get_key_path, resolve_names
from standfast.node.corosync.lossy_link import wait_until_link_works
from standfast.node.corosync.packet_size import check_local_packet_limit
from standfast.node.corosync.partial_split import wait_until_ring_reachable
from standfast.node.corosync.start_agreement import choose_startup_conf
from standfast.node.files.conf_versions import append_restore_hint, repair_config
from standfast.node.files.node_paths import NodePaths
from standfast.node.files.qdevice_hosts import update_qdevice_hosts
from standfast.node.startstop.steps import StepRunner
from standfast.this_machine.dlm_state import DlmFiles
from standfast.this_machine.node_settings import find_name_override

RETRY_S = 1.0  # retry interval while waiting for the network at boot
_TRANSIENT_ERRORS = frozenset({"address-not-here", "name-unresolved"})  # errors that may be transient at boot


class CorosyncPreparation:
    """Runs the steps that precede the start of corosync."""

    def __init__(self, name: str, environ: Mapping[str, str], paths: NodePaths, steps: StepRunner) -> None:
        """`name` is the node name given by the operator, or ""."""
        self._name = find_name_override(environ, name)
        self._paths = paths
        self._steps = steps

    def prepare_at_boot(self, engine: str | None) -> str:
        """Wait for the network at boot, run all preparation steps, and return the summary line.

        `engine` is the operator's choice, or None for the default. Raises StandfastError, OSError.
        """
        self._await_network()
        cluster, me = self.load_configuration()
        choose_engine(cluster, engine, self._paths)
        self.install_corosync_conf(cluster, me, self.run_local_checks(cluster, me))
        return f"corosync may start on {me.name}"

    def load_configuration(self) -> tuple[Cluster, ClusterNode]:
        """Read and validate cluster.conf, and return the cluster and the local node. Raises ConfError."""
        with self._steps.step("configuration", f"Checking {self._paths.cluster_conf}") as step:
            cluster, me, findings = self._read_configuration()
            for line in findings:
                step.note(line)
            step.result = (
                f"{cluster.name} version {cluster.config_version}, this is {me.name} (node id {me.nodeid})"
            )
        return cluster, me

    def run_local_checks(self, cluster: Cluster, me: ClusterNode) -> str:
        """Run the checks that need no other node, and return the text of this node's corosync.conf."""
        DlmFiles(self._paths.prefix).refuse_abandoned_lockspaces()
        with self._steps.step("program", "Looking for corosync") as step:
            step.result = corosync_conf.check_corosync_version()
        with self._steps.step(
            "addresses", f"Checking the key {get_key_path(cluster)} and the addresses"
        ) as step:
            text = corosync_conf.build_local_corosync_conf(cluster, str(self._paths.cluster_conf), me)
            device = cluster.messaging.device
            resolved = resolve_names(cluster, () if device is None else (device.host,))
            update_qdevice_hosts(self._paths.prefix, cluster, resolved)
            for name, result in resolved.items():
                if result.error and result.addresses:
                    step.note(
                        f"warning: cannot resolve {name} ({result.error}); using its last known address "
                        f"{result.addresses[0]}. Add it to /etc/hosts."
                    )
            return text

    def install_corosync_conf(self, cluster: Cluster, me: ClusterNode, text: str) -> None:
        """Check the ports, ask other nodes for a newer node list, and write corosync.conf before corosync starts."""
        where = str(self._paths.cluster_conf)
        with self._steps.step("ports", "Checking the ports") as step:
            step.result = corosync_conf.check_udp_ports_free(cluster, where, me)
        with self._steps.step("bulletin", "Asking the other nodes for a newer list of nodes") as step:
            packets = _BackgroundCall(lambda: check_local_packet_limit(cluster, where, me.nodeid))

            def note(text: str) -> None:
                packets.join()  # fail early if packets cannot leave this machine
                step.note(text)

            wait_until_link_works(cluster, where, me.nodeid, note)
            answers = wait_until_ring_reachable(cluster, where, me.nodeid, note)
            packets.join()
            text, step.result = choose_startup_conf(cluster, me, text, answers)
        with self._steps.step("corosync.conf", f"Writing {CONF}") as step:
            placed = corosync_conf.install_corosync_conf(CONF, text)
            step.note("\n".join(placed.messages))
            step.result = "" if placed.changed else "already up to date"
            corosync_conf.create_log_directories(cluster)

    def _await_network(self) -> None:
        """Wait until the names in cluster.conf resolve and this node's own address is configured.

        After a power failure, the machine may boot before its network does. The file is re-read on each attempt, so
        that an operator can fix it.
        """
        with self._steps.step("network", "Checking the network") as step:
            has_waited = False
            while True:
                try:
                    cluster, me, _ = self._read_configuration()
                    corosync_conf.build_local_corosync_conf(cluster, str(self._paths.cluster_conf), me)
                    return
                except ConfError as failure:
                    if failure.code not in _TRANSIENT_ERRORS and not has_waited:
                        return  # a later step reports the error
                    step.note(f"{failure}\nWaiting until this is fixed.")
                has_waited = True
                pause(RETRY_S)  # name resolution has no event to wait for

    def _read_configuration(self) -> tuple[Cluster, ClusterNode, tuple[str, ...]]:
        """Return the parsed cluster.conf, the local node and the validation findings. Raises ConfError."""
        conf = self._paths.cluster_conf
        repair_config(conf, self._paths.versions)
        try:
            data = read_file(conf)
        except OSError as failure:
            remedy = "copy it from another node, or create one with: standfast cluster setup"
            if isinstance(failure, PermissionError):
                raise ConfError(
                    f"{conf}: cannot read: {failure.strerror}; run this command as root",
                    code="conf-unreadable",
                ) from failure
            lines = [f"{conf}: cannot read: {failure.strerror}; {remedy}"]
            raise self._build_config_error(lines, code="conf-unreadable") from failure
        loaded = load(str(conf), data)
        if loaded.cluster is None:
            raise self._build_config_error(loaded.lines, code="conf-invalid")
        me = require_own_node(loaded.cluster, self._name, os.uname().nodename, str(conf))
        return loaded.cluster, me, tuple(loaded.lines)

    def _build_config_error(self, lines: Iterable[str], *, code: str) -> ConfError:
        """Return a ConfError for cluster.conf that also explains how to restore the last valid version."""
        place = self._paths
        return ConfError("\n".join(append_restore_hint(lines, place.cluster_conf, place.versions)), code=code)


class _BackgroundCall:
    """Runs a function in a thread, so that its timeouts for unreachable nodes overlap with the caller's."""

    def __init__(self, work: Callable[[], None]) -> None:
        self._work = work
        self._failure: BaseException | None = None
        self._thread = Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            self._work()
        except BaseException as failure:  # noqa: BLE001 - join() raises it
            self._failure = failure

    def join(self) -> None:
        """Wait for the function to finish, and re-raise its exception if it failed."""
        self._thread.join()
        if self._failure is not None:
            raise self._failure


def choose_engine(cluster: Cluster, wanted: str | None, paths: NodePaths, sequencer: str = "") -> str:
    """Return the engine: `wanted` if given, else local with a sequencer, solo for a single node, or corosync.

    `sequencer` is the engine socket of a lab without corosync. Raises RefusedError if the engine is unsuitable.
    """
    engine = wanted or ("local" if sequencer else "solo" if len(cluster.nodes) == 1 else "corosync")
    if engine == "solo" and len(cluster.nodes) > 1:
        raise RefusedError(
            f"{paths.cluster_conf}: the solo engine would run services twice in a cluster of "
            f"{len(cluster.nodes)} nodes; omit --engine solo, or configure a single node",
            code="engine-unfit",
        )
    if engine == "corosync" and paths.prefix:
        raise RefusedError(
            f"corosync cannot run under the prefix {paths.prefix}, because a machine has only one instance; "
            "use a lab with namespaces",
            code="engine-unfit",
        )
    return engine
