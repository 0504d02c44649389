"""Keeps the durable store and the rest of the replicated state in step.

Changes of the state are recorded after each log entry. Records that come from a node's disk, when the cluster is founded or
the node joins, are put into effect.
Part of `apply`. Source: docs/dev/decisions/durable-store.md.
"""

from collections.abc import Collection, Iterable

from msgspec import json
from msgspec.structs import replace

from standfast.cluster import leaving
from standfast.cluster.entry import Hello, Joiner
from standfast.cluster.maintenance.requests import restore_maintenance
from standfast.cluster.membership import reevaluate_placement
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.rollout.rollout_drain import find_node_drained_by_rollout
from standfast.cluster.state import (
    ClusterState,
    Drained,
    DrainRequest,
    JobRequest,
    LockRequest,
    MaintenanceRequest,
    NodeMaintenanceRequest,
    OperatorRequest,
    Outcome,
)
from standfast.cluster.store import renamed_services, stored_services
from standfast.cluster.store.deleted_attributes import is_purge_due
from standfast.cluster.store.departure_marks import record_departures
from standfast.cluster.store.durable_store import (
    ABSENT,
    ATTRIBUTE,
    BASELINE,
    CONFIG,
    DRAIN,
    FREEZE,
    LOCK,
    MAINTENANCE,
    ROLLOUT,
    SERVICE,
    YES,
    Store,
    StoredRecord,
    decode_value,
    discard_expired,
    get_record,
    merge_stores,
    select_kind,
)
from standfast.cluster.store.fencing_limit import update_fencing_limits
from standfast.cluster.store.lone_updates import (
    build_config_record,
    record_lone_decision,
    record_lone_updates,
)
from standfast.cluster.store.outdated_leases import record_outdated_leases
from standfast.cluster.store.restart_records import (
    RESTART_KINDS,
    record_restart_state,
    restore_restart_record,
)
from standfast.cluster.store.store_replication import write_record, write_record_if_changed
from standfast.cluster.store.stored_jobs import discard_removed_jobs
from standfast.cluster.store.stored_nodes import list_added_nodes, record_nodes, release_returned_nodes
from standfast.cluster.store.stored_text import encode_stored_text
from standfast.cluster.store.stored_waivers import record_waivers
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.membership.quorum import Ballot, is_durable_majority
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.maintenance import MaintenanceAction
from standfast.wire.control.replicas import ReplicaAction
from standfast.wire.control.rollout import Rollout
from standfast.wire.operations import Code


def record_changes(before: ClusterState, state: ClusterState) -> ClusterState:
    """Update the store for what one log entry has changed."""
    has_new_attributes = before.store_index != state.store_index and (
        select_kind(before.store, ATTRIBUTE) != select_kind(state.store, ATTRIBUTE)
    )
    state = update_fencing_limits(before, state)
    is_reconfigured = before.config is not state.config
    if is_reconfigured:
        state = write_record_if_changed(state, build_config_record(state))
    if before.requests and before.outcomes is not state.outcomes:
        state = _record_requests(before.requests, state)
    if has_new_attributes:
        state = record_lone_decision(state)
    if before.services is not state.services:
        state = stored_services.record_services(before, state)
    if (is_reconfigured or before.distribution is not None) and state.distribution is None:
        state = _discard_unconfigured(state)
    if is_reconfigured or before.drained is not state.drained or before.rollout is not state.rollout:
        state = _record_drains_and_rollout(state)
    if (
        is_reconfigured
        or before.fence.victims is not state.fence.victims
        or len(before.members) > len(state.members)
    ):
        state = _record_absences(state)
    elif state.halt or before.halt or before.distribution or before.protocol != state.protocol:
        state = record_nodes(state)
    state = record_lone_updates(before, record_waivers(before, state))
    state = record_outdated_leases(before, state)
    return record_restart_state(before, record_departures(before, state))


