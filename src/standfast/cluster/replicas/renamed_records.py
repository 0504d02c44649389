"""Moves the replication record of a renamed clone to its new name. Part of `apply`.

The record describes the data, which a rename does not change. Without it, the next election could only compare the
configured copies. The RENAME record of the durable store links both names, also over a restart of the cluster.
No election can overlap the old primary, because the handover stops every copy before one starts under the new name.
"""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.cluster.entry import Joiner
from standfast.cluster.replicas.clone_view import index_replicated_clones
from standfast.cluster.replicas.replica_set import ReplicaSet
from standfast.cluster.replicas.stored_record import (
    load_record,
    make_report_key,
    mark_unverified_disks,
    put_replica_set,
)
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import OFFSET, REPLICATION, get_record, put_record
from standfast.cluster.store.renamed_services import list_unfinished_renames
from standfast.ids import ServiceName


def find_record_heir(state: ClusterState, name: ServiceName) -> ServiceName | None:
    """Return the configured clone that takes over the record of a name that is no longer configured.

    That can be the old name, if the cluster has restarted before the new cluster.conf was written.
    """
    renames = list_unfinished_renames(state)
    other = renames.get(name) or next((old for old, new in renames.items() if new == name), None)
    if other is None or other not in index_replicated_clones(state.config):
        return None
    return None if get_record(state.store, REPLICATION, other).value else other


def copy_record(
    state: ClusterState, name: ServiceName, heir: ServiceName, joiners: Collection[Joiner]
) -> ClusterState:
    """Give the record to another name. It is verified only if it was under its own, and must become durable again."""
    if joiners or name not in state.replicas:
        state = load_record(state, name, joiners)
    store = state.store
    for kind in (REPLICATION, OFFSET):
        stored = get_record(store, kind, name)
        if stored.value and (kind == REPLICATION or stored.version > get_record(store, kind, heir).version):
            store = put_record(store, replace(stored, name=heir), stored.version)
    old = state.replicas[name]
    moved = ReplicaSet(
        record=old.record, witnesses=old.witnesses, is_verified=old.is_verified, key=make_report_key(state)
    )
    state = put_replica_set(replace(state, store=store, store_index=state.index), heir, moved)
    return mark_unverified_disks(state, heir)
