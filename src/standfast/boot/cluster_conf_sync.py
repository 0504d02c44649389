"""Synchronizes the boot server's cluster.conf and decisions with the cluster, so that nodes boot with the active ones."""

import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from msgspec import Struct

from standfast.boot import node_ssh
from standfast.boot.cluster_conf_nodes import (
    is_conf_edited,
    read_configuration,
    read_last_active,
    write_configuration,
)
from standfast.boot.connections import forget_connections, record_connection
from standfast.boot.identity.identities import write_identities
from standfast.boot.kept_files_sync import FileReportReceiver
from standfast.boot.node_hosts import update_node_hosts
from standfast.boot.running_nodes import fetch_cluster_status, query_node
from standfast.boot.saved_decisions import read_decisions, save_decisions
from standfast.boot.saved_files import REPORT_BYTES_MAX
from standfast.boot.settings_store import load_site, lock_directory
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site, make_settings_error
from standfast.cluster.store.boot_decisions import BootDecisions, make_decisions_receipt
from standfast.cluster.store.durable_store import Store
from standfast.conf.corosync.reload import ReloadRequirement, list_corosync_changes
from standfast.conf.load import load
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.decoding import UnreadableError, from_json
from standfast.errors import ConfError, StandfastError
from standfast.linux.file_replacement import replace_file, sync_directory
from standfast.node.files.cluster_conf import parse_config_version
from standfast.wire.boot_receipt import make_receipt
from standfast.wire.kept_files import NodeFileReport
from standfast.wire.paths import VERSION_SUFFIX, paths_under

AGAIN_S = 10.0  # between two attempts to connect to a node
SCAN_S = 1.0  # between two scans for nodes that have finished booting
LINE_BYTES_MAX = 2 * BYTES_MAX + REPORT_BYTES_MAX
DISCARDED_SUFFIX = ".never-in-force"  # suffix of a local edit that the active file replaced
FULL_STOP_S_MAX = 3600.0
_RECEIVED_CONF = "/run/standfast/from-boot-server.conf"
_RECEIVE = f"umask 077; f={_RECEIVED_CONF}; cat >$f"
_UPDATE = f"{_RECEIVE} && ccs_tool update $f"
_FULL_STOP = f"{_RECEIVE} && standfast config apply --full-stop --yes $f"
_START = ("standfast", "node", "start", "--no-wait")
_NEWEST = f'cd {paths_under("").versions} && cat "$(ls [0-9]*{VERSION_SUFFIX} | sort -n | tail -n 1)"'


class NodeOffer(Struct, frozen=True):
    """One line of `standfast boot follow-config`."""

    version: int
    text: str
    decisions: BootDecisions | None = None
    kept: NodeFileReport | None = None


class OfferReceiver:
    """Stores the offers of all nodes, one at a time, and never lets a late offer undo a newer one."""

    def __init__(self, paths: BootPaths, say: Callable[[str], None]) -> None:
        self._paths = paths
        self._say = say
        self._lock = threading.Lock()
        self._stored: tuple[str, Store] | None = None  # what the identities are known to contain
        self._position = (0, 0)
        self._connections = 0

    @contextmanager
    def track_connection(self) -> Iterator[None]:
        """Count a node as connected. After the last has gone, a new cluster may begin at any log position."""
        with self._lock:
            self._connections += 1
        try:
            yield
        finally:
            with self._lock:
                self._connections -= 1
                if not self._connections:
                    self._position = (0, 0)

    def store_offer(self, offer: NodeOffer) -> bytes:
        """Return the receipts for what nodes now boot with; none if that is another cluster.conf.

        Raises StandfastError, OSError.
        """
        with self._lock:
            if offer.decisions is not None and offer.decisions.position >= self._position:
                save_decisions(self._paths, offer.decisions)
                self._position = offer.decisions.position
            records = read_decisions(self._paths).records
            # All nodes send the same offer at the same time.
            if self._stored != (offer.text, records) or offer.text != read_configuration(self._paths):
                self._stored = None
                if not store_config_durably(self._paths, offer.text, self._say):
                    return b""
                self._stored = offer.text, records
        receipt = make_receipt(offer.text.encode())
        return receipt if offer.decisions is None else make_decisions_receipt(records) + receipt


