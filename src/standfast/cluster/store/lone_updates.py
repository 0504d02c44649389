"""Remembers the changes that one of two nodes has acknowledged alone, until the other node has them too.

With two nodes or a quorum device, a node that missed a change can start alone from its own disk. Such a change is
therefore acknowledged with a warning, and the status shows it until it is on a second disk. Decisions merge by key.
Configurations cannot, so no merge may drop one silently. Its record ends in only two ways: another node reports that
the configuration is now its own cluster.conf, or an operator makes a further update. Being active in a cluster of both
nodes is not enough, because the peer may still replace it with a file that it has changed separately.

The same holds for any group that the absent nodes can start without, such as two of four with a quorum server. Each node
of the group then has a record, and the records end once so many nodes have the change that every quorum includes one.

Part of `apply`. Source: docs/dev/decisions/requires-quorum.md.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.config.staging import get_target_config
from standfast.cluster.state import ClusterState, MemberStatus, digest_document
from standfast.cluster.store.durable_store import (
    CONFIG,
    LONE_DECISION,
    LONE_UPDATE,
    YES,
    StoredRecord,
    decode_value,
    get_record,
    select_kind,
)
from standfast.cluster.store.store_replication import is_store_durable, write_record, write_record_if_changed
from standfast.ids import NodeId
from standfast.membership.votes import can_start_without


class LoneUpdate(Struct, frozen=True):
    """A configuration that a node has acknowledged alone."""

    node: str
    digest: str
    version: int


def can_absent_nodes_start(state: ClusterState) -> bool:
    """Return True if the absent nodes could gain quorum without any member, and so without what only these have stored."""
    return bool(state.members) and can_start_without(
        state.config, [member.nodeid for member in state.members]
    )


def record_lone_decision(state: ClusterState) -> ClusterState:
    """Note a new decision until a second disk has it: any member may be left alone before its peer has stored it.

    Each decision renews the records, which tells a lone daemon to warn.
    """
    if not state.ballot.table.arbiter or len(state.config.nodes) < 2:
        return state
    for member in state.members:
        record = StoredRecord(LONE_DECISION, state.name_of(member.nodeid), permanent=YES)
        state = write_record(state, record, confirm=False)
    return state


def record_lone_updates(before: ClusterState, state: ClusterState) -> ClusterState:
    """Record a configuration that a lone node is distributing, and clear the records that no longer apply."""
    version, document = get_target_config(state)
    if state.awaited_configs is None or state.halt is not None or before.halt is not None:  # not an offer
        is_new = document != get_target_config(before)[1]
        if is_new:
            state = _clear_superseded_updates(before, state)
        is_unshared = can_absent_nodes_start(before) if is_new else _has_lost_writer(before, state)
        if is_unshared and can_absent_nodes_start(state):
            for member in state.members:
                state = _write_update(state, member.nodeid, document, version)
    if not before.members:
        state = _clear_update_edited_offline(state)
    if has_lone_updates(
        state
    ):  # a merge may have brought an older value, which would look like an offline edit
        state = write_record_if_changed(state, build_config_record(state))
    return _clear_shared_decisions(before, state)


def build_config_record(state: ClusterState) -> StoredRecord:
    """Return the record that names the active version."""
    return StoredRecord(CONFIG, permanent=str(state.config.config_version))


def list_updates_of_peers(state: ClusterState, nodeid: NodeId) -> list[LoneUpdate]:
    """Return the records which say that only some other node has stored the active configuration."""
    return [
        update
        for update in _list_updates(state)
        if update.node != state.name_of(nodeid)
        and update.version == state.config.config_version
        and update.digest == digest_document(state.document)
    ]


def list_updates_to_confirm(state: ClusterState, nodeid: NodeId) -> list[LoneUpdate]:
    """Return the records that await this node's copy of the active configuration: none while it may offer another."""
    updates = [] if nodeid in (state.awaited_configs or ()) else list_updates_of_peers(state, nodeid)
    if (
        updates
        and is_lone_update(state, nodeid, state.document)
        and _needs_more_nodes(state, updates, nodeid)
    ):
        return []
    return updates


