"""Enters and leaves maintenance mode, and orders the surveys that end it or a freeze. Part of `apply` and `decide`."""

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.fencing.offline_nodes import find_pending_victim, list_pending_victims
from standfast.cluster.full_stop import find_cancellation_survey
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.freeze_requests import (
    awaits_operation,
    find_refusal,
    find_scope,
    iter_current_scopes,
)
from standfast.cluster.maintenance.freezing import finish_freeze_request
from standfast.cluster.maintenance.lease_suspension import (
    choose_lease_suspension,
    find_disarmed_victim,
    get_lease_suspension,
)
from standfast.cluster.maintenance.manual_starts import (
    find_due_search,
    is_searched_for_departure,
    list_unsearched_nodes,
)
from standfast.cluster.maintenance.node_requests import (
    defer_standby_change,
    finish_node_request,
    is_node_request_due,
    iter_current_node_requests,
    list_probed_instances,
)
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.maintenance.withdrawal import (
    RESTORE_REQUEST_PREFIX,
    find_orphaned_request,
    withdraw_request,
)
from standfast.cluster.modes import is_config_settled, is_staying
from standfast.cluster.node_removal import apply_removal_request
from standfast.cluster.replication.releases import reset_newer_protocol_fields
from standfast.cluster.services.floating_addresses import cancel_address_waits
from standfast.cluster.state import (
    ClusterState,
    DrainRequest,
    HaltRequest,
    LeaveRequest,
    MaintenanceRequest,
    MemberStatus,
    NodeMaintenanceRequest,
    OperatorRequest,
    RemovalRequest,
    finish_request,
)
from standfast.cluster.store.durable_store import MAINTENANCE, Store, StoredRecord, decode_value, get_record
from standfast.cluster.store.store_replication import write_record
from standfast.conf.checks.stack_restart import describe_stack_dependency
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.model import Cluster
from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceRecord, ServiceState, is_guest
from standfast.services.state.restart_needed import resolve_definitions
from standfast.wire.control.maintenance import LeaseSuspension, Maintenance, MaintenanceAction
from standfast.wire.control.maintenance_exit import describe_exit_obstacle
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def read_stored_maintenance(store: Store) -> Maintenance | None:
    """Return the period of maintenance that a store records. An unreadable value still counts as one."""
    record = get_record(store, MAINTENANCE)
    return (decode_value(record, Maintenance) or Maintenance()) if record.value else None


def build_maintenance_record(maintenance: Maintenance | None) -> StoredRecord:
    """Return the store record for a period of maintenance, or for its end."""
    return StoredRecord(
        MAINTENANCE, permanent="" if maintenance is None else json.encode(maintenance).decode()
    )


def restore_maintenance(state: ClusterState) -> ClusterState:
    """Apply a record from a node's disk. If it says that maintenance has ended, the probes still come first."""
    stored = read_stored_maintenance(state.store)
    if stored is not None or state.maintenance is None:
        state = replace(state, maintenance=stored)
        # What the members have confirmed so far says nothing about this record, on which their leases depend.
        return replace(state, store_index=state.index) if get_lease_suspension(state) else state
    request = MaintenanceRequest(
        id=f"{RESTORE_REQUEST_PREFIX}{state.epoch}-{state.index}",
        asked_by=state.begun_by,
        action=MaintenanceAction.OFF,
    )
    return _set_maintenance(replace(state, requests=(*state.requests, request)), state.maintenance)


def refuse_during_maintenance(state: ClusterState, request: OperatorRequest) -> ClusterState:
    """Fail a newly queued request that would start, stop or move services during maintenance, or defer its effect."""
    if state.maintenance is None:
        return defer_standby_change(state, request) if isinstance(request, DrainRequest) else state
    if not isinstance(request, ServiceRequest | DrainRequest | LeaveRequest | NodeMaintenanceRequest):
        return state
    return finish_request(state, request.id, Code.FAIL, text=ReasonCode.IN_MAINTENANCE())


def find_maintenance_request(state: ClusterState) -> MaintenanceRequest | None:
    """Return the maintenance request whose turn it is."""
    return next((r for r in state.requests if isinstance(r, MaintenanceRequest)), None)


def find_due_survey(state: ClusterState) -> tuple[str, tuple[ServiceName, ...]]:
    """Return the key and the scope of the surveys that the cluster is waiting for. The key is "" if there are none."""
    if not state.requests:
        return "", ()
    place = f"{state.begun_view} {state.config.config_version}"
    if state.maintenance is not None:
        request = find_maintenance_request(state)
        if get_lease_suspension(state) is LeaseSuspension.REARMING:
            place += " armed"  # an earlier survey does not show that
        return "" if request is None else f"{request.id} {place}", ()
    request_id, probed = _find_surveying_request(state)
    if not probed:
        return find_cancellation_survey(state)
    # A frozen instance still stops when its node leaves or loses quorum.
    generations = sum(record.generation for record in probed)
    return f"{request_id} {place} {generations}", tuple(record.name for record in probed)


