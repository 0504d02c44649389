"""The cluster's nodes as the durable store remembers them, so that none is forgotten when cluster.conf omits it.

A node is remembered until it is neither configured nor possibly running anything. Its other records end at that moment.
Part of `apply`. Source: docs/dev/decisions/durable-store.md.
"""

from collections.abc import Collection
from itertools import chain, count

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster.entry import Hello, Joiner
from standfast.cluster.membership import remove_departed_node
from standfast.cluster.modes import is_config_settled, list_leaving_nodes
from standfast.cluster.state import ClusterState
from standfast.cluster.storage.dlm_use import may_hold_dlm_locks
from standfast.cluster.store.decision_subjects import find_record_node
from standfast.cluster.store.durable_store import (
    DRAIN,
    NODE,
    Store,
    StoredRecord,
    decode_value,
    merge_stores,
)
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.wire.reasons import ReasonCode

UNKNOWN_ID = NodeId(0)


class StoredNode(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The value of a NODE record."""

    nodeid: NodeId = UNKNOWN_ID
    added_in: int = 0  # the first config_version that is known to list it
    votes: int = 0  # 0 with an arbiter, where a majority of the votes proves nothing
    is_stopped: bool = False  # it has left cleanly, was fenced, or has stopped everything for a full stop
    is_removed: bool = False  # the cluster has agreed to a configuration without it


def index_stored_nodes(store: Store) -> dict[str, StoredNode]:
    """Return the nodes that a store remembers, by name. An unreadable record stands for a running node."""
    return {r.name: decode_value(r, StoredNode) or StoredNode() for r in store if r.kind == NODE and r.value}


def build_node_record(name: str, node: StoredNode) -> StoredRecord:
    """Return the store record of a node."""
    return StoredRecord(NODE, name, permanent=json.encode(node).decode())


def find_omitted_nodes(config: Cluster, hellos: Collection[Hello]) -> tuple[tuple[NodeId, str], ...]:
    """Return the nodes that `config` does not list although they may be running services, for a new cluster.

    A node that has stopped may have started again, unless the senders of `hellos` had a majority of the former votes:
    then one of them would know. A node whose ID is now another node's gets an unused one.
    """
    stored = index_stored_nodes(merge_stores(hello.store for hello in hellos))
    present = {_find_stored_name(hello.store, hello.nodeid, hello.name) for hello in hellos}
    votes = sum(node.votes for name, node in stored.items() if name in present)
    has_majority = 2 * votes > sum(node.votes for node in stored.values())
    listed = {node.name for node in config.nodes} | present
    taken = {UNKNOWN_ID, *(node.nodeid for node in config.nodes)}
    unused = map(NodeId, count(1 + max(chain(taken, (node.nodeid for node in stored.values())))))
    omitted = []
    for name, node in stored.items():
        if name not in listed and not (node.is_stopped and (node.is_removed or has_majority)):
            nodeid = next(unused) if node.nodeid in taken else node.nodeid
            taken.add(nodeid)
            omitted.append((nodeid, name))
    return tuple(sorted(omitted))


def list_added_nodes(state: ClusterState) -> list[NodeId]:
    """Return the nodes of a new cluster that were added while it was stopped; none if the store remembers no nodes."""
    stored = index_stored_nodes(state.store)
    return [node.nodeid for node in state.config.nodes if stored and node.name not in stored]


def release_returned_nodes(state: ClusterState, joiners: Collection[Joiner]) -> ClusterState:
    """Stop waiting for omitted nodes that have joined under another name or ID. Their inventories take over."""
    if not state.estranged:
        return state
    names = {state.name_of(joiner.nodeid) for joiner in joiners}
    names |= {_find_stored_name(j.store, j.nodeid, state.name_of(j.nodeid)) or "" for j in joiners}
    for nodeid, name in state.estranged:
        victim = state.fence.victim(nodeid)
        if name in names and victim is not None and victim.incarnation is None:
            state = remove_departed_node(state, nodeid, ReasonCode.NOT_RUNNING_AT_JOIN(), how="member")
    return state


def mark_nodes_for_removal(state: ClusterState, new: Cluster) -> ClusterState:
    """Record which nodes the configuration of a full stop omits."""
    kept = {node.name for node in new.nodes}
    for name, node in index_stored_nodes(state.store).items():
        if name not in kept:
            state = write_record_if_changed(state, build_node_record(name, replace(node, is_removed=True)))
    return state


def is_removed_node_stopping(state: ClusterState) -> bool:
    """Whether a full stop needs quorum to record that a member which it removes has stopped."""
    leaving = list_leaving_nodes(state)
    return any(
        node.is_removed and not node.is_stopped and node.nodeid in leaving
        for node in index_stored_nodes(state.store).values()
    )


def record_nodes(state: ClusterState) -> ClusterState:
    """Bring the NODE records up to date, and discard the records of nodes that are gone."""
    stored, active = index_stored_nodes(state.store), _list_active_nodes(state)
    current = {name: (nodeid, 0) for nodeid, name in state.estranged if nodeid in active}
    current |= {node.name: (node.nodeid, node.votes) for node in state.config.nodes}
    nodes = {name: replace(node, votes=0, is_stopped=True, is_removed=True) for name, node in stored.items()}
    for name, (nodeid, votes) in current.items():
        last = stored.get(name, StoredNode(added_in=state.config.config_version))
        nodes[name] = StoredNode(
            nodeid=nodeid,
            added_in=last.added_in,
            votes=0 if state.ballot.table.arbiter else votes,
            is_stopped=nodeid not in active,
            is_removed=last.is_removed and state.halt is not None,
        )
    # A node's records stay while a crash, or a joiner with a newer file, can still bring a configuration that lists it.
    if is_config_settled(state):
        version = state.config.config_version
        nodes = {name: node for name, node in nodes.items() if name in current or node.added_in > version}
        state = _discard_other_nodes(state, nodes)
    for name, node in nodes.items():
        if stored.get(name) != node:
            state = write_record_if_changed(state, build_node_record(name, node))
    return state


def _discard_other_nodes(state: ClusterState, kept: dict[str, StoredNode]) -> ClusterState:
    nodeids = {str(node.nodeid) for node in kept.values()}
    for record in state.store:
        if not (record.permanent or record.temporary):
            continue
        node = find_record_node(record)
        if (node and node not in kept) or (record.kind == DRAIN and record.name not in nodeids):
            state = write_record_if_changed(state, StoredRecord(record.kind, record.name))
    return state


def _list_active_nodes(state: ClusterState) -> set[NodeId]:
    """Return the nodes that may be running services or holding locks, or may begin to without joining again."""
    active = {node.nodeid for nodes in (state.members, state.fence.victims) for node in nodes}
    if state.halt is None:
        return active
    busy = set(chain.from_iterable(record.may_run_on for record in state.services))
    busy.update(victim.nodeid for victim in state.fence.victims)
    idle = {
        m.nodeid for m in state.members if m.leaving and not (m.uses_locks or may_hold_dlm_locks(state, m))
    }
    return active - (idle - busy)


def _find_stored_name(store: Store, nodeid: NodeId, name: str) -> str | None:
    """Return the name under which a node's own store knows it, which differs from `name` after a rename."""
    nodes = index_stored_nodes(store)
    if name in nodes:
        return name
    return next((other for other, node in nodes.items() if node.nodeid == nodeid), None)
