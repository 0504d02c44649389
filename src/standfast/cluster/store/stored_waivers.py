"""Maintains each node's waiver: it narrows before the node can act on a configuration, and widens only afterwards.

Part of `apply`. Source: docs/dev/decisions/requires-quorum.md.
"""

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import (
    NO_WAIVER,
    Waiver,
    build_waiver,
    index_service_keys,
    read_waiver,
)
from standfast.cluster.modes import is_config_settled
from standfast.cluster.state import ClusterState, ConfigRequest, HaltRequest, MemberStatus
from standfast.cluster.store.durable_store import NODE, WAIVER, StoredRecord, get_record, select_kind
from standfast.cluster.store.store_replication import is_store_durable, write_record
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.services.identity_cache import cache_by_identity
from standfast.services.state.handover import may_run_removed_resources

ANY_SERVICE = "*"  # the key of a total waiver


def record_waivers(before: ClusterState, state: ClusterState) -> ClusterState:
    """Update the waivers after one log entry. That of a lost node stays as it was at the loss."""
    wanted, stored = _encode_config_waiver(state.config), select_kind(state.store, WAIVER)
    if not (wanted or stored):
        return state
    # A new state may have waivers that predate its configuration.
    is_unverified = not before.members
    is_first_start = state.config.config_version == 1 and not (
        before.members or select_kind(before.store, NODE)
    )
    for node in state.config.nodes:
        if state.staging is None and get_record(stored, WAIVER, node.name).value == wanted:
            continue
        waiver = read_waiver(state, node.nodeid)
        if waiver.revoked and len(state.members) > len(before.members):
            state = replace(state, store_index=state.index)  # the merged store must be confirmed
        if is_first_start or _holds_only_active_config(state, node.nodeid):
            waiver = build_waiver(state.config)
        elif is_unverified or state.member(node.nodeid) or not state.fence.victim(node.nodeid):
            waiver = _narrow_waiver(state, node.nodeid)
        state = _write_waiver(state, node.nodeid, waiver)
    return state


def list_waived_keys(waiver: Waiver) -> frozenset[str]:
    """Return the keys of a waiver, with ANY_SERVICE if it is total for another reason than a lack of services."""
    return waiver.keys | {ANY_SERVICE} if waiver.keys and waiver.is_total else waiver.keys


def list_withdrawn_keys(keys: frozenset[str], config: Cluster) -> frozenset[str]:
    """Return the keys whose services or resources require fencing in a configuration."""
    others = frozenset() if build_waiver(config).is_total else keys - build_waiver(config).keys
    return others and others & {ANY_SERVICE}.union(*index_service_keys(config).values())


def _holds_only_active_config(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node neither runs nor can start anything under another configuration."""
    if state.staging or not is_config_settled(state) or state.fence.victim(nodeid):
        return False
    member = state.member(nodeid)
    if member is None:  # with an arbiter, it can form a cluster from its own file
        return not state.ballot.table.arbiter
    if state.ballot.table.arbiter and len(state.members) == 1:  # no other node would learn of the waiver
        return False
    return (
        member.status is MemberStatus.ONLINE
        and member.offered_version <= state.config.config_version
        and not any(
            nodeid in r.may_run_on and (r.removed or may_run_removed_resources(r)) for r in state.services
        )
    )


def _narrow_waiver(state: ClusterState, nodeid: NodeId) -> Waiver:
    """Return a node's waiver without what requires fencing in the active configuration, or in the one being staged."""
    configs = [state.config]
    if state.staging is not None and state.member(nodeid):
        updates = (r for r in state.requests if isinstance(r, ConfigRequest | HaltRequest))
        configs += (update.cluster for update in updates if update.id == state.staging.request)
    old = read_waiver(state, nodeid)
    return Waiver(
        old.keys.difference(*(list_withdrawn_keys(old.keys, config) for config in configs)),
        is_total=old.is_total and all(build_waiver(config).is_total for config in configs),
    )


def _write_waiver(state: ClusterState, nodeid: NodeId, new: Waiver) -> ClusterState:
    """Store a waiver. With an arbiter, it remembers what it has lost until every node has that on its disk."""
    old = read_waiver(state, nodeid)
    revoked = lost = list_waived_keys(old) - list_waived_keys(new)
    if old.revoked and not (
        is_store_durable(state) and all(state.member(n.nodeid) for n in state.config.nodes)
    ):
        revoked |= old.revoked - list_waived_keys(new)
    new = replace(new, revoked=revoked if state.ballot.table.arbiter else frozenset())
    if new == old:
        return state
    record = StoredRecord(WAIVER, state.name_of(nodeid), permanent=_encode_waiver(new))
    return write_record(state, record, confirm=bool(lost))


@cache_by_identity
def _encode_config_waiver(config: Cluster) -> str:
    return _encode_waiver(build_waiver(config))


def _encode_waiver(waiver: Waiver) -> str:
    return "" if waiver == NO_WAIVER else json.encode(waiver, order="deterministic").decode()