def save_active_config(paths: BootPaths, text: str) -> bool:
    """Store the active cluster.conf; return whether it replaced the local copy. Raises OSError.

    The local copy stays if it is newer and the cluster has not changed since it was made. A replaced copy that the
    cluster rejected or never saw is saved next to the new file.
    """
    if load("cluster.conf", text.encode()).cluster is None:
        return False
    with lock_directory(str(Path(paths.settings).parent)):
        own, before = read_configuration(paths), read_last_active(paths)
        ours, theirs = _get_config_version(own), _get_config_version(text)
        has_changed = bool(before) and theirs > _get_config_version(before)
        if has_changed or not before or theirs >= ours:
            _record_last_active(paths, text)
        is_draft = theirs < ours or bool(before and own and not ours)  # or has a typing error
        if text == own or (is_draft and not has_changed):
            return False
        if own != before if before else theirs == ours:
            replace_file(Path(f"{paths.cluster_conf}{DISCARDED_SUFFIX}"), own.encode(), mode=0o640)
        write_configuration(paths, text)
        return True


def store_config_durably(paths: BootPaths, text: str, say: Callable[[str], None]) -> bool:
    """Store an active cluster.conf; return whether nodes now boot with it, even after a power failure of this server.

    Raises StandfastError, OSError.
    """
    is_new = save_active_config(paths, text)
    with lock_directory(paths.state_dir):
        if read_configuration(paths) != text:
            return False
        with Path(paths.cluster_conf).open("rb") as file:  # an editor or rsync may have written it
            os.fsync(file.fileno())
        sync_directory(Path(paths.cluster_conf).parent)
        write_identities(paths, load_site(paths))
    if is_new:
        say(f"stored version {_get_config_version(text)} of cluster.conf; nodes have it at their next boot")
    return True


def follow_active_config(paths: BootPaths, say: Callable[[str], None], ended: threading.Event) -> None:
    """Store and confirm what the nodes offer, until `ended` is set. Errors are logged and retried.

    Every member is followed: any of them may leave the cluster, and each needs its own receipt.
    """
    threads: dict[str, threading.Thread] = {}
    receiver, file_receiver = OfferReceiver(paths, say), FileReportReceiver(paths)
    forget_connections(paths)

    def update_hosts(node: BootNode) -> None:
        try:
            update_node_hosts(paths, load_site(paths), (node,), say)
        except (StandfastError, OSError) as failure:
            say(f"cannot update /etc/hosts on {node.name}: {failure}")

    def follow_node(node: BootNode) -> None:
        confirmed = ""

        def accept(offer: NodeOffer) -> bytes:
            nonlocal confirmed
            # First, because the node may be about to lose a fence race.
            file_receipts = b"" if offer.kept is None else file_receiver.store_report(node.name, offer.kept)
            receipts = receiver.store_offer(offer)
            if receipts and offer.text != confirmed and not load_site(paths).mirror_of:
                confirmed = offer.text  # it may name a new fence device; the receipt must not wait
                threading.Thread(target=update_hosts, args=(node,), daemon=True).start()
            return file_receipts + receipts

        try:
            if node_ssh.is_quorate_member(paths, node):
                with receiver.track_connection(), record_connection(paths, node.name):
                    _stream_configs_from_member(paths, node, accept)
        except (StandfastError, OSError) as failure:
            say(f"cannot store the cluster.conf of {node.name}: {failure}")
        file_receiver.forget_connection(node.name)
        ended.wait(AGAIN_S)

    while not ended.is_set():
        try:
            for node in node_ssh.list_booted_nodes(paths, load_site(paths)):
                if node.name not in threads or not threads[node.name].is_alive():
                    threads[node.name] = threading.Thread(target=follow_node, args=(node,), daemon=True)
                    threads[node.name].start()
        except (StandfastError, OSError) as failure:
            say(f"cannot store the active cluster.conf: {failure}")
            ended.wait(AGAIN_S)
        ended.wait(SCAN_S)


