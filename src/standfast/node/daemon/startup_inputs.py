"""Reads the configuration and stored state that the daemon needs at startup."""

import logging
import os
from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.replication.replica import Identity
from standfast.cluster.state import ConfigRequest
from standfast.conf.checks.findings import NOWHERE, fatal, render_finding
from standfast.conf.load import load
from standfast.conf.model import Cluster, ClusterNode
from standfast.conf.own_node import require_own_node
from standfast.conf.redact import collect_secrets
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.errors import ConfError
from standfast.ids import BootId, Incarnation
from standfast.linux.programs import SYSTEM_PATH
from standfast.node.agents.installed_agents import InstalledAgents, add_ocf_agents, find_agents
from standfast.node.agents.memory_privilege import MemoryProtectionStatus, protect_from_swap_and_oom
from standfast.node.agents.metadata_query import create_startup_query
from standfast.node.control.config_handler import check_config_size
from standfast.node.daemon.sd_notify import NotifySettings, read_notify_settings
from standfast.node.daemon.start_signals import EarlySignalHandlers
from standfast.node.fencing.race import read_race_history
from standfast.node.files import conf_versions, node_paths
from standfast.node.files.attribute_file import read_saved_attributes
from standfast.node.files.boot_and_epoch import read_boot_id, read_epoch, reserve_epoch_space
from standfast.node.files.lock_holders import read_holders
from standfast.node.files.store_files import read_store
from standfast.node.services.dbus import BUS_DEFAULT, BUS_VARIABLE
from standfast.node.services.trees import TreeStore
from standfast.node.startstop.unit_handover import acquire_daemon_lock
from standfast.release import release
from standfast.this_machine.conf_file import MODE_MAX
from standfast.this_machine.dlm_state import DlmFiles
from standfast.this_machine.node_settings import find_name_override
from standfast.wire.paths import PREFIX_VARIABLE

BOOT_ID_VARIABLE = "STANDFAST_BOOT_ID"

logger = logging.getLogger(__name__)


class StartupInputs(Struct, frozen=True, kw_only=True):
    """The configuration, identity and environment with which the daemon starts."""

    paths: node_paths.NodePaths
    me: Identity
    config: Cluster
    document: str
    agents: InstalledAgents
    agent_directories: tuple[Path, ...]  # searched for third-party agents
    path: str  # search path for programs
    bus: str  # address of the system's D-Bus
    engine: str
    notify_settings: NotifySettings
    privileges: MemoryProtectionStatus
    version: str  # the package version of this program
    found_running: bool  # services of an earlier daemon of this boot may still be running


