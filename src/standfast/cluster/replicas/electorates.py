"""Decides which nodes must store the record of a database with requires="quorum", so that every election finds it.

Operators can change quorum in ways that absent nodes never learn of. The record therefore names the votes by which
it counts. Part of `apply`. See docs/dev/decisions/durable-detach.md.
"""

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from standfast.cluster.replicas.clone_view import index_replicated_clones
from standfast.cluster.replicas.promotion_rule import join_nodes
from standfast.cluster.replicas.replica_set import Electorate, ReplicaSet, ReplicationRecord
from standfast.cluster.state import ClusterState
from standfast.cluster.store.store_replication import is_store_durable, list_store_writers
from standfast.ids import NodeId, ServiceName
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def is_majority(state: ClusterState, nodeids: Collection[NodeId], electorates: Iterable[Electorate]) -> bool:
    """Return True if these nodes have more than half of the votes in each electorate."""
    names = set(map(state.name_of, nodeids))
    return all(
        sum(votes if name in names else -votes for name, votes in electorate) > 0
        for electorate in electorates
    )


def list_electorates(state: ClusterState, replicas: ReplicaSet) -> tuple[Electorate, ...]:
    """Return the record's electorates, and the votes of the active cluster.conf."""
    return (*(replicas.record.electorates if replicas.record else ()), _build_electorate(state))


def is_quorate_minority(state: ClusterState) -> bool:
    """Return True if the members are quorate only because of an override, which ends with their daemons."""
    return state.ballot.quorate and not is_majority(state, state.ballot.present, [_build_electorate(state)])


def find_majority_obstacle(state: ClusterState, replicas: ReplicaSet) -> Reason:
    """Return why only a force may replace the record, or NO_REASON.

    Absent nodes that have a majority of any of its electorates could elect by this record, without the later writes.
    """
    if not (replicas.record and replicas.record.electorates and state.ballot.quorate):
        return NO_REASON
    electorates = list_electorates(state, replicas)
    if is_majority(state, state.ballot.present, electorates):
        return NO_REASON
    names = {name for electorate in electorates for name, _ in electorate}
    absent = names.difference(map(state.name_of, state.ballot.present))
    return ReasonCode.REPLICA_AWAITS_MAJORITY(nodes=join_nodes(absent))


def is_record_durable(state: ClusterState, replicas: ReplicaSet) -> bool:
    """Return True if the last write of the record is on so many disks that every later election finds it."""
    writers = list_store_writers(state, replicas.store_index)
    if replicas.record and replicas.record.electorates:
        return is_majority(state, writers, replicas.record.electorates)
    # Changed votes end with the daemons, so a majority must not count by them.
    is_majority_needed = are_majorities_ordered(state) and not is_quorate_minority(state)
    if is_majority_needed and not is_majority(state, writers, [_build_electorate(state)]):
        return False
    return is_store_durable(state, replicas.store_index)


def are_majorities_ordered(state: ClusterState) -> bool:
    """Return True if a majority's epoch and reserved offset outrank the records of all absent nodes."""
    return not state.ballot.table.arbiter


def update_electorates(
    state: ClusterState, name: ServiceName, record: ReplicationRecord
) -> ReplicationRecord:
    """Return a clone's next record with its electorates. A minority's record, which needs a force, has none.

    An earlier electorate stays until a majority of it has stored a record that names the later one. That also applies
    if the clone now requires fencing, since the absent nodes may not know.
    """
    replicas, current = state.replicas[name], _build_electorate(state)
    is_forced = bool(find_majority_obstacle(state, replicas))
    earlier = replicas.record.electorates if replicas.record and not is_forced else ()
    is_settled = not earlier or (replicas.is_durable and earlier[-1] == current)
    if is_quorate_minority(state) or (
        is_settled and not index_replicated_clones(state.config)[name].requires_quorum
    ):
        return replace(record, electorates=())
    kept = earlier[-1:] if replicas.is_durable else earlier
    return replace(
        record, electorates=(*(electorate for electorate in kept if electorate != current), current)
    )


def _build_electorate(state: ClusterState) -> Electorate:
    return tuple(sorted((node.name, node.votes) for node in state.config.nodes))
