"""Describes a full stop for the status, and for the commands that wait for it."""

from standfast.alerting.problem_builder import format_names
from standfast.cluster.fencing.offline_nodes import list_pending_victims
from standfast.cluster.full_stop import (
    can_cancel_stop,
    describe_stop_failure,
    list_awaited_services,
    list_cancellations,
)
from standfast.cluster.replication.replica import Session
from standfast.cluster.state import ClusterState, HaltRequest, MemberStatus
from standfast.wire.control.full_stop import FullStop, StopPhase


def describe_full_stop(session: Session) -> FullStop | None:
    """Return the full stop that this node knows of, if any."""
    state = session.state
    if state is None or not (state.halt or any(isinstance(r, HaltRequest) for r in state.requests)):
        return None
    halt = state.halt
    if halt is None or not halt.begun:
        phase, detail = StopPhase.PREPARING, "the nodes are storing the configuration"
    elif halt.keeps_members and session.quorate is False:
        phase, detail = StopPhase.FAILED, "quorum was lost"
    elif list_cancellations(state):
        phase, detail = StopPhase.CANCELLING, "the nodes are probing the stopped services"
    elif state.maintenance is None and (failure := _describe_failure(state)):
        phase, detail = StopPhase.FAILED, failure
    elif halt.keeps_members:
        phase, detail = StopPhase.STOPPING, _describe_wait(state)
    else:
        phase, detail = StopPhase.LEAVING, "the nodes are leaving"
    return FullStop(phase=phase.value, detail=detail, can_cancel=can_cancel_stop(state))


def _describe_failure(state: ClusterState) -> str:
    assert state.halt is not None
    # The state records a failure only while the stop keeps its members.
    return state.halt.failure or ("" if state.halt.keeps_members else describe_stop_failure(state))


def _describe_wait(state: ClusterState) -> str:
    if victims := list_pending_victims(state):
        return f"{state.name_of(victims[0].nodeid)} has not been fenced yet"
    for member in state.members:
        if member.status is not MemberStatus.ONLINE:
            return f"{state.name_of(member.nodeid)} has not reported its services yet"
    names = [f"{r.name} on {state.name_of(r.owner or r.may_run_on[0])}" for r in list_awaited_services(state)]
    return f"still stopping {format_names(names)}" if names else "the services have stopped"
