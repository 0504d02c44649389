"""The preflight checks that run on each machine before it becomes a cluster node."""

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from msgspec.structs import replace

from standfast.cluster.maintenance.requests import read_stored_maintenance
from standfast.conf.load import load_cluster
from standfast.conf.own_node import find_own_node, require_own_node
from standfast.errors import StandfastError
from standfast.ids import BootId
from standfast.linux.diskless_node import is_diskless
from standfast.linux.systemd import DAEMON_UNIT
from standfast.node.corosync import corosync_conf, corosync_process
from standfast.node.corosync.running_corosync import find_corosync_process, read_corosync_identity
from standfast.node.files.boot_and_epoch import read_boot_id
from standfast.node.files.node_paths import NodePaths
from standfast.node.files.store_files import read_store
from standfast.node.services.trees import TreeStore
from standfast.node.startstop.daemon_call import fetch_daemon_status, find_lock_holder
from standfast.release import release
from standfast.steps.node_files import find_unit_manager, has_former_alerts, read_conf_and_key
from standfast.this_machine.node_settings import DEFAULTS, NAME_VARIABLE
from standfast.wire.control.status_rows import correct_states
from standfast.wire.paths import list_config_versions
from standfast.wire.steps.node_steps import (
    Inspect,
    NodeFacts,
    compute_key_digest,
)

_FILE = "cluster.conf"


def inspect_node(paths: NodePaths, step: Inspect, name_override: str) -> NodeFacts:
    """Return this machine's state, and the problems that it would have as a node of `step.conf`."""
    _, cluster, key = read_conf_and_key(paths)
    manager, status = find_unit_manager(paths), None
    with suppress(StandfastError):
        status = fetch_daemon_status(paths.control_socket)
    with ExitStack() as stack:
        daemon, corosync = find_lock_holder(paths.lock), None if paths.prefix else find_corosync_process()
        for process in filter(None, (daemon, corosync)):
            stack.enter_context(process)
    archived = list_config_versions(path.name for path in paths.versions.glob("*"))
    facts = NodeFacts(
        release=release(),
        time_s=time.time(),
        has_conf=paths.cluster_conf.exists(),
        cluster=cluster.name if cluster else "",
        config_version=cluster.config_version if cluster else 0,
        last_version=max([cluster.config_version if cluster else 0, *archived]),
        nodes=tuple(node.name for node in cluster.nodes) if cluster else (),
        in_maintenance=read_stored_maintenance(read_store(paths, BootId(read_boot_id("")))) is not None,
        key_digest=compute_key_digest(key),
        is_enabled=manager.is_enabled(DAEMON_UNIT) if manager else None,
        is_running=daemon is not None,
        is_diskless=is_diskless(paths.prefix),
        has_former_alerts=has_former_alerts(paths),
        has_corosync=corosync is not None and corosync_conf.is_generated_conf(corosync_process.CONF),
        status=status and correct_states(status),
    )
    if not step.conf:
        return facts
    if corosync is not None and not (facts.has_corosync and facts.has_conf):
        identity = read_corosync_identity()
        if not identity.is_example:
            problem = f'corosync is running for the cluster "{identity.cluster}"; stop it there first'
            return replace(facts, problems=(problem,))
    if not (facts.has_conf or facts.is_running or facts.in_maintenance) and (
        left := TreeStore(paths.running_trees, BootId(read_boot_id(""))).list_services()
    ):
        problem = (
            f"{', '.join(sorted(left))} of a former cluster may still be running; reboot this machine first"
        )
        return replace(facts, problems=(problem,))
    return check_suitability(facts, step, name_override)


def check_suitability(facts: NodeFacts, step: Inspect, name_override: str) -> NodeFacts:
    """Return `facts` with this machine's addresses and problems as a node of `step.conf`."""
    cluster, hostname = load_cluster("cluster.conf", step.conf.encode()), os.uname().nodename
    me = require_own_node(cluster, step.node or name_override, hostname, _FILE)
    problems: list[str] = []
    if find_own_node(cluster, name_override, hostname) != me:
        problems.append(
            f'this machine is named "{name_override or hostname}"; use that name, or set '
            f"{NAME_VARIABLE}={me.name} in its {DEFAULTS}"
        )
    with _collect_error(problems):
        corosync_conf.check_corosync_version()
    with _collect_error(problems):
        addresses = corosync_process.resolve_addresses(cluster, _FILE)
        corosync_process.check_addresses_are_local(addresses[me.nodeid], me.name)
        facts = replace(facts, addresses={node.name: addresses[node.nodeid] for node in cluster.nodes})
        if not facts.has_corosync:
            corosync_conf.check_udp_ports_free(cluster, _FILE, me)
    lines = (line.removeprefix(f"{me.name}: ").removeprefix(f"{_FILE}: ") for line in problems)
    return replace(facts, problems=tuple(lines))


@contextmanager
def _collect_error(problems: list[str]) -> Iterator[None]:
    try:
        yield
    except StandfastError as error:
        problems.extend(str(error).splitlines())
