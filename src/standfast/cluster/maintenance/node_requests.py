"""Begins and ends the maintenance of one node. Part of `apply` and `decide`.

One log entry changes the node's mark, its standby and all its freezes. A request that fails or is withdrawn changes nothing.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.cluster.leaving import set_drained, set_standby_reason
from standfast.cluster.maintenance.freeze_requests import (
    FreezeScope,
    awaits_operation,
    find_refusal,
    find_scope,
)
from standfast.cluster.maintenance.freezing import adopt_findings, discard_surveys, switch_freezes
from standfast.cluster.maintenance.node_marks import (
    describe_node_maintenance,
    is_marked,
    list_active_marks,
    read_mark,
    write_mark,
)
from standfast.cluster.modes import is_in_standby
from standfast.cluster.state import ClusterState, DrainRequest, NodeMaintenanceRequest, finish_request
from standfast.cluster.store.renamed_services import unfreeze_other_names
from standfast.cluster.store.stored_services import record_request
from standfast.conf.instances import get_configured_name, is_primary
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceRecord, get_migration_target
from standfast.wire.node_maintenance import MaintenanceMark
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def iter_current_node_requests(state: ClusterState) -> Iterator[NodeMaintenanceRequest]:
    """Yield the maintenance requests that follow no other maintenance or standby request for the same node."""
    asked: set[NodeId] = set()
    for request in state.requests:
        if isinstance(request, NodeMaintenanceRequest) and request.nodeid not in asked:
            yield request
        if isinstance(request, NodeMaintenanceRequest | DrainRequest):
            asked.add(request.nodeid)


def list_probed_instances(state: ClusterState, request: NodeMaintenanceRequest) -> tuple[ServiceRecord, ...]:
    """Return the instances that all members must survey before the request is carried out."""
    return tuple(record for scope in _list_scopes(state, request) for record in scope.probed)


def is_node_request_due(state: ClusterState, request: NodeMaintenanceRequest, *, is_surveyed: bool) -> bool:
    """Return True if the request can be carried out or refused now."""
    scopes = _list_scopes(state, request)
    if _describe_obstacle(state, request, scopes):
        return True
    if not request.is_on:
        return is_surveyed or not any(scope.probed for scope in scopes)
    is_arriving = any(get_migration_target(record) == request.nodeid for record in state.services)
    return not is_arriving and not any(awaits_operation(state, scope) for scope in scopes)


def finish_node_request(state: ClusterState, request: NodeMaintenanceRequest) -> ClusterState:
    """Carry out a request that is due, or refuse it and change nothing."""
    scopes = _list_scopes(state, request)
    if obstacle := _describe_obstacle(state, request, scopes):
        return finish_request(state, request.id, Code.FAIL, text=obstacle)
    changed = state
    for scope in scopes:
        changed = record_request(switch_freezes(changed, scope), scope.request)
        changed = unfreeze_other_names(changed, scope.request)
    if request.is_on:
        return finish_request(_mark_node(changed, request.nodeid, scopes), request.id, Code.SUCCESS)
    changed, conflict = adopt_findings(_unmark_node(changed, request.nodeid), scopes)
    if conflict:
        text = ReasonCode.NODE_STAYS_IN_MAINTENANCE(node=state.name_of(request.nodeid), cause=conflict)
        return finish_request(discard_surveys(state), request.id, Code.FAIL, text=text)
    return finish_request(changed, request.id, Code.SUCCESS)


def defer_standby_change(state: ClusterState, request: DrainRequest) -> ClusterState:
    """Answer a standby request for a node in maintenance. It decides what the end of that maintenance leaves."""
    mark = list_active_marks(state).get(request.nodeid)
    if mark is None:
        return state
    text = ReasonCode.STANDBY_DEFERRED(cause=describe_node_maintenance(state, request.nodeid))
    state = write_mark(state, request.nodeid, replace(mark, keeps_standby=request.drained))
    state = set_standby_reason(state, request.nodeid, request.reason)
    return finish_request(state, request.id, Code.SUCCESS, text=text)


def _list_scopes(state: ClusterState, request: NodeMaintenanceRequest) -> list[FreezeScope]:
    """Return the freezes or unfreezes of a request, without those that the maintenance of another node prevents."""
    names = (_list_running if request.is_on else _list_frozen)(state, request.nodeid)
    state = replace(
        state, drained=tuple(drained for drained in state.drained if drained.nodeid != request.nodeid)
    )
    scopes = []
    for name in dict.fromkeys(names):
        step = ServiceRequest(
            id=request.id,
            asked_by=request.asked_by,
            operation=Operation.FREEZE if request.is_on else Operation.UNFREEZE,
            service=name,
            permanent=True,
        )
        own = tuple(filter(None, [state.service(name)]))
        scopes.append(find_scope(state, step) or FreezeScope(request=step, records=own))
    return [scope for scope in scopes if scope.records]


def _list_running(state: ClusterState, nodeid: NodeId) -> list[ServiceName]:
    """Return what runs on a node. A primary and its copy stand for their whole clone."""
    own = [record for record in state.services if record.owner == nodeid]
    return _name_subjects(own, own)


def _list_frozen(state: ClusterState, nodeid: NodeId) -> list[ServiceName]:
    """Return what is frozen on a marked node, or by its maintenance. A frozen primary stands for its whole clone."""
    mark = read_mark(state, nodeid)
    if mark is None:
        return []
    frozen = [record for record in state.services if record.frozen]
    # A service that had stopped before the maintenance began was frozen by an operator, wherever it last ran.
    own = [
        r
        for r in frozen
        if nodeid == (r.owner or r.pinned_to)
        or (r.owner is None and is_marked(r, mark))
        or r.name in mark.services  # on whichever node
        or get_configured_name(r.name) in mark.services
    ]
    return _name_subjects(own, frozen)


def _name_subjects(records: list[ServiceRecord], roles: list[ServiceRecord]) -> list[ServiceName]:
    """Return the name of each record, or that of its clone if `roles` includes one of the clone's primaries."""
    clones = {get_configured_name(record.name) for record in roles if is_primary(record.name)}
    return [name if (name := get_configured_name(r.name)) in clones else r.name for r in records]


def _describe_obstacle(
    state: ClusterState, request: NodeMaintenanceRequest, scopes: list[FreezeScope]
) -> Reason:
    name, member = state.name_of(request.nodeid), state.member(request.nodeid)
    if request.is_on and state.halt is not None:
        return ReasonCode.HALTING()
    if request.is_on and (member is None or member.leaving):
        return ReasonCode.NODE_UNAVAILABLE(node=name)
    for scope in scopes:
        if refusal := find_refusal(state, scope):
            named = ReasonCode.ABOUT_INSTANCE(service=scope.request.service, cause=refusal.text)
            return ReasonCode.SEE_STATUS(cause=refusal.text if scope.is_whole_clone else named)
    return NO_REASON


def _mark_node(state: ClusterState, nodeid: NodeId, scopes: list[FreezeScope]) -> ClusterState:
    old, is_drained = read_mark(state, nodeid), is_in_standby(state, nodeid)
    mark = MaintenanceMark(
        keeps_standby=is_drained and (old is None or old.keeps_standby),
        services=frozenset((*(scope.request.service for scope in scopes), *(old.services if old else ()))),
    )
    return set_drained(write_mark(state, nodeid, mark), nodeid, drained=True)


def _unmark_node(state: ClusterState, nodeid: NodeId) -> ClusterState:
    mark = read_mark(state, nodeid)
    if mark is None:
        return state
    state = write_mark(state, nodeid, None)
    return state if mark.keeps_standby else set_drained(state, nodeid, drained=False)
