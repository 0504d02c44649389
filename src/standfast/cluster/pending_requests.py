"""Tracks the operator requests submitted on this node until the log has their outcome or they fail with a reason."""

from msgspec.structs import replace

from standfast.cluster.entry import Request
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import AnswerRequest, Effect, Send
from standfast.cluster.replication.replica import Session, has_epoch_begun
from standfast.cluster.state import ClusterState, ExpectedRequest, OperatorRequest, Outcome
from standfast.wire.operations import Code
from standfast.wire.reasons import Reason, ReasonCode


def accept_request(
    own_work: NodeWork, session: Session, request: OperatorRequest
) -> tuple[NodeWork, list[Effect]]:
    """Accept an operator's request, or reject it immediately with a reason."""
    with_asked = replace(own_work, asked=(*own_work.asked, request))
    if isinstance(request, ExpectedRequest) and session.quorate is False and not session.evicted:
        view = session.view
        assert view is not None
        if not session.opened:
            return own_work, [_build_failure(request, Code.AGAIN, ReasonCode.MEMBERSHIP_UNSETTLED())]
        return with_asked, [Send(entry=Request(view_id=view.view_id, request=request))]
    if session.quorate is False:
        return own_work, [_build_failure(request, Code.NO_QUORUM, ReasonCode.NOT_QUORATE())]
    if session.state is None or session.evicted:  # otherwise it is sent once the epoch has begun
        return own_work, [_build_failure(request, Code.AGAIN, ReasonCode.NOT_SYNCED())]
    return with_asked, []


def forget_request(own_work: NodeWork, request_id: str) -> NodeWork:
    """Stop waiting for a request. If it is or gets into the log, this node withdraws it."""
    return replace(own_work, asked=tuple(r for r in own_work.asked if r.id != request_id))


def fail_unrecorded_requests(own_work: NodeWork, session: Session) -> tuple[NodeWork, list[Effect]]:
    """On quorum loss, fail the requests that are not in the log yet. Resending them later could surprise the operator."""
    state = session.state
    recorded = set() if state is None else _list_replicated_request_ids(state)
    lost = [r for r in own_work.asked if r.id not in recorded]
    kept = tuple(r for r in own_work.asked if r.id in recorded)
    effects: list[Effect] = [_build_failure(r, Code.NO_QUORUM, ReasonCode.QUORUM_LOST()) for r in lost]
    return replace(own_work, asked=kept), effects


def fail_all_requests(own_work: NodeWork) -> list[Effect]:
    """Fail all unanswered requests because this daemon is restarting."""
    return [_build_failure(r, Code.AGAIN, ReasonCode.NODE_RESTARTING()) for r in own_work.asked]


def pop_finished_request_answers(own_work: NodeWork, session: Session) -> tuple[NodeWork, list[Effect]]:
    """Remove the requests whose outcome is now known, and return their answers."""
    if not own_work.asked:
        return own_work, []
    outcomes = {o.request: o for o in session.verdicts}
    if session.state is not None and has_epoch_begun(session):
        outcomes.update({o.request: o for o in session.state.outcomes})
    answered = [outcomes[r.id] for r in own_work.asked if r.id in outcomes]
    kept = tuple(r for r in own_work.asked if r.id not in outcomes)
    return replace(own_work, asked=kept), [AnswerRequest(outcome=o) for o in answered]


def _list_replicated_request_ids(state: ClusterState) -> set[str]:
    recorded = {r.id for r in state.requests} | {o.request for o in state.outcomes}
    return recorded if state.distribution is None else recorded | {state.distribution.request}


def _build_failure(request: OperatorRequest, code: Code, text: Reason) -> AnswerRequest:
    reason = {Code.NO_QUORUM: "not-quorate"}.get(code, "not-synced")
    return AnswerRequest(
        outcome=Outcome(
            request=request.id,
            asked_by=request.asked_by,
            code=code,
            text=text,
            reason=reason,
        )
    )