def find_node_survey(state: ClusterState, nodeid: NodeId) -> tuple[str, tuple[ServiceName, ...]]:
    """Return the key and the scope of a node's due survey.

    One that all members take part in comes first, unless the node is to leave, which must wait for no other node.
    """
    key, scope = find_due_survey(state)
    return (
        (key, scope)
        if key and not is_searched_for_departure(state, nodeid)
        else find_due_search(state, nodeid)
    )


def _find_surveying_request(state: ClusterState) -> tuple[str, tuple[ServiceRecord, ...]]:
    """Return the ID of the request whose frozen instances are probed next, and those instances."""
    for request in iter_current_node_requests(state):
        if probed := list_probed_instances(state, request):
            return request.id, probed
    return next(
        ((scope.request.id, scope.probed) for scope in iter_current_scopes(state) if scope.probed), ("", ())
    )


def apply_survey(state: ClusterState, survey: Survey, sender: NodeId) -> ClusterState:
    """Keep a member's survey during maintenance, or if a request is waiting for it."""
    if state.maintenance is None and survey.key != find_node_survey(state, sender)[0]:
        return state
    survey = reset_newer_protocol_fields(survey, state.protocol)
    members = tuple(replace(m, survey=survey) if m.nodeid == sender else m for m in state.members)
    return replace(state, members=members)


def find_due_request(state: ClusterState) -> OperatorRequest | None:
    """Return a removal, or a request to suspend or resume management, that waits for no survey or operation."""
    if (orphan := find_orphaned_request(state)) is not None:
        return orphan
    request = find_maintenance_request(state)
    if state.maintenance is not None:
        return request if request is not None and _are_surveys_complete(state) else None
    if request is not None:
        return request
    surveyed = _find_surveying_request(state)[0] if _are_surveys_complete(state) else ""
    for node_maintenance_request in iter_current_node_requests(state):
        if is_node_request_due(
            state, node_maintenance_request, is_surveyed=node_maintenance_request.id == surveyed
        ):
            return node_maintenance_request
    for scope in iter_current_scopes(state):
        if find_refusal(state, scope) or (
            scope.request.id == surveyed if scope.probed else not awaits_operation(state, scope)
        ):
            return scope.request
    removals = (r for r in state.requests if isinstance(r, RemovalRequest))
    return next((removal for removal in removals if not list_unsearched_nodes(state, removal)), None)


def describe_wait(state: ClusterState) -> str:
    """Return what a pending request to suspend or resume management is waiting for."""
    if find_due_survey(state)[0] and (nodes := _list_unsurveyed_nodes(state)):
        return f"waiting for the probes on {', '.join(map(state.name_of, nodes))}"
    busy = [record.name for record in state.services if record.intent is not None]
    return f"waiting for the operation on {', '.join(busy)}" if busy else "waiting for all members to respond"


def _are_surveys_complete(state: ClusterState) -> bool:
    # A node that probes for its departure has discarded the survey that it reported earlier.
    return not _list_unsurveyed_nodes(state) and not any(
        is_searched_for_departure(state, member.nodeid) for member in state.members
    )


def _list_unsurveyed_nodes(state: ClusterState) -> list[NodeId]:
    due = find_due_survey(state)
    return [
        m.nodeid
        for m in state.members
        if m.status is not MemberStatus.ONLINE or m.survey is None or (m.survey.key, m.survey.scope) != due
    ]


def forbids_starts(state: ClusterState) -> bool:
    """Return True during maintenance. Restarts in place may finish until `maintenance on` has been answered."""
    if state.maintenance is None:
        return False
    request = find_maintenance_request(state)
    return request is None or not request.is_entering


def advance_maintenance(state: ClusterState, request_id: str) -> ClusterState:
    """Carry out the next step of a request to suspend or resume management."""
    request = find_due_request(state)
    if request is None or request.id != request_id:
        return state
    if request is find_orphaned_request(state):
        return withdraw_request(state, request.id)
    if isinstance(request, RemovalRequest):
        return apply_removal_request(state, request)
    if isinstance(request, NodeMaintenanceRequest):
        return finish_node_request(state, request)
    if not isinstance(request, MaintenanceRequest):
        scope = find_scope(state, request)
        assert scope is not None
        return finish_freeze_request(state, scope)
    if request.action is MaintenanceAction.ON:
        if state.maintenance is None:
            return _enter(state, request)
        # A live change must not end a period that an operator has asked for.
        purpose = request.purpose and state.maintenance.purpose
        leases = LeaseSuspension.DISARMED if get_lease_suspension(state) else state.maintenance.leases
        state = _set_maintenance(state, replace(state.maintenance, purpose=purpose, leases=leases))
    elif request.action is MaintenanceAction.OFF and state.maintenance is not None:
        comparison = SurveyComparison(state)
        if text := _describe_off_obstacle(state, request, comparison):
            return finish_request(state, request.id, Code.FAIL, text=text)
        if get_lease_suspension(state) is LeaseSuspension.DISARMED:
            return _set_maintenance(state, replace(state.maintenance, leases=LeaseSuspension.REARMING))
        state = end_maintenance(state, comparison)
    return finish_request(state, request.id, Code.SUCCESS)


