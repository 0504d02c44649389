"""The durable store in the replicated state: writing a record, and knowing when enough disks have it.

Part of `apply`.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import list_blocking_victims
from standfast.cluster.state import ClusterState
from standfast.cluster.store.deleted_attributes import purge_deleted_attributes
from standfast.cluster.store.durable_store import RecordVersion, StoredRecord, get_record, put_record
from standfast.ids import NodeId
from standfast.membership.quorum import is_durable_majority


class StorePersisted(Struct, frozen=True, tag="StoreKept", kw_only=True):
    """Report: this node has fsynced the store as of `ClusterState.store_index`, or has failed to (`error`)."""

    index: int
    error: str = ""


def write_record(state: ClusterState, record: StoredRecord, *, confirm: bool = True) -> ClusterState:
    """Write a record with a new version. `confirm`: members report their fsync, so `is_store_durable` covers it."""
    # With an arbiter, nodes that run apart count their epochs independently, and only the time orders their writes.
    now = RecordVersion(0 if state.ballot.table.arbiter else state.epoch, state.wall_s * 1000)
    index = state.index if confirm else state.store_index
    return replace(state, store=put_record(state.store, record, now), store_index=index)


def write_record_if_changed(state: ClusterState, record: StoredRecord) -> ClusterState:
    """Write a record without confirmation, unless it already has these values."""
    old = get_record(state.store, record.kind, record.name)
    if (old.permanent, old.value) == (record.permanent, record.value):
        return state
    return write_record(state, record, confirm=False)


def apply_store_persisted(state: ClusterState, fact: StorePersisted, sender: NodeId) -> ClusterState:
    """Note how far a member has written the store."""
    members = tuple(
        replace(m, store_index=fact.index, store_error=fact.error) if m.nodeid == sender else m
        for m in state.members
    )
    return purge_deleted_attributes(replace(state, members=members))


def list_store_writers(state: ClusterState, index: int) -> set[NodeId]:
    """Return the members that have fsynced the store up to `index`."""
    return {m.nodeid for m in state.members if m.store_index >= index and not m.store_error}


def is_store_durable(state: ClusterState, index: int | None = None) -> bool:
    """Whether all confirmed writes, or those up to `index`, are on enough disks.

    That is a majority of the votes. With two nodes or a quorum device it is every member, and every lost node whose
    fencing is required.
    """
    written = list_store_writers(state, state.store_index if index is None else index)
    if state.ballot.table.arbiter:
        return written.issuperset(
            node.nodeid for nodes in (state.members, list_blocking_victims(state)) for node in nodes
        )
    return is_durable_majority(state.ballot, written)
