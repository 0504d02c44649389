"""Freezes or unfreezes all instances of a request in one log entry, with what the nodes have found. Part of `apply`."""

from msgspec.structs import replace

from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.freeze_requests import FreezeScope, find_refusal, list_clone_instances
from standfast.cluster.state import ClusterState, finish_request
from standfast.cluster.store.stored_services import record_request
from standfast.conf.instances import get_configured_name, is_primary
from standfast.services.scheduler.requests import build_freeze
from standfast.services.state.sorted_records import upsert_record
from standfast.services.state.transitions import apply_service_proposal
from standfast.wire.control.maintenance import describe_exit_obstacle
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode


def finish_freeze_request(state: ClusterState, scope: FreezeScope) -> ClusterState:
    """Carry out a request that is due for all its instances, or refuse it and change none."""
    request = scope.request
    if (refusal := find_refusal(state, scope)) is not None:
        return finish_request(state, request.id, refusal.code, text=refusal.text)
    changed = state
    for record in scope.records:
        switched = apply_service_proposal(record, build_freeze(record, request), state.wall_s)
        changed = replace(changed, services=upsert_record(changed.services, switched or record))
        if scope.is_whole_clone:
            changed = record_request(changed, replace(request, service=record.name, for_whole_clone=True))
    if scope.probed:
        comparison = _compare_surveys(changed, scope)
        if text := describe_exit_obstacle(comparison.differences, force=True):
            why = ReasonCode.TEXT(text=f"it stays frozen: {text}")
            return finish_request(_discard_surveys(state), request.id, Code.FAIL, text=why)
        changed = _discard_surveys(replace(changed, services=comparison.records))
    return finish_request(changed, request.id, Code.SUCCESS)


def _compare_surveys(state: ClusterState, scope: FreezeScope) -> SurveyComparison:
    """Compare the probed instances, and the vacant roles that a copy may have been promoted to by hand."""
    instances = list_clone_instances(state, get_configured_name(scope.request.service))
    vacant = (
        r for r in instances if is_primary(r.name) and not (r.owner or r.intent or r.frozen or r.removed)
    )
    return SurveyComparison(state, {record.name for record in (*scope.probed, *vacant)})


def _discard_surveys(state: ClusterState) -> ClusterState:
    return replace(state, members=tuple(replace(member, survey=None) for member in state.members))