def end_maintenance(state: ClusterState, comparison: SurveyComparison) -> ClusterState:
    """Resume management with what the surveys have found."""
    members = tuple(replace(member, survey=None) for member in state.members)
    # A node in maintenance mode does not reset itself, so a fence_watchdog that is added later must not rely on that.
    fence = replace(state.fence, victims=tuple(replace(v, watchdog_ms=0) for v in state.fence.victims))
    return _set_maintenance(replace(state, services=comparison.records, members=members, fence=fence), None)


def describe_config_obstacle(state: ClusterState, new: Cluster) -> Reason:
    """Return why a configuration must wait until maintenance has ended, or NO_REASON."""
    if state.maintenance is None:
        return NO_REASON
    cause = ReasonCode.IN_MAINTENANCE()
    after = _list_resource_definitions(new)
    for name, definition in _list_resource_definitions(state.config).items():
        # It may have been started manually on any node, where no probe would find the old resources.
        if after.get(name) != definition:
            return ReasonCode.RESOURCES_FIXED(service=name, cause=cause)
    kept = {(node.nodeid, node.name) for node in new.nodes}
    for node in state.config.nodes:
        if state.member(node.nodeid) is None and find_pending_victim(state, node.nodeid) is None:
            continue
        if (node.nodeid, node.name) not in kept:
            return ReasonCode.NODE_FIXED(node=node.name, cause=cause)
        if is_fenced_by_watchdog(new, node.nodeid) != is_fenced_by_watchdog(state.config, node.nodeid):
            return ReasonCode.WATCHDOG_FIXED(node=node.name, cause=cause)
    return NO_REASON


def describe_halt_obstacle(state: ClusterState, request: HaltRequest) -> Reason:
    """Return why the stack cannot stop on all nodes while the services keep running; NO_REASON if it can or need not."""
    if state.maintenance is None:
        return ReasonCode.MAINTENANCE_ENDED() if request.keeps_services else NO_REASON
    if victims := list_pending_victims(state):
        return ReasonCode.ABSENT_IN_MAINTENANCE(node=state.name_of(victims[0].nodeid))
    dependency = describe_stack_dependency(state.config, [member.nodeid for member in state.members])
    return describe_config_obstacle(state, request.cluster) or ReasonCode.TEXT(text=dependency)


def _list_resource_definitions(config: Cluster) -> dict[str, object]:
    """Return what determines each service's probes. The policy attributes of a <service> do not."""
    roles = {service.name: bool(service.clone.primaries) for service in config.rm.services if service.clone}
    return {
        name: (element if is_guest(name) else element.children, roles.get(name))
        for name, element in resolve_definitions(config.rm).items()
    }


def _enter(state: ClusterState, request: MaintenanceRequest) -> ClusterState:
    idle = cancel_address_waits(state)
    if activity := _describe_activity(idle):
        return finish_request(state, request.id, Code.AGAIN, text=activity)
    requests = tuple(replace(request, is_entering=True) if r is request else r for r in idle.requests)
    maintenance = Maintenance(state.wall_s, request.purpose, choose_lease_suspension(state))
    return _set_maintenance(replace(idle, requests=requests), maintenance)


def _describe_activity(state: ClusterState) -> Reason:
    """Return an operation that must finish before maintenance begins, or NO_REASON."""
    for victim in state.fence.victims:
        if victim.attempt is not None or find_pending_victim(state, victim.nodeid):
            return ReasonCode.NODE_NOT_FENCED(node=state.name_of(victim.nodeid))
    for member in state.members:
        if not is_staying(member) or member.status is not MemberStatus.ONLINE:
            return ReasonCode.NODE_UNSETTLED(node=state.name_of(member.nodeid))
    for record in state.services:
        if record.owner is not None and record.state is not ServiceState.STARTED:
            return ReasonCode.SERVICE_UNSETTLED(service=record.name, state=record.state)
        if record.may_run_on and (record.removed or record.leftovers):
            return ReasonCode.HAS_LEFTOVERS(service=record.name)
    if state.rollout is not None and state.rollout.is_running:
        return ReasonCode.ROLLOUT_RUNNING()
    if not is_config_settled(state) or not all(isinstance(r, MaintenanceRequest) for r in state.requests):
        return ReasonCode.OTHER_REQUEST_RUNNING()
    return NO_REASON


def _describe_off_obstacle(
    state: ClusterState, request: MaintenanceRequest, comparison: SurveyComparison
) -> Reason:
    if state.halt is not None:
        return ReasonCode.HALTING()
    if request.plan not in ("", comparison.id):
        return ReasonCode.SURVEY_OUTDATED()
    if (nodeid := find_disarmed_victim(state)) is not None:
        return ReasonCode.DISARMED_NODE_ABSENT(node=state.name_of(nodeid))
    return describe_exit_obstacle(comparison.differences, force=request.force)


def _set_maintenance(state: ClusterState, maintenance: Maintenance | None) -> ClusterState:
    return write_record(replace(state, maintenance=maintenance), build_maintenance_record(maintenance))
