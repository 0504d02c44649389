"""Formats one step of a recording: the input, the decisions with their reasons, and the state changes."""

from collections.abc import Iterator
from typing import assert_never

from msgspec import Struct

from standfast.cluster.entry import Decision, Entry, Inventory, Observation, Request
from standfast.cluster.explanation.decision_text import describe_decision
from standfast.cluster.explanation.request_text import describe_request, get_request_subject
from standfast.cluster.participant_effects import (
    Effect,
    ExitAfterRejection,
    Leave,
    LogEvent,
    Restart,
    TerminateNode,
)
from standfast.cluster.participant_events import EntryDelivered, QuorumReported, ViewChanged
from standfast.cluster.recording import RecordedEvent, RecordedSnapshot, ReplayStep
from standfast.cluster.replication.replica import Session, get_coordinator
from standfast.cluster.state import ClusterState
from standfast.ids import NodeId
from standfast.membership.view import View
from standfast.services.state import proposal as service_proposal
from standfast.services.state.proposal import ServiceFact


class TimelineLine(Struct, frozen=True, kw_only=True):
    """One line of replay output. `because` is the reason for a decision."""

    at_ms: int
    event: str
    subject: str
    text: str = ""
    because: str = ""


def describe_replayed_step(played: ReplayStep) -> Iterator[TimelineLine]:
    """Yield the output lines for one replayed step."""
    match played.line:
        case RecordedSnapshot() as snapshot:
            yield from _describe_initial_snapshot(snapshot, played)
        case RecordedEvent(event=event, wall_ms=at_ms):
            changed = list(_describe_effects(played, at_ms))
            if played.before is not None:
                before, after = played.before.session, played.after.session
                if isinstance(event, ViewChanged):
                    yield describe_view(event.view, before, at_ms)
                elif isinstance(event, QuorumReported) and before.quorate is not after.quorate:
                    text = "reached" if after.quorate else "lost"
                    yield TimelineLine(at_ms=at_ms, event="quorum", subject=after.me.name, text=text)
                elif isinstance(event, EntryDelivered):
                    yield from _describe_entry(
                        event.sender, event.entry, before, at_ms, is_news=bool(changed)
                    )
            yield from changed
        case _:
            pass


def describe_daemon_start(line: RecordedSnapshot) -> TimelineLine:
    """Return the output line for the first snapshot of a daemon run."""
    me = line.node.session.me
    text = f"incarnation {me.incarnation}, release {line.release or 'unknown'}"
    return TimelineLine(at_ms=line.wall_ms, event="daemon.started", subject=me.name, text=text)


def describe_decisions(decision: Decision, state: ClusterState, at_ms: int) -> Iterator[TimelineLine]:
    """Yield an output line for each proposal. `state` is the state before the decision."""
    for proposal in decision.proposals:
        subject, text = describe_decision(proposal, state)
        yield TimelineLine(
            at_ms=at_ms, event="decided", subject=subject, text=text, because=str(proposal.because)
        )


def describe_operator_request(entry: Request, state: ClusterState, at_ms: int) -> TimelineLine:
    """Return the output line for an operator's request."""
    request = entry.request
    text = f"{describe_request(request, state)}, requested on {state.name_of(request.asked_by)}"
    return TimelineLine(at_ms=at_ms, event="asked", subject=get_request_subject(request, state), text=text)


def _describe_initial_snapshot(line: RecordedSnapshot, played: ReplayStep) -> Iterator[TimelineLine]:
    session = played.after.session
    if session.view is None:
        yield describe_daemon_start(line)
    elif played.is_other:
        text = "earlier events are missing or led to a different state"
        yield TimelineLine(at_ms=line.wall_ms, event="record.gap", subject=session.me.name, text=text)


def _describe_effects(played: ReplayStep, at_ms: int) -> Iterator[TimelineLine]:
    for effect in played.effects:
        if isinstance(effect, LogEvent):
            yield TimelineLine(at_ms=at_ms, event=effect.event, subject=effect.subject, text=effect.text)
        elif (text := _get_exit_reason(effect)) is not None:
            name = played.after.session.me.name
            yield TimelineLine(at_ms=at_ms, event="daemon.ends", subject=name, text=text)


def _get_exit_reason(effect: Effect) -> str | None:
    match effect:
        case ExitAfterRejection(text=text) | Restart(because=text) | TerminateNode(because=text):
            return text
        case Leave():
            return "leaving the cluster"
        case _:
            return None


def describe_view(view: View, session: Session, at_ms: int) -> TimelineLine:
    """Return the output line for a new view, with the node names of the session's configuration."""
    names = {node.nodeid: node.name for node in session.config.nodes}

    def named(nodeid: NodeId) -> str:
        return names.get(nodeid, f"node {nodeid}")

    parts = [f"members: {', '.join(named(n) for n in view.members)}"]
    parts.extend(f"{named(gone.nodeid)} is gone ({gone.reason.value})" for gone in view.left)
    return TimelineLine(at_ms=at_ms, event="view", subject=session.me.name, text="; ".join(parts))


def _describe_entry(
    sender: NodeId, entry: Entry, session: Session, at_ms: int, *, is_news: bool
) -> Iterator[TimelineLine]:
    """Describe a replicated log entry. Node reports are included only if they changed something."""
    state = session.state
    if state is None:
        return
    match entry:
        case Decision() if sender == get_coordinator(session):
            yield from describe_decisions(entry, state, at_ms)
        case Request():
            yield describe_operator_request(entry, state, at_ms)
        case Observation(fact=fact) if is_news and isinstance(fact, ServiceFact):
            text = f"{state.name_of(sender)}: {_describe_service_report(fact)}"
            yield TimelineLine(at_ms=at_ms, event="reported", subject=fact.service, text=text)
        case Inventory(running=running) if is_news:
            text = f"runs {', '.join(running) or 'nothing'}"
            yield TimelineLine(at_ms=at_ms, event="reported", subject=state.name_of(sender), text=text)
        case _:
            pass


def _describe_service_report(fact: ServiceFact) -> str:
    match fact:
        case service_proposal.StartStopFinished(start=start, ok=ok, text=text, took_ms=took_ms):
            said = f"{'start' if start else 'stop'} {'succeeded' if ok else 'failed'}"
            said += f" after {took_ms} ms" if took_ms else ""
        case service_proposal.InterruptionReported(is_active=is_active):
            said, text = "ready for a change" if is_active else "change skipped", ""
        case service_proposal.LeftoversStopped():
            said, text = "old resources stopped", ""
        case service_proposal.ProbeDelayed(text=text):
            said = "an agent is slow"
        case service_proposal.RepairFinished(ok=ok, text=text):
            said = f"stopped resources {'restarted' if ok else 'could not be restarted'}"
        case service_proposal.DefinitionApplied(definition=definition):
            said, text = f"running with configuration version {definition}", ""
        case service_proposal.StatusCheckFailed(text=text):
            said = "status check failed"
        case service_proposal.ServiceMissing(text=text):
            said = "no longer running"
        case service_proposal.FoundRunning():
            said, text = "already running", ""
        case service_proposal.ConfirmedStopped():
            said, text = "not running", ""
        case service_proposal.CleanupFailed(text=text):
            said = "a resource could not be stopped"
        case service_proposal.PartiallyStopped(text=text):
            said = "a resource failed" if text else "all resources are running again"
        case _:
            assert_never(fact)
    return f"{said}: {text}" if text else said
