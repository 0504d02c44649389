"""Remembers the configurations that one of two nodes acknowledged alone, so that a merge drops none silently.

Part of `apply`. Source: docs/dev/decisions/requires-quorum.md.
"""

from standfast.cluster.fencing.fence_waivers import has_quorum_services
from standfast.cluster.state import ClusterState, digest_document
from standfast.cluster.store.durable_store import LONE_UPDATE, StoredRecord, get_record, select_kind
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.ids import NodeId
from standfast.wire.protocol_versions import REQUIRES_QUORUM_SINCE


def record_lone_update(before: ClusterState, state: ClusterState) -> ClusterState:
    """Record an operator's update that a lone node is distributing. Each update supersedes the known earlier ones."""
    is_update = state.distribution is not None and state.awaited_configs is None and state.halt is None
    if not is_update or state.protocol < REQUIRES_QUORUM_SINCE:
        return state
    if before.config is not state.config:
        for record in select_kind(state.store, LONE_UPDATE):
            state = write_record_if_changed(state, StoredRecord(LONE_UPDATE, record.name))
    is_alone = state.config.two_node and len(state.members) == 1
    if not is_alone or not (has_quorum_services(before.config) or has_quorum_services(state.config)):
        return state
    name = _build_record_name(state, state.members[0].nodeid, state.document)
    return write_record_if_changed(
        state, StoredRecord(LONE_UPDATE, name, permanent=str(state.config.config_version))
    )


def is_lone_update(state: ClusterState, nodeid: NodeId, document: str) -> bool:
    """Return True if the node acknowledged this configuration alone."""
    return bool(get_record(state.store, LONE_UPDATE, _build_record_name(state, nodeid, document)).value)


def list_dropped_updates(state: ClusterState) -> list[tuple[str, str]]:
    """Return the node and the version of each configuration that has lost against one of the other node."""
    records = [record for record in select_kind(state.store, LONE_UPDATE) if record.value]
    if len(records) < 2:
        return []
    active = digest_document(state.document)
    return [(r.name.rpartition(" ")[0], r.value) for r in records if not r.name.endswith(active)]


def _build_record_name(state: ClusterState, nodeid: NodeId, document: str) -> str:
    return f"{state.name_of(nodeid)} {digest_document(document)}"
