"""Keeps service fields, members, fencings, handovers and the stop order over a restart of all daemons.

Part of `apply`. Source: docs/dev/decisions/durable-store.md.
"""

from collections.abc import Collection

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.services.failback_delay import collect_failback_delays_ms
from standfast.cluster.state import ClusterState
from standfast.cluster.store import stored_fields
from standfast.cluster.store.durable_store import (
    FENCED,
    FIELDS,
    HANDOVERS,
    JOINED,
    LOST,
    MEMBER,
    STOP_ORDER,
    Store,
    StoredRecord,
    decode_value,
    get_record,
    merge_stores,
    select_kind,
)
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.cluster.store.stored_fencings import record_fencings, restore_fencing
from standfast.cluster.store.stored_handovers import build_handover_record, restore_addition_versions
from standfast.ids import NodeId
from standfast.services.dependencies import Edge
from standfast.services.instance_index import index_instances

RESTART_KINDS = (FENCED, FIELDS, HANDOVERS, MEMBER, STOP_ORDER)
JOIN_TIME_DRIFT_S_MAX = 2  # rounding and clock drift up to this much cause no write


def record_restart_state(before: ClusterState, state: ClusterState) -> ClusterState:
    """Update the records for what one log entry has changed."""
    if before.services is not state.services:
        state = stored_fields.record_changed_fields(before, state)
    if before.config is not state.config:
        state = write_record_if_changed(state, build_handover_record(state))
    if before.removed_edges is not state.removed_edges:
        state = _record_stop_order(state)
    if before.members is not state.members or before.fence.victims is not state.fence.victims:
        state = record_fencings(before, _record_members(state))
    if collect_failback_delays_ms(state.config):
        state = _record_join_times(state)
    return state


def restore_restart_record(state: ClusterState, record: StoredRecord) -> ClusterState:
    """Put into effect a record of one of RESTART_KINDS that came from a node's store."""
    if record.kind == FIELDS:
        return stored_fields.restore_fields(state, record)
    if record.kind == HANDOVERS:
        return restore_addition_versions(state)
    if record.kind == FENCED:
        return restore_fencing(state, record)
    if record.kind == MEMBER:
        # `admit_node` reads these records. The first state has no members yet, and must leave them as they are.
        return _record_members(state) if state.members else state
    configured = index_instances(state.config)
    edges = decode_value(record, tuple[Edge, ...]) or ()
    return replace(
        state, removed_edges=tuple(e for e in edges if e[0] not in configured or e[1] not in configured)
    )


def is_daemon_restart(stores: Collection[Store]) -> bool:
    """Return True if a node has stayed up since the last cluster state, so that its members may still run services."""
    return any(record.value for record in merge_stores(select_kind(store, MEMBER) for store in stores))


def _record_members(state: ClusterState) -> ClusterState:
    stored = {record.name for record in select_kind(state.store, MEMBER) if record.value}
    values = dict.fromkeys(sorted(stored), "")
    for nodeid in (*(v.nodeid for v in state.fence.victims), *(m.nodeid for m in state.members)):
        values[str(nodeid)] = _describe_node(state, nodeid)
    for name, value in values.items():
        state = write_record_if_changed(state, StoredRecord(MEMBER, name, temporary=value))
    return state


def _record_join_times(state: ClusterState) -> ClusterState:
    """Store when each member joined as a Unix time, because a new state has its own cluster time."""
    for member in state.members:
        name, joined_s = str(member.nodeid), state.wall_s - (state.now_ms - member.joined_ms) // 1000
        stored_s = decode_value(get_record(state.store, JOINED, name), int)
        if stored_s is None or abs(stored_s - joined_s) > JOIN_TIME_DRIFT_S_MAX:
            state = write_record_if_changed(state, StoredRecord(JOINED, name, temporary=str(joined_s)))
    return state


def _describe_node(state: ClusterState, nodeid: NodeId) -> str:
    """Return the value of the MEMBER record of a member or victim."""
    member, victim = state.member(nodeid), state.fence.victim(nodeid)
    if member is not None and member.has_been_online:
        return "" if member.leaving else member.boot_id
    if victim is not None and victim.incarnation is not None:
        return LOST
    return get_record(state.store, MEMBER, str(nodeid)).value  # this state has not seen the node online


def _record_stop_order(state: ClusterState) -> ClusterState:
    value = json.encode(state.removed_edges).decode() if state.removed_edges else ""
    return write_record_if_changed(state, StoredRecord(STOP_ORDER, temporary=value))