def should_store_request(request: OperatorRequest, outcome: Outcome) -> bool:
    """Whether a request that ended this way is written to the store."""
    if isinstance(request, MaintenanceRequest):
        return request.action is not MaintenanceAction.PROBE and outcome.code is Code.SUCCESS
    if isinstance(request, ServiceRequest):
        is_done = outcome.code in (Code.SUCCESS, Code.WARNING, Code.RUNNING)
        return is_done and request.operation in stored_services.STORED_OPERATIONS
    if isinstance(request, ReplicaRequest):
        return request.change.action is not ReplicaAction.RESEED and outcome.code is Code.SUCCESS
    return (
        isinstance(request, DrainRequest | JobRequest | LockRequest | NodeMaintenanceRequest)
        and outcome.code is Code.SUCCESS
    )


def restore_at_cluster_formation(state: ClusterState, stores: Iterable[Store]) -> ClusterState:
    """Return a new cluster's first state with the records of all nodes that are present."""
    stores = renamed_services.follow_lone_renames(stores)
    state = replace(state, store=merge_current_records(stores))
    rollout = decode_value(get_record(state.store, ROLLOUT), Rollout)
    if rollout is not None and rollout.is_running:  # absent nodes may have taken it further
        rollout = replace(rollout, step=rollout.step + 1, stopped="all daemons restarted at the same time")
    state = restore_decisions((), replace(state, rollout=rollout))
    return stored_services.extend_clone_decisions(state, list_added_nodes(state))


def merge_joiner_stores(state: ClusterState, joiners: Collection[Joiner]) -> ClusterState:
    """Merge the stores of nodes that have just been admitted."""
    state = release_returned_nodes(state, joiners)
    stores = (state.store, *(joiner.store for joiner in joiners))
    before = state.store
    merged = merge_current_records(renamed_services.follow_lone_renames(stores))
    if merged != before:
        state = _record_drains_and_rollout(restore_decisions(before, replace(state, store=merged)))
    if is_purge_due(state):  # every member must first confirm the deletions that a joiner has brought
        state = replace(state, store_index=state.index)
    for joiner in joiners:
        # It activated a newer configuration while it ran apart, so it may offer that file to the cluster.
        if (decode_value(get_record(joiner.store, CONFIG), int) or 0) > state.config.config_version:
            state = replace(
                state, awaited_configs=tuple(sorted({*(state.awaited_configs or ()), joiner.nodeid}))
            )
    return _record_absences(state)


def restore_decisions(before: Store, state: ClusterState) -> ClusterState:
    """Put into effect the records whose values differ from those in `before`."""
    for record in state.store:
        if record.value == get_record(before, record.kind, record.name).value:
            continue
        if record.kind in (SERVICE, FREEZE):
            state = stored_services.restore_service(state, record)
        elif record.kind in RESTART_KINDS:
            state = restore_restart_record(state, record)
        elif record.kind == DRAIN:
            state = _restore_drain(state, record)
        elif record.kind == MAINTENANCE:
            state = restore_maintenance(state)
        elif record.kind == LOCK:
            state = (
                replace(state, locked=True)
                if record.value
                else reevaluate_placement(replace(state, locked=False))
            )
    return state


def find_cleanly_stopped_nodes(
    config: Cluster, ballot: Ballot, hellos: Collection[Hello]
) -> frozenset[NodeId]:
    """Return the absent nodes that a new cluster need not fence: a majority still knows that they run nothing.

    A node drops its copy of such a record as soon as it sees the absent node again, reboots or leaves. To start a service,
    the absent node would have had to meet one of this majority, or, with an arbiter, to fence them all.
    """
    clean = set()
    for node in config.nodes:
        copies = {hello.nodeid: get_record(hello.store, ABSENT, node.name) for hello in hellos}
        newest = max((copy.version for copy in copies.values()), default=None)
        witnesses = [nodeid for nodeid, copy in copies.items() if copy.value and copy.version == newest]
        if witnesses and is_durable_majority(ballot, witnesses):
            clean.add(node.nodeid)
    return frozenset(clean)


