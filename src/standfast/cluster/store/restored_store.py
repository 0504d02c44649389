"""Computes the store with which a cluster is restored: its decisions, its maintenance mode and its omitted nodes."""

from msgspec.structs import replace

from standfast.cluster.maintenance.requests import build_maintenance_record, read_stored_maintenance
from standfast.cluster.store.backup_decisions import compare_decisions
from standfast.cluster.store.durable_store import (
    BACKUP_KINDS,
    BACKUP_VERSION,
    MAINTENANCE,
    NODE,
    Store,
    decode_store,
    encode_store,
    put_record,
)
from standfast.cluster.store.stored_decisions import merge_current_records
from standfast.cluster.store.stored_nodes import UNKNOWN_ID, StoredNode, build_node_record, index_stored_nodes
from standfast.conf.model import Cluster
from standfast.services.state.restart_needed import find_redefined_services, resolve_definitions
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.steps.restore_steps import CompareStores, StoreComparison


def compare_stores(step: CompareStores, backup: Cluster, current: Cluster | None) -> StoreComparison:
    """Combine the stores of a step whose configurations have been parsed. Raises UnreadableError."""
    own = merge_current_records(map(decode_store, step.stores))
    decisions = compare_decisions(decode_store(step.backup_store), own, backup, current)
    store, known = decisions.store, index_stored_nodes(own)
    if step.in_maintenance and read_stored_maintenance(store) is None:
        store = put_record(store, build_maintenance_record(Maintenance()), BACKUP_VERSION)
    omitted = _list_omitted_nodes(own, backup, current)
    for name, node in omitted.items():
        wanted = replace(node, is_stopped=True, is_removed=True) if name in step.stopped else node
        if known.get(name) != wanted:
            store = put_record(store, build_node_record(name, wanted), BACKUP_VERSION)
    # The records of the other nodes stay where they are, because a node recognizes its former name by its own store.
    records = tuple(
        r for r in store if r.kind in (*BACKUP_KINDS, MAINTENANCE) or (r.kind == NODE and r.name in omitted)
    )
    before = resolve_definitions((current or backup).rm)
    return StoreComparison(
        store=encode_store(records) if records else b"",
        restored=decisions.restored,
        kept=decisions.kept,
        omitted=tuple(omitted),
        unconfirmed=tuple(
            name for name, node in omitted.items() if not (node.is_stopped and node.is_removed)
        ),
        in_maintenance=read_stored_maintenance(store) is not None,
        redefined=tuple(
            sorted(before.keys() & find_redefined_services(before, resolve_definitions(backup.rm)))
        ),
    )


def _list_omitted_nodes(store: Store, backup: Cluster, current: Cluster | None) -> dict[str, StoredNode]:
    """Return the nodes that the backup lacks. Earlier releases list them only in the configuration."""
    nodes = {node.name: StoredNode(nodeid=node.nodeid) for node in (current.nodes if current else ())}
    names, nodeids = {node.name for node in backup.nodes}, {node.nodeid for node in backup.nodes}
    return {
        name: replace(node, nodeid=UNKNOWN_ID) if node.nodeid in nodeids else node
        for name, node in sorted((nodes | index_stored_nodes(store)).items())
        if name not in names
    }
