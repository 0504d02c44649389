"""The course of a full stop after every member has written its configuration.

All nodes stay members until the services have stopped. Quorum, fencing and the commands that repair a service
therefore keep working, and the stop can be cancelled. A stop that has failed waits until an operator repeats or
cancels it.
"""

from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import list_blocking_victims
from standfast.cluster.fencing.offline_nodes import list_pending_victims
from standfast.cluster.leaving import describe_leave_obstacle
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.membership import reevaluate_placement
from standfast.cluster.modes import StopPhase, get_stop_phase
from standfast.cluster.proposal import AdvanceHalt
from standfast.cluster.state import (
    CancelHaltRequest,
    ClusterState,
    Halt,
    HaltRequest,
    MemberStatus,
    OperatorRequest,
    finish_request,
)
from standfast.cluster.storage.export_order import list_storage_exports
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.services.scheduler.requests import START_OPERATIONS
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.control.maintenance import DifferenceKind
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, ReasonCode

_REFUSED_OPERATIONS = (*START_OPERATIONS, Operation.MIGRATE, Operation.FREEZE)


def propose_halt_step(state: ClusterState) -> AdvanceHalt | None:
    """Return the proposal for the next step of a full stop, if one is due."""
    if (after := advance_halt(state)) is state:
        return None
    if after.halt is None or after.requests != state.requests:
        return AdvanceHalt(because=ReasonCode.HALT_REPEATED())
    return AdvanceHalt(because=ReasonCode.TEXT(text=after.halt.failure) or ReasonCode.HALT_SERVICES_STOPPED())


def advance_halt(state: ClusterState) -> ClusterState:
    """Carry out the step of a full stop that is due, or return the same object if none is. Part of `apply`.

    The step is derived from the state again, so a late proposal cannot make the members leave after a cancellation.
    """
    halt = state.halt
    if halt is None or not halt.begun or state.maintenance:
        return state
    if list_cancellations(state):
        return _cancel_after_survey(state)
    failure = describe_stop_failure(state)
    for request in state.requests:
        if isinstance(request, HaltRequest) and request.document == state.document:
            state = replace(state, halt=replace(halt, failure=failure))
            return finish_request(state, request.id, Code.SUCCESS)
    if failure or halt.failure:
        return state if halt.failure else replace(state, halt=replace(halt, failure=failure))
    return _release_members(state, halt)


def screen_request(state: ClusterState, request: OperatorRequest) -> ClusterState:
    """Answer a newly queued request that a full stop rules out, or a cancellation with nothing to do. Part of `apply`."""
    phase = get_stop_phase(state)
    if isinstance(request, CancelHaltRequest) and not can_cancel_stop(state):
        if phase is StopPhase.NONE:
            return finish_request(state, request.id, Code.SUCCESS)
        text = ReasonCode.HALT_NOT_CANCELLABLE()
    elif (
        phase is StopPhase.STOPPING_SERVICES
        and isinstance(request, ServiceRequest)
        and request.operation in _REFUSED_OPERATIONS
    ):
        text = ReasonCode.HALTING_START_FIRST()
    else:
        return state
    return finish_request(state, request.id, Code.FAIL, text=text)


def can_cancel_stop(state: ClusterState) -> bool:
    """Return True until the members leave, unless the stop is for a new configuration, which has been acknowledged."""
    halt = state.halt
    return halt is not None and halt.keeps_members and halt.version == state.config.config_version


def list_cancellations(state: ClusterState) -> list[str]:
    """Return the IDs of the pending requests to cancel the full stop."""
    return [request.id for request in state.requests if isinstance(request, CancelHaltRequest)]


def find_cancellation_survey(state: ClusterState) -> tuple[str, tuple[ServiceName, ...]]:
    """Return the key and scope of the survey that a cancellation waits for. The key is "" if there is none."""
    if not (requests := list_cancellations(state)):
        return "", ()
    scope = tuple(
        r.name for r in state.services if r.state is ServiceState.STOPPED and not (r.removed or r.frozen)
    )
    return f"{requests[0]} {state.begun_view}" if scope else "", scope


def list_awaited_services(state: ClusterState) -> list[ServiceRecord]:
    """Return the services that must stop before the members leave. Exports stop later, after shared storage."""
    exports = list_storage_exports(state.config) if any(m.uses_dlm for m in state.members) else set()
    return [record for record in state.services if record.may_run_on and record.name not in exports]


def describe_stop_failure(state: ClusterState) -> str:
    """Return what an operator must repair before the full stop can complete, or ""."""
    for member in state.members:
        if member.status is MemberStatus.ONLINE and (stuck := describe_leave_obstacle(state, member.nodeid)):
            name = get_configured_name(ServiceName(str(stuck.arguments["service"])))
            return f"{name} could not be stopped on {state.name_of(member.nodeid)}"
    for victim in list_blocking_victims(state):
        if victim.last_failure or victim.hold_until_ms is None:
            return f"{state.name_of(victim.nodeid)} was lost and could not be fenced"
    return ""


def _release_members(state: ClusterState, halt: Halt) -> ClusterState:
    """Make the members leave once no service can be running."""
    if halt.keeps_members:
        is_settled = not list_pending_victims(state) and all(
            m.status is MemberStatus.ONLINE for m in state.members
        )
        if not is_settled or state.staging or state.distribution or list_awaited_services(state):
            return state
    elif all(m.leaving or m.status is not MemberStatus.ONLINE for m in state.members):
        return state
    members = tuple(replace(member, leaving=True) for member in state.members)
    return replace(state, members=members, halt=replace(halt, keeps_members=False))


def _cancel_after_survey(state: ClusterState) -> ClusterState:
    """End the full stop once every member has probed the stopped services, which may have been started by hand."""
    key, scope = find_cancellation_survey(state)
    if key and not all(
        m.status is MemberStatus.ONLINE and m.survey and (m.survey.key, m.survey.scope) == (key, scope)
        for m in state.members
    ):
        return state
    cleared = replace(state, members=tuple(replace(member, survey=None) for member in state.members))
    comparison = SurveyComparison(state if key else cleared, frozenset(scope))
    conflict = next(
        (difference for difference in comparison.differences if difference.kind is DifferenceKind.CONFLICT),
        None,
    )
    if conflict is None:
        state, text = (
            reevaluate_placement(replace(cleared, halt=None, services=comparison.records)),
            NO_REASON,
        )
    else:
        assert state.halt is not None
        failure = f"the roles of {conflict.subject} were ambiguous, so its copies were not adopted"
        state = replace(cleared, halt=replace(state.halt, failure=failure))
        text = ReasonCode.HALT_ROLES_AMBIGUOUS(service=conflict.subject)
    for request in list_cancellations(state):
        state = finish_request(state, request, Code.FAIL if text else Code.SUCCESS, text=text)
    return state