def merge_current_records(stores: Iterable[Store]) -> Store:
    """Merge stores, dropping records older than the last rebuild unless a mixed-release cluster cannot have known them."""
    merged = merge_stores(stores)
    baseline = get_record(merged, BASELINE).version
    return tuple(
        r for r in merged if r.version >= baseline or (r.permanent and r.kind not in (DRAIN, MAINTENANCE))
    )


def _discard_unconfigured(state: ClusterState) -> ClusterState:
    if state.halt is not None and renamed_services.list_unfinished_renames(state):
        return state  # the new names are in the configuration of the next start
    state = discard_removed_jobs(state)
    return renamed_services.discard_old_names(stored_services.discard_removed_services(state))


def _record_requests(requests: tuple[OperatorRequest, ...], state: ClusterState) -> ClusterState:
    """Store completed requests. Even one that changed nothing gets a new version: an absent node may hold the opposite."""
    pending = {request.id: request for request in requests}
    for outcome in state.outcomes:
        request = pending.get(outcome.request)
        if request is None or not should_store_request(request, outcome):
            continue
        state = record_lone_decision(state)
        if isinstance(request, ServiceRequest):
            state = renamed_services.unfreeze_other_names(
                stored_services.record_request(state, request), request
            )
        elif isinstance(request, DrainRequest):
            state = write_record(state, _build_drain_record(state, request.nodeid))
        elif isinstance(request, LockRequest):
            state = write_record(state, _build_lock_record(state))
    return state


def _record_drains_and_rollout(state: ClusterState) -> ClusterState:
    for nodeid in (*(node.nodeid for node in state.config.nodes), *dict(state.estranged)):
        state = write_record_if_changed(state, _build_drain_record(state, nodeid))
    rollout = "" if state.rollout is None else json.encode(state.rollout).decode()
    return write_record_if_changed(state, StoredRecord(ROLLOUT, temporary=rollout))


def _record_absences(state: ClusterState) -> ClusterState:
    for node in state.config.nodes:
        is_absent = state.member(node.nodeid) is None and state.fence.victim(node.nodeid) is None
        state = write_record_if_changed(
            state, StoredRecord(ABSENT, node.name, temporary=YES if is_absent else "")
        )
    state = record_nodes(state)
    # Once every node has joined or been fenced, it is certain that none stayed up through the last full stop.
    return state if state.fence.victims else replace(state, store=discard_expired(state.store))


def _build_lock_record(state: ClusterState) -> StoredRecord:
    return StoredRecord(LOCK, temporary=YES if state.locked else "")


def encode_drain(drained: Drained) -> str:
    """Return the stored value of a standby."""
    return encode_stored_text(drained)


def _build_drain_record(state: ClusterState, nodeid: NodeId) -> StoredRecord:
    """Return a node's drain record. A rollout's drain is temporary, because the rollout does not survive a full stop."""
    value = next((encode_drain(d) for d in state.drained if d.nodeid == nodeid), "")
    if find_node_drained_by_rollout(state) == nodeid:
        return StoredRecord(DRAIN, str(nodeid), temporary=value)
    return StoredRecord(DRAIN, str(nodeid), permanent=value)


def _restore_drain(state: ClusterState, record: StoredRecord) -> ClusterState:
    nodeid = next((node.nodeid for node in state.config.nodes if str(node.nodeid) == record.name), None)
    if nodeid is None:
        return state
    state = leaving.set_drained(state, nodeid, drained=bool(record.value))
    restored = replace(decode_value(record, Drained) or Drained(nodeid), nodeid=nodeid)
    restored = reset_newer_protocol_fields(restored, state.protocol)
    return replace(state, drained=tuple(restored if d.nodeid == nodeid else d for d in state.drained))
