"""Keeps replication records in the durable store, and decides whether one from the nodes' disks is the newest.

An outdated replication record is dangerous: it may name a copy that has since been left behind. A record *takes effect*,
by an order to the primary or a promotion, only once it is durable, which normally means on a majority of the votes.

Invariant: an election relies on a record only if no later one has taken effect. Such a record is *verified*.

Why it holds:

1. A *witness* is a node that has brought a record from its own disk, and is not marked as in 2. Witnesses with a
   majority of the votes include a node that has stored the last record that took effect.
2. A node that has lost its store receives the others' record, which may be outdated. It is marked as UNVERIFIED in the
   store, so that it does not become a witness by rebooting (`mark_unverified_disks`).
3. A later record has a higher version, so it wins the merge of the stores. See the offset below.

With an *arbiter* (two-node mode, a quorum device or another tiebreaker), one node can write alone. Every node must then
be a witness, unless the record says that its primary is the only promotable copy, and the primary's node is a witness.
No record is written while a node awaits fencing, so the loser of a fence race never records that it is alone.

Example, with the nodes a, b and c. While c is off, a and b store that a is the only copy with all writes. c's disk still
says that c is in sync. Then all lose power.

- b and c start. Both are witnesses, b's record wins, and the election waits for a.
- Instead, b was reinstalled. c is the only witness, so its record is unverified, and the election waits to compare all
  copies. Trusting that record would promote c, and lose a's last writes.

The offset. A record's version is the cluster's epoch plus `epoch_offset`. The successor of an unverified record must
outrank records that nobody present has seen, and epochs do not ensure that: reinstalled nodes count from 1 again. It
therefore takes the clock as its offset, and its successors inherit that.

Such a record could reach one disk only, and never take effect. The other nodes might then verify the old record, and
continue without an offset. When the one disk returned, its record would outrank all their later ones, and name a stale
primary. So a majority first stores the offset by itself (`reserve_offset`), and every later record uses at least that.
With an arbiter, or in a minority that an operator has made quorate, no majority can be relied on, and the clock is used
directly.

Part of `apply`. electorates.py covers changes of the votes. See also docs/dev/decisions/replicated-data.md.
"""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.cluster.entry import Joiner
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.deposed_primaries import update_deposed_nodes
from standfast.cluster.replicas.electorates import (
    are_majorities_ordered,
    find_majority_obstacle,
    is_majority,
    is_quorate_minority,
    is_record_durable,
    list_electorates,
    update_electorates,
)
from standfast.cluster.replicas.replica_set import ReplicaSet, ReplicationRecord
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import (
    OFFSET,
    REPLICATION,
    UNVERIFIED,
    YES,
    RecordVersion,
    StoredRecord,
    decode_value,
    get_record,
    put_record,
)
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.cluster.store.stored_text import encode_stored_text
from standfast.ids import NodeId, ServiceName
from standfast.wire.reasons import ReasonCode

RESERVATION_PENDING = ReasonCode.RESERVATION_PENDING()


def put_replica_set(state: ClusterState, name: ServiceName, replicas: ReplicaSet) -> ClusterState:
    """Return the state with this replica set; the same object if nothing changes."""
    is_same = state.replicas.get(name) == replicas
    return state if is_same else replace(state, replicas=state.replicas | {name: replicas})


def make_report_key(state: ClusterState) -> str:
    """Return a key that no earlier log position has."""
    return f"{state.epoch}.{state.begun_view}.{state.index}"


def may_write_record(state: ClusterState, view: CloneView) -> bool:
    """Return False while another partition may be quorate too. Only the winner of a fence race writes in a new epoch.

    With requires="quorum", that also applies to a minority that an operator has made quorate.
    """
    if not state.fence.victims:
        return True
    is_minority = view.requires_quorum and is_quorate_minority(state)
    return not (
        state.ballot.table.arbiter or is_minority or find_majority_obstacle(state, state.replicas[view.name])
    )


def store_record(
    state: ClusterState, name: ServiceName, record: ReplicationRecord, *, overrides: bool = False
) -> ClusterState:
    """Write the next revision. With `overrides`, it also outranks the unknown records of absent nodes."""
    last = get_record(state.store, REPLICATION, name).version
    clock = state.wall_s * 1000 if overrides and _may_be_outranked(state, name) else 0
    offset = max(record.epoch_offset, last.epoch - state.epoch, _get_reserved_offset(state, name), clock)
    record = update_electorates(state, name, update_deposed_nodes(state, name, record))
    record = replace(record, revision=record.revision + 1, epoch_offset=offset)
    stored = StoredRecord(REPLICATION, name, permanent=encode_stored_text(record))
    store = put_record(state.store, stored, RecordVersion(state.epoch + offset))
    replicas = replace(
        state.replicas[name],
        record=record,
        is_verified=True,
        version=get_record(store, REPLICATION, name).version,
        store_index=state.index,
        is_durable=False,
        key=make_report_key(state),
    )
    state = put_replica_set(replace(state, store=store, store_index=state.index), name, replicas)
    return mark_unverified_disks(state, name)


