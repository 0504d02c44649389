"""The leave that begins the removal of a node. It excludes other removals, changes of the node list and full stops."""

from msgspec.structs import replace

from standfast.cluster.leaving import describe_frozen_service, describe_leave_obstacle
from standfast.cluster.maintenance.manual_starts import describe_manual_start, list_unsearched_nodes
from standfast.cluster.membership import replace_member
from standfast.cluster.modes import is_staying
from standfast.cluster.state import (
    ClusterState,
    ConfigRequest,
    HaltRequest,
    MemberStatus,
    OperatorRequest,
    RemovalRequest,
    finish_request,
)
from standfast.ids import NodeId
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def apply_removal_request(state: ClusterState, request: RemovalRequest) -> ClusterState:
    """Make a member leave for its removal, or refuse. Part of `apply`, so the log orders concurrent removals."""
    if (member := state.member(request.nodeid)) is not None:
        if obstacle := _describe_removal_obstacle(state, request.nodeid) or describe_manual_start(
            state, request
        ):
            return finish_request(state, request.id, Code.FAIL, text=obstacle)
        if list_unsearched_nodes(state, request):
            return state  # `advance_maintenance` applies the request again
        state = replace_member(state, replace(member, leaving=True, is_being_removed=True))
    return finish_request(state, request.id, Code.SUCCESS)


def describe_running_removal(state: ClusterState) -> Reason:
    """Return which member is leaving for its removal, if any."""
    for member in state.members:
        if member.is_being_removed:
            return ReasonCode.BEING_REMOVED(node=state.name_of(member.nodeid))
    return NO_REASON


def changes_membership(state: ClusterState, request: OperatorRequest) -> bool:
    """Return True for a full stop, and for a configuration with other nodes."""
    if isinstance(request, ConfigRequest):
        return {n.nodeid for n in request.cluster.nodes} != {n.nodeid for n in state.config.nodes}
    return isinstance(request, HaltRequest)


def _describe_removal_obstacle(state: ClusterState, nodeid: NodeId) -> Reason:
    if state.maintenance is not None:
        return ReasonCode.IN_MAINTENANCE()
    if state.halt is not None:
        return ReasonCode.HALTING_START_FIRST()
    if running := describe_running_removal(state):
        return running
    if any(changes_membership(state, request) for request in state.requests):
        return ReasonCode.MEMBERSHIP_CHANGING()
    staying = tuple(
        m.nodeid
        for m in state.members
        if m.nodeid != nodeid and is_staying(m) and m.status is not MemberStatus.AWAY
    )
    if not would_be_quorate(state.config, state.ballot, frozenset(staying), has_device=True):
        return ReasonCode.REMOVAL_BREAKS_QUORUM(node=state.name_of(nodeid))
    return describe_leave_obstacle(state, nodeid) or describe_frozen_service(state, nodeid)
