"""What operators asked of this node's daemon: taken in, answered when the log knows, or ended in a stated failure.

Pure.
"""

from msgspec.structs import replace

from standfast.cluster.entry import Request
from standfast.cluster.node_work import NodeWork
from standfast.cluster.participant_effects import AnswerRequest, Effect, Send
from standfast.cluster.replica import Session, has_begun
from standfast.cluster.state import ClusterState, ExpectedRequest, OperatorRequest, Outcome
from standfast.wire.operations import Code


def take(own_work: NodeWork, session: Session, request: OperatorRequest) -> tuple[NodeWork, list[Effect]]:
    """Take a request in, or say at once why not."""
    with_asked = replace(own_work, asked=(*own_work.asked, request))
    if isinstance(request, ExpectedRequest) and session.quorate is False and not session.evicted:
        view = session.view
        assert view is not None
        if not session.opened:
            return own_work, [_stated_failure(request, Code.AGAIN, "the members do not know each other yet")]
        return with_asked, [Send(entry=Request(view_id=view.view_id, request=request))]
    if session.quorate is False:
        return own_work, [_stated_failure(request, Code.NO_QUORUM, "this node has no quorum")]
    if session.state is None or session.evicted:  # else it is sent as soon as this node and the others go on
        return own_work, [
            _stated_failure(request, Code.AGAIN, "this node is not synced with the cluster yet")
        ]
    return with_asked, []


def end_unrecorded(own_work: NodeWork, session: Session) -> tuple[NodeWork, list[Effect]]:
    """Quorum is lost: end the requests that are not in the log yet: sent again later they could surprise the operator."""
    state = session.state
    recorded = set() if state is None else _recorded(state)
    lost = [r for r in own_work.asked if r.id not in recorded]
    kept = tuple(r for r in own_work.asked if r.id in recorded)
    effects: list[Effect] = [_stated_failure(r, Code.NO_QUORUM, "quorum was lost") for r in lost]
    return replace(own_work, asked=kept), effects


def end_all(own_work: NodeWork) -> list[Effect]:
    """This node restarts: end what was not answered yet."""
    return [_stated_failure(r, Code.AGAIN, "this node restarts") for r in own_work.asked]


def answers(own_work: NodeWork, session: Session) -> tuple[NodeWork, list[Effect]]:
    """Return the answers that the log knows now, each once."""
    if not own_work.asked:
        return own_work, []
    outcomes = {o.request: o for o in session.verdicts}
    if session.state is not None and has_begun(session):
        outcomes.update({o.request: o for o in session.state.outcomes})
    answered = [outcomes[r.id] for r in own_work.asked if r.id in outcomes]
    kept = tuple(r for r in own_work.asked if r.id not in outcomes)
    return replace(own_work, asked=kept), [AnswerRequest(outcome=o) for o in answered]


def _recorded(state: ClusterState) -> set[str]:
    recorded = {r.id for r in state.requests} | {o.request for o in state.outcomes}
    return recorded if state.distribution is None else recorded | {state.distribution.request}


def _stated_failure(request: OperatorRequest, code: Code, text: str) -> AnswerRequest:
    reason = {Code.NO_QUORUM: "not-quorate"}.get(code, "not-synced")
    return AnswerRequest(
        outcome=Outcome(request=request.id, asked_by=request.asked_by, code=code, text=text, reason=reason)
    )