def clear_written_updates(state: ClusterState, writer: NodeId, version: int) -> ClusterState:
    """Count a node that has written the active configuration, and clear its records if enough nodes have it now."""
    updates = list_updates_to_confirm(state, writer)
    if not updates or version != state.config.config_version:
        return state
    if _needs_more_nodes(state, updates, writer):
        return _write_update(state, writer, state.document, version)
    for update in (*updates, replace(updates[0], node=state.name_of(writer))):
        state = _clear_update(state, update)
    return state


def has_lone_updates(state: ClusterState) -> bool:
    """Return True if some configuration is on one disk only, or is reported as lost."""
    return bool(_list_updates(state))


def is_lone_update(state: ClusterState, nodeid: NodeId, document: str) -> bool:
    """Return True if the node has acknowledged this configuration alone."""
    return bool(get_record(state.store, LONE_UPDATE, _build_record_name(state, nodeid, document)).value)


def get_lone_decision_record(state: ClusterState, nodeid: NodeId) -> StoredRecord:
    """Return the record that has a value while only this node has stored some decision."""
    return get_record(state.store, LONE_DECISION, state.name_of(nodeid))


def list_inactive_updates(state: ClusterState) -> list[LoneUpdate]:
    """Return the configurations that were acknowledged alone, and are still offered or have lost against another."""
    updates = _list_updates(state)
    return [update for update in updates if update.digest != digest_document(get_target_config(state)[1])]


def _needs_more_nodes(state: ClusterState, updates: list[LoneUpdate], writer: NodeId) -> bool:
    """Return True if the other nodes could start without `writer` and the nodes of these records."""
    names = {update.node for update in updates} | {state.name_of(writer)}
    return can_start_without(state.config, [node.nodeid for node in state.config.nodes if node.name in names])


def _has_lost_writer(before: ClusterState, state: ClusterState) -> bool:
    """Return True if a member that has just been lost had yet to write a new version."""
    distribution = before.distribution
    if distribution is None or distribution.version == distribution.old_version:
        return False
    return any(state.member(nodeid) is None for nodeid in distribution.waiting)


def _list_updates(state: ClusterState) -> list[LoneUpdate]:
    updates = []
    for record in select_kind(state.store, LONE_UPDATE):
        if version := decode_value(record, int):
            node, _, digest = record.name.rpartition(" ")
            updates.append(LoneUpdate(node, digest, version))
    return updates


def _clear_superseded_updates(before: ClusterState, state: ClusterState) -> ClusterState:
    """Clear the records that an operator's update supersedes. An offer that it overtakes has yet to be reported as lost."""
    offering = {before.name_of(nodeid) for nodeid in before.awaited_configs or ()}
    for update in _list_updates(state):
        if update.node not in offering or update.version <= get_target_config(before)[0]:
            state = _clear_update(state, update)
    return state


def _clear_update_edited_offline(state: ClusterState) -> ClusterState:
    """Clear the founder's record of the last active version, if an operator has since raised the version of its file."""
    last_active = decode_value(get_record(state.store, CONFIG), int)
    for update in _list_updates(state):
        is_own = update.node == state.name_of(state.begun_by)
        if is_own and update.version == last_active and update.version < state.config.config_version:
            state = _clear_update(state, update)
    return state


def _clear_shared_decisions(before: ClusterState, state: ClusterState) -> ClusterState:
    """Clear the records of the decisions once enough members have stored them."""
    if len(state.members) < 2:
        return state
    decisions = [record for record in select_kind(state.store, LONE_DECISION) if record.value]
    if not decisions or can_absent_nodes_start(state):
        return state
    if len(state.members) > len(before.members):
        return replace(state, store_index=state.index)  # the merged store must be confirmed
    if not is_store_durable(state) or any(m.status is not MemberStatus.ONLINE for m in state.members):
        return state
    for record in decisions:
        state = write_record_if_changed(state, StoredRecord(LONE_DECISION, record.name))
    return state


def _write_update(state: ClusterState, nodeid: NodeId, document: str, version: int) -> ClusterState:
    name = _build_record_name(state, nodeid, document)
    return write_record_if_changed(state, StoredRecord(LONE_UPDATE, name, permanent=str(version)))


def _clear_update(state: ClusterState, update: LoneUpdate) -> ClusterState:
    return write_record_if_changed(state, StoredRecord(LONE_UPDATE, f"{update.node} {update.digest}"))


def _build_record_name(state: ClusterState, nodeid: NodeId, document: str) -> str:
    return f"{state.name_of(nodeid)} {digest_document(document)}"
