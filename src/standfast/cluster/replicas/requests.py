"""Forced promotions, reseeds and declarations. Part of `apply`."""

from msgspec.structs import replace

from standfast.cluster.directories.ownership import force_owner
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.deposed_primaries import list_unfenced_primaries
from standfast.cluster.replicas.promotion_rule import join_nodes
from standfast.cluster.replicas.record_changes import begin_term, declare_primary
from standfast.cluster.replicas.replica_set import DataCopy, ReplicaRequest, ReplicaSet
from standfast.cluster.replicas.stored_record import (
    RESERVATION_PENDING,
    is_reservation_pending,
    may_write_record,
    put_replica_set,
    store_record,
)
from standfast.cluster.state import ClusterState, finish_request
from standfast.ids import ServiceName
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction, get_base_identity
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.replica_logs import has_final_position


def apply_replica_request(state: ClusterState, request: ReplicaRequest) -> ClusterState:
    """Carry out or refuse a request that has just been queued. A force stays pending until its promotion begins."""
    change, name = request.change, ServiceName(request.change.service)
    if state.directories and name not in state.replicas and change.action is ReplicaAction.FORCE:
        return force_owner(state, request.id, change)
    if refusal := _find_refusal(state, change):
        return finish_request(state, request.id, Code.FAIL, text=refusal)
    replicas, copy = state.replicas[name], DataCopy(change.node, change.data_id)
    if change.action is ReplicaAction.RESEED:
        state = put_replica_set(
            state, name, replace(replicas, discards=tuple(sorted({*replicas.discards, copy})))
        )
    elif change.action is ReplicaAction.DECLARE:
        record = declare_primary(replicas.record, copy, change.identity)
        state = store_record(state, name, record, overrides=True)
    else:
        record = begin_term(replicas.record, copy, replicas.reports[copy.node].report.identity)
        forced = replace(record, is_forced=True, is_provisional=True)
        return store_record(state, name, forced, overrides=True)  # `finish_forces` ends the request
    return finish_request(state, request.id, Code.SUCCESS)


def find_discarded_data(replicas: ReplicaSet, node: str) -> str:
    """Return the `data_id` on a node that an operator's reseed or a declaration has given up, or ""."""
    record, fact = replicas.record, replicas.reports.get(node)
    if record and fact and fact.report.identity in set(record.superseded) - {record.identity}:
        return fact.report.data_id
    return next((copy.data_id for copy in replicas.discards if copy.node == node), "")


def _find_refusal(state: ClusterState, change: ChangeReplica) -> Reason:
    """Return why a forced promotion, reseed or declaration must be refused, or NO_REASON.

    A force or reseed must name the `data_id` that the copy last reported. A reseed needs a primary on another node,
    and a force needs an election without a candidate. A wrong acceptance can erase the last good copy, or give up
    writes that a candidate still has.
    """
    if state.maintenance is not None:
        return ReasonCode.IN_MAINTENANCE()
    name = ServiceName(change.service)
    replicas = state.replicas.get(name)
    has_upstream = replicas is not None and bool(CloneView(state, name).settings.upstream)
    if has_upstream and change.action is not ReplicaAction.RESEED:
        return ReasonCode.REPLICA_HAS_UPSTREAM()
    if (
        replicas is not None
        and change.action is not ReplicaAction.RESEED
        and is_reservation_pending(state, name)
    ):
        return RESERVATION_PENDING
    if replicas is not None and change.action is ReplicaAction.DECLARE:
        return _find_declaration_refusal(state, CloneView(state, name), change)
    fact = None if replicas is None else replicas.reports.get(change.node)
    if replicas is None or fact is None or not change.data_id or fact.report.data_id != change.data_id:
        return ReasonCode.REPLICA_UNUSABLE(node=change.node)
    view = CloneView(state, name)
    if has_upstream and replicas.is_electing:  # the agent waits for the upstream's primary
        return NO_REASON
    if change.action is ReplicaAction.RESEED:
        source = replicas.reports.get(view.owner or "")
        has_source = view.is_promoted and source and source.report.state is ReplicaState.PRIMARY
        return NO_REASON if has_source and view.owner != change.node else ReasonCode.REPLICA_NO_SOURCE()
    return _find_force_refusal(state, view, change.node)


def _find_force_refusal(state: ClusterState, view: CloneView, node: str) -> Reason:
    """Return why the copy on a node, which has reported, must not be promoted by force, or NO_REASON."""
    replicas = state.replicas[view.name]
    report = replicas.reports[node].report
    if not may_write_record(state, view) and view.requires_quorum:
        return ReasonCode.REPLICA_PRIMARY_UNFENCED(node=state.name_of(state.fence.victims[0].nodeid))
    if not replicas.is_electing or not may_write_record(state, view):
        return ReasonCode.REPLICA_MAY_HAVE_PRIMARY()
    if replicas.scores:
        return ReasonCode.REPLICA_FORCE_NEEDLESS(nodes=join_nodes(replicas.scores))
    if unfenced := list_unfenced_primaries(state, view):
        return ReasonCode.REPLICA_PRIMARY_UNFENCED(node=unfenced[0])
    is_unconfirmed = report.state is ReplicaState.UNCONFIRMED and bool(report.identity)
    return (
        NO_REASON if is_unconfirmed or has_final_position(report) else ReasonCode.REPLICA_UNUSABLE(node=node)
    )


def _find_declaration_refusal(state: ClusterState, view: CloneView, change: ChangeReplica) -> Reason:
    """Return why a copy must not be declared the only holder of the database, or NO_REASON.

    The identity must be new, no fencing may be pending, the members' copies must be stopped, and the term must be
    the one in the request. No absent node may be able to resume alone. The other copies are reseeded afterwards, so
    a wrong acceptance destroys writes that the operator did not give up, or leaves two primaries.
    """
    replicas = state.replicas[view.name]
    record = replicas.record
    used = (record.identity, *record.superseded) if record else ()
    is_new = change.identity not in (get_base_identity(change.identity), *used)
    if not is_new or not change.data_id or change.node not in view.copies.keys() & view.nodes:
        return ReasonCode.REPLICA_UNUSABLE(node=change.node)
    if state.fence.victims:
        return ReasonCode.PROMOTION_AWAITS_FENCING(node=state.name_of(state.fence.victims[0].nodeid))
    if not replicas.is_electing or any(
        copy.owner is not None or copy.may_run_on for copy in view.copies.values()
    ):
        return ReasonCode.REPLICA_NOT_STOPPED(service=view.name)
    if change.term != (record.term if record else 0):
        return ReasonCode.REPLICA_TERM_CHANGED()
    # With an arbiter, a node whose own record says that it runs alone needs no other node after a cold start.
    absent = set(view.nodes) - view.copies.keys() if state.ballot.table.arbiter else set()
    if record and replicas.is_verified:
        absent &= {record.primary.node}
    return ReasonCode.REPLICA_MAY_RETURN(nodes=join_nodes(absent)) if absent else NO_REASON