def activate_cluster_conf(paths: BootPaths, member: BootNode, text: str, say: Callable[[str], None]) -> str:
    """Make a new cluster.conf active; returns why that failed, "" where it did not. Raises OSError."""
    said = node_ssh.run_on_node(paths, member, (_UPDATE,), text.encode(), limit_s=120.0)
    messages = said.error.strip().replace(_RECEIVED_CONF, paths.cluster_conf)
    if said.exit_code != 0:
        return messages or said.output or f"exit status {said.exit_code}"
    _record_last_active(paths, text)
    if messages:
        say(messages)  # warnings, such as a missing GFS2 journal
    return ""


def fetch_active_config_for_edit(paths: BootPaths, site: Site) -> BootNode | None:
    """Fetch the active cluster.conf before a local edit; return a member, or None if none responds. Raises OSError."""
    member = node_ssh.find_quorate_member(paths, site)
    if member is not None:
        save_active_config(paths, _fetch_active_config(paths, member))
    return member


def find_member_if_activation_due(
    paths: BootPaths, site: Site, say: Callable[[str], None]
) -> BootNode | None:
    """Compare the local cluster.conf with the active one; return a member if the local one should be activated.

    Raises ConfError where ours was edited and has the same version, or none; OSError.
    """
    member = None if site.mirror_of else node_ssh.find_quorate_member(paths, site)
    if member is None or not (theirs := _fetch_active_config(paths, member)):
        return None
    ours = read_configuration(paths)
    if ours and not _get_config_version(ours):
        raise ConfError("\n".join(load(paths.cluster_conf, ours.encode()).lines), code="conf-invalid")
    if ours != theirs == read_last_active(paths) and _get_config_version(ours) == _get_config_version(theirs):
        raise make_settings_error(
            f"{paths.cluster_conf} differs from the active version {_get_config_version(theirs)} but has the same "
            f"number; nothing was changed. Increment config_version in {paths.cluster_conf}"
        )
    was_edited = is_conf_edited(paths)
    if save_active_config(paths, theirs):
        lost = f"; the local edits were saved in {paths.cluster_conf}{DISCARDED_SUFFIX}" if was_edited else ""
        say(
            f"fetched version {_get_config_version(theirs)} of cluster.conf, which the cluster has activated "
            f"meanwhile{lost}"
        )
        return None
    return member if _get_config_version(theirs) < _get_config_version(ours) else None


def activate_and_report(paths: BootPaths, member: BootNode, say: Callable[[str], None]) -> int:
    """Activate the local cluster.conf in the cluster, report the result and return the exit status. Raises OSError."""
    text = read_configuration(paths)
    if reason := activate_cluster_conf(paths, member, text, say):
        changes = "\n".join(_list_full_stop_changes(read_last_active(paths), text))
        say(f"the running cluster rejected the new {paths.cluster_conf}:\n{changes or reason.strip()}")
        if changes:
            say("It needs a full stop, which interrupts all services; run: standfast boot apply --full-stop")
        return 1
    say(f"version {_get_config_version(text)} of cluster.conf is active")
    return 0


def _list_full_stop_changes(active: str, text: str) -> list[str]:
    """Describe the differences between two configurations that a running corosync cannot apply."""
    old, new = (load("cluster.conf", conf.encode()).cluster for conf in (active, text))
    changes = list_corosync_changes(old, new) if old and new else ()
    return [
        change.summary
        for change in changes
        if change.effect in {ReloadRequirement.STOP, ReloadRequirement.RESTART}
    ]


