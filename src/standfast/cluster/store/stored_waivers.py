"""Maintains each node's waiver: it narrows before the node can act on a configuration, and widens only afterwards.

Part of `apply`. Source: docs/dev/decisions/requires-quorum.md.
"""

from msgspec import json

from standfast.cluster.fencing.fence_waivers import (
    NO_WAIVER,
    Waiver,
    build_waiver,
    index_service_keys,
    read_waiver,
)
from standfast.cluster.state import ClusterState, ConfigRequest, HaltRequest, MemberStatus
from standfast.cluster.store.durable_store import NODE, WAIVER, StoredRecord, get_record, select_kind
from standfast.cluster.store.store_replication import write_record, write_record_if_changed
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.services.identity_cache import cache_by_identity
from standfast.services.state.handover import may_run_removed_resources
from standfast.wire.protocol_versions import REQUIRES_QUORUM_SINCE


def record_waivers(before: ClusterState, state: ClusterState) -> ClusterState:
    """Update the waivers after one log entry. That of a lost node stays as it was at the loss."""
    wanted, stored = _encode_config_waiver(state.config), select_kind(state.store, WAIVER)
    if state.protocol < REQUIRES_QUORUM_SINCE or not (wanted or stored):
        return state
    # A new state, or one that an earlier release has maintained, may have waivers that predate its configuration.
    is_unverified = not before.members or before.protocol < REQUIRES_QUORUM_SINCE
    is_first_start = state.config.config_version == 1 and not (
        before.members or select_kind(before.store, NODE)
    )
    for node in state.config.nodes:
        if state.staging is None and get_record(stored, WAIVER, node.name).value == wanted:
            continue
        if is_first_start or _holds_only_active_config(state, node.nodeid):
            state = write_record_if_changed(state, StoredRecord(WAIVER, node.name, permanent=wanted))
        elif is_unverified or state.member(node.nodeid) or not state.fence.victim(node.nodeid):
            state = _narrow_waiver(state, node.nodeid)
    return state


def list_withdrawn_keys(waiver: Waiver, config: Cluster) -> frozenset[str]:
    """Return the keys of a waiver whose services or resources require fencing in a configuration."""
    others = waiver.keys - build_waiver(config).keys
    return others and others & frozenset().union(*index_service_keys(config).values())


def _holds_only_active_config(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node neither runs nor can start anything under another configuration."""
    if state.staging or state.distribution or state.halt or state.fence.victim(nodeid):
        return False
    member = state.member(nodeid)
    if member is None:  # with an arbiter, it can form a cluster from its own file
        return not state.ballot.table.arbiter
    return (
        member.status is MemberStatus.ONLINE
        and member.offered_version <= state.config.config_version
        and not any(
            nodeid in r.may_run_on and (r.removed or may_run_removed_resources(r)) for r in state.services
        )
    )


def _narrow_waiver(state: ClusterState, nodeid: NodeId) -> ClusterState:
    """Remove from a node's waiver what requires fencing in the active configuration, or in the one being staged."""
    configs = [state.config]
    if state.staging is not None and state.member(nodeid):
        updates = (r for r in state.requests if isinstance(r, ConfigRequest | HaltRequest))
        configs += (update.cluster for update in updates if update.id == state.staging.request)
    old = read_waiver(state, nodeid)
    new = Waiver(
        old.keys.difference(*(list_withdrawn_keys(old, config) for config in configs)),
        is_total=old.is_total and all(build_waiver(config).is_total for config in configs),
    )
    if new == old:
        return state
    record = StoredRecord(WAIVER, state.name_of(nodeid), permanent=_encode_waiver(new))
    return write_record(state, record, confirm=new.keys != old.keys)


@cache_by_identity
def _encode_config_waiver(config: Cluster) -> str:
    return _encode_waiver(build_waiver(config))


def _encode_waiver(waiver: Waiver) -> str:
    return "" if waiver == NO_WAIVER else json.encode(waiver, order="deterministic").decode()
