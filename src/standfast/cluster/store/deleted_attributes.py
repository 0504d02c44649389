"""Drops the oldest records of deleted attributes and bans once no node's disk can bring their values back.

Part of `apply`. Source: docs/dev/decisions/durable-store.md.
"""

from operator import attrgetter

from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import ATTRIBUTE, select_kind

DELETED_MAX = 2048
DELETED_KEPT = 1024  # the newest, which still override a backup or a restored disk


def is_purge_due(state: ClusterState) -> bool:
    """Whether the store remembers more than DELETED_MAX deleted attributes."""
    records = select_kind(state.store, ATTRIBUTE)
    return sum(not record.permanent for record in records) > DELETED_MAX


def purge_deleted_attributes(state: ClusterState) -> ClusterState:
    """Drop the oldest records if that is due and every configured node has confirmed the last write."""
    written = {
        m.nodeid for m in state.members if m.store_index >= state.store_index > 0 and not m.store_error
    }
    if not written.issuperset(node.nodeid for node in state.config.nodes) or not is_purge_due(state):
        return state
    deleted = (record for record in select_kind(state.store, ATTRIBUTE) if not record.permanent)
    dropped = set(sorted(deleted, key=attrgetter("version"))[:-DELETED_KEPT])
    return replace(state, store=tuple(record for record in state.store if record not in dropped))
