"""Records a `standfast service debug-start` before its agents run. Part of `apply`."""

from msgspec.structs import replace

from standfast.cluster.modes import is_managed
from standfast.cluster.node_work import NodeWork
from standfast.cluster.state import ClusterState, DebugStartRequest, MemberStatus, finish_request, is_vacating
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import ServiceRecord, ServiceState, add_possible_host
from standfast.services.state.sorted_records import upsert_record
from standfast.services.work.reconcile import Phase
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def apply_debug_request(state: ClusterState, request: DebugStartRequest) -> ClusterState:
    """Mark a disabled service as possibly running on the requesting node, or refuse.

    The new generation cancels a start that is already proposed. A node that has failed to stop the service needs no mark.
    """
    record, nodeid = _find_managed_record(state, request.service), request.asked_by
    if record is not None and (obstacle := _describe_obstacle(state, record, nodeid)):
        return finish_request(state, request.id, Code.FAIL, text=ReasonCode.SEE_STATUS(cause=obstacle))
    if record is not None and (not record.may_run_on or record.debug_node == nodeid):
        record = replace(
            add_possible_host(record, nodeid),
            debug_node=nodeid,
            generation=record.generation + 1,
            running_definition=record.definition,
        )
        state = replace(state, services=upsert_record(state.services, record))
    return finish_request(state, request.id, Code.SUCCESS)


def is_debug_start_tracked(state: ClusterState, own_work: NodeWork, service: ServiceName) -> bool:
    """Return True if this node will stop or probe the service before it reports it as stopped."""
    if _find_managed_record(state, service) is None:
        return True
    return own_work.get_service(service).phase in (Phase.UNCLEAN, Phase.BROKEN)


def _find_managed_record(state: ClusterState, service: ServiceName) -> ServiceRecord | None:
    """Return the service's record, except during a freeze or maintenance mode, which end with a probe."""
    record = state.service(service)
    return record if record is not None and is_managed(state, record) else None


def _describe_obstacle(state: ClusterState, record: ServiceRecord, nodeid: NodeId) -> Reason:
    member = state.member(nodeid)
    if member is None or member.status is not MemberStatus.ONLINE or is_vacating(state, member):
        return ReasonCode.DEBUG_NODE_UNSETTLED()
    if record.state is not ServiceState.DISABLED or record.intent is not None:
        return ReasonCode.NOT_DISABLED(service=record.name)
    if others := [node_id for node_id in record.may_run_on if node_id != nodeid]:
        return ReasonCode.MAY_RUN_ON_NODE(service=record.name, node=state.name_of(others[0]))
    if record.removed or (record.debug_node is not None and record.running_definition != record.definition):
        return ReasonCode.JUST_RECONFIGURED(service=record.name)
    return NO_REASON if record.is_allowed_on(nodeid) else ReasonCode.PINNED_ELSEWHERE(service=record.name)
