"""Freezes or unfreezes all instances of a request in one log entry, with what the nodes have found. Part of `apply`."""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.freeze_requests import FreezeScope, find_refusal, list_clone_instances
from standfast.cluster.maintenance.manual_starts import list_recipients
from standfast.cluster.maintenance.node_marks import describe_node_maintenance, list_active_marks
from standfast.cluster.state import ClusterState, finish_request
from standfast.cluster.store.stored_services import record_request
from standfast.conf.instances import get_configured_name, is_primary
from standfast.ids import ServiceName
from standfast.services.scheduler.requests import build_freeze
from standfast.services.state.record import add_possible_host
from standfast.services.state.sorted_records import upsert_record
from standfast.services.state.transitions import apply_service_proposal
from standfast.wire.control.maintenance_exit import describe_exit_obstacle
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def finish_freeze_request(state: ClusterState, scope: FreezeScope) -> ClusterState:
    """Carry out a request that is due for all its instances, or refuse it and change none."""
    request = scope.request
    if (refusal := find_refusal(state, scope)) is not None:
        return finish_request(state, request.id, refusal.code, text=refusal.text)
    changed, conflict = adopt_findings(switch_freezes(state, scope), [scope])
    if conflict := conflict or _describe_unmanaged_owner(changed, scope):
        why = ReasonCode.STAYS_FROZEN(cause=conflict)
        return finish_request(discard_surveys(state), request.id, Code.FAIL, text=why)
    if scope.held_by is None:
        return finish_request(changed, request.id, Code.SUCCESS)
    note = ReasonCode.COPY_STAYS_FROZEN(cause=describe_node_maintenance(state, scope.held_by))
    return finish_request(changed, request.id, Code.SUCCESS, text=note)


def switch_freezes(state: ClusterState, scope: FreezeScope) -> ClusterState:
    """Freeze or unfreeze the instances of a scope, and store that for those of a whole clone."""
    request = scope.request
    for record in scope.records:
        switched = apply_service_proposal(record, build_freeze(record, request), state.wall_s)
        state = replace(state, services=upsert_record(state.services, switched or record))
        if scope.is_whole_clone:
            state = record_request(state, replace(request, service=record.name, for_whole_clone=True))
    return state


def adopt_findings(state: ClusterState, scopes: Collection[FreezeScope]) -> tuple[ClusterState, Reason]:
    """Return the state with what the surveys found of the unfrozen instances, and the conflict that forbids it, if any."""
    for scope in scopes:
        state = _mark_recipients(state, scope)
    names = {name for scope in scopes if scope.probed for name in _list_compared(state, scope)}
    if not names:
        return state, NO_REASON
    comparison = SurveyComparison(state, names)
    conflict = describe_exit_obstacle(comparison.differences, force=True)
    return discard_surveys(replace(state, services=comparison.records)), conflict


def _mark_recipients(state: ClusterState, scope: FreezeScope) -> ClusterState:
    """Make each node stop what it has found of the services that take over a resource from an unfrozen instance."""
    names = {other.name for record in scope.records for other in list_recipients(state, record)}
    names &= {record.name for record in scope.probed}
    for member in state.members:
        for name in () if member.survey is None else (*member.survey.running, *member.survey.partial):
            if name in names and (recipient := state.service(name)) is not None:
                marked = add_possible_host(recipient, member.nodeid)
                state = replace(state, services=upsert_record(state.services, marked))
    return state


def _list_compared(state: ClusterState, scope: FreezeScope) -> list[ServiceName]:
    """Return the probed instances that were unfrozen, and the vacant roles that a copy may have been promoted to by hand."""
    instances = list_clone_instances(state, get_configured_name(scope.request.service))
    vacant = (
        r for r in instances if is_primary(r.name) and not (r.owner or r.intent or r.frozen or r.removed)
    )
    return [record.name for record in (*(r for r in scope.probed if r in scope.records), *vacant)]


def _describe_unmanaged_owner(state: ClusterState, scope: FreezeScope) -> Reason:
    """Return which unfrozen instance was found on a node in maintenance, whose standby would stop it, if any."""
    for record in filter(None, (state.service(record.name) for record in scope.probed)):
        if not record.frozen and record.owner is not None and record.owner in list_active_marks(state):
            cause = describe_node_maintenance(state, record.owner)
            return ReasonCode.RUNS_IN_MAINTENANCE(
                service=record.name, node=state.name_of(record.owner), cause=cause
            )
    return NO_REASON


def discard_surveys(state: ClusterState) -> ClusterState:
    """Return the state without the members' surveys."""
    return replace(state, members=tuple(replace(member, survey=None) for member in state.members))
