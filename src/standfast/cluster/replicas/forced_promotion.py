"""Ties a forced promotion to the command that has requested it. Part of `apply`.

A force replaces the record at once, because the chosen copy needs an order, and a DRBD disk reports a position only
after that. The new record is *provisional* until its primary has been seen promoted, and the request stays pending
until the promotion begins. An election relies on a provisional record only while that request is pending.

Otherwise a force could act days later: the chosen node fails before its promotion, the former primary returns with
every write, and the cluster still promotes the chosen copy. The earlier record cannot be restored instead, since the
chosen copy may have accepted writes. After a force has lapsed, the election therefore compares all copies.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.electorates import is_record_durable, update_electorates
from standfast.cluster.replicas.promotion_rule import join_nodes
from standfast.cluster.replicas.replica_set import DataCopy, ReplicaRequest
from standfast.cluster.state import ClusterState, finish_request
from standfast.ids import ServiceName
from standfast.wire.control.replicas import ReplicaAction
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def has_force_lapsed(state: ClusterState, name: ServiceName) -> bool:
    """Return True if the record comes from a force whose request has ended, and whose copy was not seen promoted."""
    record = state.replicas[name].record
    if record is None or not record.is_provisional:
        return False
    return all(_get_copy(request) != record.primary for request in _iter_pending_forces(state, name))


def find_forced_copy(state: ClusterState, name: ServiceName) -> DataCopy | None:
    """Return the copy that a declaration or a pending force has chosen for the next promotion."""
    record = state.replicas[name].record
    if record is None or not record.is_forced or has_force_lapsed(state, name):
        return None
    return record.primary


def is_promotion_abandoned(state: ClusterState, view: CloneView) -> bool:
    """Return True if a force has lapsed while its promotion still waits for a durable record, and so has not begun."""
    replicas = state.replicas[view.name]
    is_recorded = replicas.record is not None and not replicas.record.is_forced and replicas.is_durable
    return view.is_promoting and not is_recorded and has_force_lapsed(state, view.name)


def finish_forces(state: ClusterState, view: CloneView) -> ClusterState:
    """End each pending force whose promotion has begun, or has become impossible."""
    for request in _iter_pending_forces(state, view.name):
        if _has_promotion_begun(state, view):  # perhaps of another copy that contains the chosen one's log
            state = finish_request(state, request.id, Code.SUCCESS)
        elif obstacle := _find_obstacle(state, view, _get_copy(request)):
            state = finish_request(state, request.id, Code.FAIL, text=obstacle)
    return state


def _has_promotion_begun(state: ClusterState, view: CloneView) -> bool:
    """Return True once the promotion has a durable record that needs no further change, so that the agent is called."""
    replicas = state.replicas[view.name]
    record = replicas.record
    if record is None or record.is_forced or record.primary.node != view.owner:
        return False
    is_settled = replicas.is_durable and update_electorates(state, view.name, record) == record
    return view.is_promoted or (view.is_promoting and is_settled)


def _find_obstacle(state: ClusterState, view: CloneView, copy: DataCopy) -> Reason:
    """Return why a pending force cannot be carried out any more, or NO_REASON."""
    replicas = state.replicas[view.name]
    if replicas.record is None or (replicas.record.is_forced and replicas.record.primary != copy):
        return ReasonCode.SUPERSEDED()
    if copy.node not in view.running:
        return ReasonCode.REPLICA_UNUSABLE(node=copy.node)
    # Suppose that every member whose disk works has stored the record.
    members = tuple(replace(member, store_index=state.index) for member in state.members)
    failed = join_nodes(state.name_of(member.nodeid) for member in members if member.store_error)
    if not failed or is_record_durable(replace(state, members=members), replicas):
        return NO_REASON
    return ReasonCode.RECORD_NOT_STORABLE(nodes=failed)


def _iter_pending_forces(state: ClusterState, name: ServiceName) -> Iterator[ReplicaRequest]:
    for request in state.requests:
        if not isinstance(request, ReplicaRequest):
            continue
        if request.change.action is ReplicaAction.FORCE and request.change.service == name:
            yield request


def _get_copy(request: ReplicaRequest) -> DataCopy:
    return DataCopy(request.change.node, request.change.data_id)