def load_record(state: ClusterState, name: ServiceName, joiners: Collection[Joiner]) -> ClusterState:
    """Take the record from the store, into which those of the joiners have been merged."""
    replicas, stored = state.replicas.get(name, ReplicaSet()), get_record(state.store, REPLICATION, name)
    if stored.version != replicas.version:
        record = decode_value(stored, ReplicationRecord)
        replicas = replace(
            replicas, record=record, version=None, is_durable=False, key=make_report_key(state)
        )
    witnesses = set(replicas.witnesses)
    if replicas.is_verified:
        witnesses = {m.nodeid for m in state.members} - {joiner.nodeid for joiner in joiners}
    witnesses.update(
        joiner.nodeid
        for joiner in joiners
        if decode_value(get_record(joiner.store, REPLICATION, name), ReplicationRecord)
        and not get_record(joiner.store, UNVERIFIED, f"{name} {joiner.nodeid}").value
    )
    is_verified = _is_newest_record(state, replicas, witnesses)
    replicas = replace(replicas, witnesses=tuple(sorted(witnesses)), is_verified=is_verified)
    state = put_replica_set(state, name, replicas)
    if _needs_reservation(state, name):  # again, because the joiners may have brought a higher offset
        state = put_replica_set(state, name, replace(replicas, store_index=0))
    return mark_unverified_disks(state, name)


def list_absent_nodes(state: ClusterState) -> list[str]:
    """Return the configured nodes that are not members, and whose stores may therefore not be merged."""
    return [node.name for node in state.config.nodes if state.member(node.nodeid) is None]


def reserve_offset(state: ClusterState, name: ServiceName) -> ClusterState:
    """Store the clock as the offset with which the successor of an unverified record outranks all unknown ones."""
    replicas = state.replicas[name]
    if replicas.store_index or not _needs_reservation(state, name):
        return state
    offset = max(_get_reserved_offset(state, name), state.wall_s * 1000)
    # With its value as the version, the highest one wins every merge.
    store = put_record(state.store, StoredRecord(OFFSET, name, permanent=str(offset)), RecordVersion(offset))
    state = replace(state, store=store, store_index=state.index)
    return put_replica_set(state, name, replace(replicas, store_index=state.index))


def is_reservation_pending(state: ClusterState, name: ServiceName) -> bool:
    """Return True until a majority has stored both parts of the next record's version: the epoch and the offset.

    A record with a version that the majority does not know of could reach a single disk, and later outrank theirs.
    The store itself waits for the epoch only by the present votes, which an operator may have changed.
    """
    replicas = state.replicas[name]
    is_pending = not is_majority(state, state.kept, list_electorates(state, replicas)) or (
        _needs_reservation(state, name) and not is_record_durable(state, replicas)
    )
    return is_pending and not _may_be_outranked(state, name)


def _needs_reservation(state: ClusterState, name: ServiceName) -> bool:
    """An offset that no record has used may have come from a single disk, even if the record is verified now."""
    replicas = state.replicas[name]
    used = replicas.record.epoch_offset if replicas.record else 0
    is_due = not replicas.is_verified or _get_reserved_offset(state, name) > used
    return is_due and are_majorities_ordered(state)


def _get_reserved_offset(state: ClusterState, name: ServiceName) -> int:
    return decode_value(get_record(state.store, OFFSET, name), int) or 0


def _may_be_outranked(state: ClusterState, name: ServiceName) -> bool:
    """Return True if only the present clock can outrank the absent nodes, because the members are no majority."""
    is_minority = is_quorate_minority(state) or find_majority_obstacle(state, state.replicas[name])
    return bool(is_minority) or not are_majorities_ordered(state)


def _is_newest_record(state: ClusterState, replicas: ReplicaSet, witnesses: Collection[NodeId]) -> bool:
    """Return True only if no absent node can hold a later record that has taken effect.

    A record takes effect once a majority has stored it, so witnesses with a majority of the votes have the newest.
    With an arbiter, one node can write alone: all nodes must be witnesses, unless the sole primary is one or the
    record is already verified. A wrong True can promote a stale copy; a wrong False waits for all copies.
    """
    record, table = replicas.record, state.ballot.table
    if record is None or not is_majority(state, witnesses, record.electorates):
        return False
    if not table.arbiter:
        return 2 * sum(votes for n, votes in table.votes if n in witnesses) > sum(dict(table.votes).values())
    if record.is_sole and record.primary.node in map(state.name_of, witnesses):
        return True
    return replicas.is_verified or all(node.nodeid in witnesses for node in state.config.nodes)


def mark_unverified_disks(state: ClusterState, name: ServiceName) -> ClusterState:
    """Keep a node that has lost its record from vouching, after its next boot, for the one that it receives now."""
    replicas = state.replicas[name]
    for member in state.members:
        is_unverified = (
            replicas.record and not replicas.is_verified and member.nodeid not in replicas.witnesses
        )
        mark = StoredRecord(UNVERIFIED, f"{name} {member.nodeid}", permanent=YES if is_unverified else "")
        state = write_record_if_changed(state, mark)
    return state