def load_startup_inputs(
    environ: Mapping[str, str],
    signals: EarlySignalHandlers,
    *,
    name: str,
    engine: str,
    agent_directories: tuple[Path, ...],
) -> StartupInputs:
    """Acquire the daemon lock and read the node's configuration and state. Raises StandfastError, OSError.

    `name` is the node name given by the operator, or "". A termination signal aborts the wait for another daemon's
    lock.
    """
    paths = node_paths.build_node_paths(environ.get(PREFIX_VARIABLE, ""))
    node_paths.create_node_directories(paths)
    acquire_daemon_lock(paths, lambda: signals.is_exit_requested)
    DlmFiles(paths.prefix).refuse_abandoned_lockspaces()
    conf_versions.repair_config(paths.cluster_conf, paths.versions)
    data = _read_conf(paths)
    query = create_startup_query(paths.metadata_cache)
    agents = add_ocf_agents(find_agents(agent_directories, query), data.decode(errors="replace"), query)
    loaded = load(str(paths.cluster_conf), data, tuple(agents.metadata))
    if loaded.cluster is None:
        lines = conf_versions.append_restore_hint(loaded.lines, paths.cluster_conf, paths.versions)
        raise ConfError("\n".join(lines), code="conf-invalid")
    for line in loaded.lines:
        logger.warning("config.finding", extra={"finding": line})
    conf_versions.restrict_backup_permissions(paths.cluster_conf, paths.versions)
    if loaded.document is not None and collect_secrets(loaded.document):
        conf_versions.restrict_file_permissions(paths.cluster_conf, MODE_MAX)
    config, document = loaded.cluster, data.decode()
    node = require_own_node(
        config, find_name_override(environ, name), os.uname().nodename, str(paths.cluster_conf)
    )
    archived = conf_versions.read_archived_config(paths.versions, config.config_version)
    if archived is not None and archived != data and conf_versions.is_known_drift(data, paths.versions):
        agents = add_ocf_agents(agents, archived.decode(errors="replace"), query)
        active = load(str(paths.cluster_conf), archived, tuple(agents.metadata)).cluster
        if active is not None and _is_unactivated_config_edit(config, active, node):
            advice = "it was edited without raising config_version; the archived copy of that version is used instead"
            logger.warning("config.draft", extra={"file": str(paths.cluster_conf), "text": advice})
            config, document = active, archived.decode()
    text = check_config_size(ConfigRequest(id="", asked_by=node.nodeid, document=document, cluster=config))
    if text is not None:
        raise ConfError(f"{paths.cluster_conf}: {text}", code="conf-too-long")
    boot_id = BootId(read_boot_id(environ.get(BOOT_ID_VARIABLE, "")))
    version = release()
    incarnation = Incarnation(os.urandom(8).hex())
    me = restore_stored_node_state(
        paths,
        Identity(
            cluster=config.name,
            nodeid=node.nodeid,
            name=node.name,
            incarnation=incarnation,
            boot_id=boot_id,
            release=version,
            probes_network=True,
            config_edited=archived not in (None, document.encode()),
        ),
    )
    path = node_paths.append_own_bin_directory(environ.get("PATH") or SYSTEM_PATH)
    return StartupInputs(
        paths=paths,
        me=me,
        config=config,
        document=document,
        agents=agents,
        agent_directories=agent_directories,
        path=path,
        bus=environ.get(BUS_VARIABLE) or BUS_DEFAULT,
        engine=engine,
        notify_settings=read_notify_settings(environ, os.getpid()),
        privileges=protect_from_swap_and_oom(),
        version=version,
        found_running=me.inherits,
    )


def restore_stored_node_state(paths: node_paths.NodePaths, me: Identity) -> Identity:
    """Return `me` with what earlier daemons stored on this node; the simulator calls this too. Raises OSError."""
    store = TreeStore(paths.running_trees, me.boot_id)
    store.import_legacy_trees(paths.legacy_running_trees)
    me = replace(
        me,
        epoch_seen=read_epoch(paths.epoch),
        manager_stopped=paths.manager_stopped.exists(),
        was_stopping=read_race_history(paths.race_history).is_stopping,
        attributes=read_saved_attributes(paths, me.boot_id).values,
        store=read_store(paths, me.boot_id),
        inherits=any(True for _ in store.load())
        or bool(store.list_corrupt_files() or read_holders(paths.lock_holders, me.boot_id)),
    )
    _reserve_epoch_space(paths.epoch)
    return me


def _is_unactivated_config_edit(edited: Cluster, active: Cluster, me: ClusterNode) -> bool:
    """Whether a file is an unactivated edit of a configuration that this node shares with others."""
    is_listed = any((node.nodeid, node.name) == (me.nodeid, me.name) for node in active.nodes)
    return edited.name == active.name and is_listed and len(active.nodes) > 1


def _reserve_epoch_space(epoch: Path) -> None:
    try:
        reserve_epoch_space(epoch)
    except OSError as failure:
        # Retried at the next epoch. Until an epoch is stored, this node does not count towards starting a service.
        logger.warning("epoch.no-room", extra={"file": str(epoch), "reason": failure.strerror})


def _read_conf(paths: node_paths.NodePaths) -> bytes:
    path = paths.cluster_conf
    try:
        with path.open("rb") as file:
            return file.read(BYTES_MAX + 1)
    except OSError as failure:
        finding = fatal(NOWHERE, "I03", f"cannot read: {failure.strerror}")
        lines = conf_versions.append_restore_hint([render_finding(str(path), finding)], path, paths.versions)
        raise ConfError("\n".join(lines), code="conf-unreadable") from failure


def build_helper_environment(setup: StartupInputs) -> tuple[tuple[str, str], ...]:
    """Return a minimal environment for the fork server and other Python helpers, without the operator's variables."""
    prefix = setup.paths.prefix
    return (("PATH", setup.path), ("LANG", "C.UTF-8"), *(((PREFIX_VARIABLE, prefix),) if prefix else ()))
