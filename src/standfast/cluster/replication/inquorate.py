"""Handles views without quorum, in which only the expected votes can be changed (`cman_tool expected`).

The node that would be coordinator or founder decides these requests. All members of the view apply its decision
at the same log position.
"""

from msgspec.structs import replace

from standfast.cluster.entry import Decision, Entry, Request
from standfast.cluster.modes import is_staying
from standfast.cluster.proposal import SetExpected, SetVotes
from standfast.cluster.replication.replica import Session, cluster_now_ms, get_quorum_votes, has_epoch_begun
from standfast.cluster.replication.view_opening import choose_founder
from standfast.cluster.state import ExpectedRequest, Outcome
from standfast.cluster.store.durable_store import FREEZE, select_kind
from standfast.cluster.vote_requests import apply_vote_change, decide_vote_request
from standfast.ids import NodeId
from standfast.membership.quorum import MembersChanged, apply_quorum_event
from standfast.services.state.proposal import Answer
from standfast.wire.operations import Code


def apply_inquorate_vote_change(session: Session, sender: NodeId, entry: Entry) -> Session:
    """Apply an expected-votes request or decision in a view whose epoch has not begun. Call this after `on_message`."""
    view = session.view
    assert view is not None
    if not session.pending_votes and not isinstance(entry, Request):
        return session
    match entry:
        case Request(view_id=view_id, request=request) if (
            isinstance(request, ExpectedRequest)
            and view_id == view.view_id
            and _is_view_open_without_epoch(session)
        ):
            if any(pending.id == request.id for pending in session.pending_votes):
                return session
            return replace(session, pending_votes=(*session.pending_votes, request))
        case Decision(view_id=view_id) if (
            session.pending_votes and view_id == view.view_id and sender == _choose_deciding_node(session)
        ):
            return _apply_vote_decision(session, sender, entry)
        case _:
            return session


def decide_expected_votes(session: Session, local_ms: int, wall_s: int) -> Decision | None:
    """Return the decision on the first pending expected-votes request, if this node is responsible for it."""
    view = session.view
    if view is None or not session.pending_votes or session.deciding or session.quorate is not False:
        return None
    if (
        not _is_view_open_without_epoch(session)
        or session.evicted
        or session.me.nodeid != _choose_deciding_node(session)
    ):
        return None
    return Decision(
        view_id=view.view_id,
        now_ms=0 if session.state is None else cluster_now_ms(session, local_ms),
        wall_s=wall_s,
        proposals=(decide_vote_request(get_quorum_votes(session), view.members, session.pending_votes[0]),),
    )


def is_quorum_expected_after_leave(session: Session) -> bool:
    """Return True if a node has just left permanently and the remaining nodes are quorate according to the log.

    An engine that counts votes itself (corosync) may receive the new votes only after the node has gone.
    """
    state, view = session.state, session.view
    if state is None or view is None or has_epoch_begun(session):
        return False
    gone = [n for n in state.ballot.leaving if n not in view.members]
    return bool(gone) and apply_quorum_event(state.ballot, MembersChanged(view.members)).quorate


def is_daemon_restart_expected(session: Session) -> bool:
    """Return True if a reachable member has lost its daemon without leaving, so that the daemon should return.

    A daemon that has just started and has no state expects this of every reachable host, provided that it has inherited
    services that may still be running. So do members with lowered votes, because the corosync of a returning node
    raises the expected votes before its daemon has started.
    """
    view, state = session.view, session.state
    if view is None:
        return False
    without = set(view.hosts) - set(view.members)
    if state is None:
        # A frozen service may have been started here by hand.
        has_freeze = any(record.value for record in select_kind(session.me.store, FREEZE))
        return (session.me.inherits or has_freeze) and bool(without)
    if without and state.ballot.expected < state.ballot.table.expected_votes:
        return True
    return any(m.nodeid in without and is_staying(m) for m in state.members)


def _is_view_open_without_epoch(session: Session) -> bool:
    return session.opened and not has_epoch_begun(session)


def _choose_deciding_node(session: Session) -> NodeId | None:
    return min(session.synced) if session.synced else choose_founder(session)


def _apply_vote_decision(session: Session, sender: NodeId, decision: Decision) -> Session:
    """Answer the pending vote requests that a decision settles, and ignore its other proposals.

    Each request is answered once. The provisional votes change only while no member has a state. The replicated
    state is not changed here: without quorum, any other decision could contradict those of a quorate partition.
    """
    for proposal in decision.proposals:
        if not isinstance(proposal, SetExpected | SetVotes | Answer):
            continue
        pending = next((p for p in session.pending_votes if p.id == proposal.request), None)
        if pending is None:
            continue
        if isinstance(proposal, Answer):
            verdict = Outcome(
                request=pending.id, asked_by=pending.asked_by, code=proposal.code, text=proposal.text
            )
        else:
            verdict = Outcome(request=pending.id, asked_by=pending.asked_by, code=Code.SUCCESS)
            if session.state is None and not session.synced:
                session = replace(session, provisional=apply_vote_change(get_quorum_votes(session), proposal))
        session = replace(
            session,
            pending_votes=tuple(p for p in session.pending_votes if p.id != pending.id),
            verdicts=(*session.verdicts, verdict),
        )
    return replace(session, deciding=session.deciding and sender != session.me.nodeid)