def activate_with_full_stop(
    paths: BootPaths, site: Site, member: BootNode, say: Callable[[str], None]
) -> int:
    """Stop the cluster, activate the local cluster.conf, and start the nodes. Return the exit status.

    A new node cannot start before its configuration is active, so it is started too. One that was stopped stays so.
    Raises OSError.
    """
    text, status = read_configuration(paths), fetch_cluster_status(paths, site)
    version, cluster = _get_config_version(text), load(paths.cluster_conf, text.encode()).cluster
    if status is None or cluster is None:
        say("the cluster has lost quorum, so nothing was stopped; see: standfast boot status")
        return 1
    say(f"stopping all services and nodes to activate version {version} of cluster.conf")
    result = node_ssh.run_on_node(paths, member, (_FULL_STOP,), text.encode(), limit_s=FULL_STOP_S_MAX)
    if result.exit_code:
        say(f"the full stop has failed on {member.name}:\n{result.error or result.output.strip()}")
        say("For the state of the nodes, see: standfast boot status")
        return 1
    _record_last_active(paths, text)
    stopped = {node.name.lower() for node in status.nodes if not node.online}

    def start(name: str) -> tuple[int, str]:
        if (node := site.node(name)) is None:
            step = "with the new cluster.conf, run there: standfast node start"
            return 0, f"{name} does not boot from this server; {step}"
        if name.lower() in stopped or query_node(paths, node) is None:
            step = "for the next step, see: standfast boot status"
            return 0, f"{name} is down, and services may wait for it; {step}"
        result = node_ssh.run_on_node(paths, node, _START, limit_s=300.0)
        if result.exit_code and result.is_reached:
            # A new node may still have been in the start from its boot, which the old configuration refuses.
            result = node_ssh.run_on_node(paths, node, _START, limit_s=300.0)
        if result.exit_code:
            return 1, f"cannot start {name}: {result.error or result.output.strip()}"
        return 0, f"started {name} with version {version}"

    exit_status = 0
    # A node that starts alone waits for its peers, and the services are down meanwhile.
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        for node_exit_status, line in pool.map(start, (node.name for node in cluster.nodes)):
            say(line)
            exit_status |= node_exit_status
    return exit_status


def _fetch_active_config(paths: BootPaths, member: BootNode) -> str:
    """Return a member's active configuration, or "" if unavailable. Its cluster.conf file may be a draft."""
    said = node_ssh.run_on_node(paths, member, (_NEWEST,))
    return said.output if said.exit_code == 0 else ""


def _record_last_active(paths: BootPaths, text: str) -> None:
    Path(paths.state_dir).mkdir(mode=0o700, parents=True, exist_ok=True)
    replace_file(Path(paths.last_active_conf), text.encode(), mode=0o600)


def _get_config_version(text: str) -> int:
    return parse_config_version(text.encode()) or 0


def _stream_configs_from_member(
    paths: BootPaths, member: BootNode, take: Callable[[NodeOffer], bytes]
) -> None:
    """Receive configurations from a member until it disconnects. The remote side exits when its input closes."""
    words = node_ssh.ssh_command(paths, member, ("standfast", "boot", "follow-config"))
    with subprocess.Popen(
        words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as process:
        assert process.stdout is not None

        def confirm(offer: NodeOffer) -> None:
            assert process.stdin is not None
            if receipts := take(offer):
                os.write(process.stdin.fileno(), receipts)

        try:
            _read_config_stream(process.stdout, confirm)
        finally:
            process.terminate()


def _read_config_stream(output: IO[bytes], take: Callable[[NodeOffer], None]) -> None:
    while line := output.readline(LINE_BYTES_MAX + 1):
        try:
            take(from_json(line, NodeOffer, bytes_max=LINE_BYTES_MAX))
        except UnreadableError:
            return
