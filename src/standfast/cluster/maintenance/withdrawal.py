"""Ends a removal, a force, or a request to suspend or resume management, when no command waits for its answer any more."""

from collections.abc import Collection, Iterator

from msgspec import Struct

from standfast.cluster.maintenance.freeze_requests import FREEZE_OPERATIONS
from standfast.cluster.maintenance.manual_starts import list_unsearched_nodes
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.state import (
    ClusterState,
    LeaveRequest,
    MaintenanceRequest,
    MemberStatus,
    NodeMaintenanceRequest,
    OperatorRequest,
    RemovalRequest,
    finish_request,
)
from standfast.ids import NodeId
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control.replicas import ReplicaAction
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode

# These begin the IDs of requests that the cluster makes itself, and that therefore have no command.
RESTORE_REQUEST_PREFIX = "stored-"  # carries out a stored decision
RENAME_REQUEST_PREFIX = "renamed-"  # repeats an unfreeze for the other name of a service


class RequestWithdrawn(Struct, frozen=True, tag=True, kw_only=True):
    """Report: no client of the node that submitted this request is waiting for it."""

    request: str


def ends_with_command(request: OperatorRequest) -> bool:
    """Return True for an operator's removal, force, suspension or resumption that has changed no service yet."""
    if request.id.startswith((RESTORE_REQUEST_PREFIX, RENAME_REQUEST_PREFIX)):
        return False
    if isinstance(request, ServiceRequest):
        return request.operation in FREEZE_OPERATIONS and not request.parent and not request.results
    if isinstance(request, ReplicaRequest):
        return request.change.action is ReplicaAction.FORCE
    return isinstance(request, MaintenanceRequest | NodeMaintenanceRequest | RemovalRequest)


def iter_withdrawals(
    state: ClusterState, me: NodeId, awaited: Collection[OperatorRequest]
) -> Iterator[RequestWithdrawn]:
    """Yield a report for each request of this node that is not `awaited`, including those of an earlier daemon."""
    for request in state.requests:
        if request.asked_by == me and ends_with_command(request) and all(r.id != request.id for r in awaited):
            yield RequestWithdrawn(request=request.id)


def find_orphaned_request(state: ClusterState) -> OperatorRequest | None:
    """Return a request whose daemon is gone, and so cannot withdraw it. A leave counts while it waits for a probe."""
    present = {member.nodeid for member in state.members if member.status is not MemberStatus.AWAY}
    orphans = (
        r
        for r in state.requests
        if r.asked_by not in present
        and (ends_with_command(r) or (isinstance(r, LeaveRequest) and list_unsearched_nodes(state, r)))
    )
    return next(orphans, None)


def withdraw_request(state: ClusterState, request_id: str) -> ClusterState:
    """Fail a request and its steps, unless it has ended meanwhile. Part of `apply`."""
    steps = [r.id for r in state.requests if isinstance(r, ServiceRequest) and r.parent == request_id]
    text = ReasonCode.REQUEST_WITHDRAWN()
    for withdrawn_id in (request_id, *steps):
        state = finish_request(state, withdrawn_id, Code.FAIL, text=text)
    return state
