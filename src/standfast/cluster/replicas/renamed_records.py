"""Moves the replication record of a renamed clone to its new name. Part of `apply`.

The record describes the data, which a rename does not change. Without it, the next election could only compare the
configured copies. The RENAME record of the durable store links both names, also over a restart of the cluster.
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
from standfast.conf.instances import make_primary_name
from standfast.ids import ServiceName
from standfast.wire.protocol_versions import RENAMED_RECORDS_SINCE


def find_record_heir(state: ClusterState, name: ServiceName) -> ServiceName | None:
    """Return the configured clone that takes over the record of a name that is no longer configured.

    That can be the old name, if the cluster has restarted before the new cluster.conf was written.
    """
    for other in _list_other_names(state, name):
        if (
            other in index_replicated_clones(state.config)
            and not get_record(state.store, REPLICATION, other).value
        ):
            return other
    return None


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


def may_have_primary_under_other_name(state: ClusterState, name: ServiceName) -> bool:
    """Return True until the primary role of the clone's former name is known to have stopped."""
    roles = (state.service(make_primary_name(other)) for other in _list_other_names(state, name))
    return any(role is not None and (role.owner is not None or role.may_run_on) for role in roles)


def _list_other_names(state: ClusterState, name: ServiceName) -> list[ServiceName]:
    """Return the names that unfinished renames link to this one, directly or through further renames."""
    if state.protocol < RENAMED_RECORDS_SINCE:
        return []
    links = list_unfinished_renames(state).items()
    names = [name]
    for known in names:  # the list grows during the loop
        names += [other for link in links if known in link for other in link if other not in names]
    return names[1:]
