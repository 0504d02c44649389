"""What happens to the services of this room's stories, in the words of the stories."""

from typing import assert_never

from standfast.services.state.proposal import (
    Answer,
    CleanupFailed,
    ConfirmedStopped,
    DefinitionApplied,
    FinishOperation,
    ForgetService,
    FoundRunning,
    Freeze,
    KeepPlacement,
    Migrate,
    PartiallyStopped,
    ProbeNodes,
    Repair,
    RepairFinished,
    ServiceFact,
    ServiceMissing,
    ServiceProposal,
    Start,
    StartStopFinished,
    StatusCheckFailed,
    Stop,
)
from standfast.services.state.record import Flag, ServiceRecord, ServiceState


def line_of(record: ServiceRecord) -> str:
    """A record, as it is shown."""
    parts = [f"{record.name} {record.state.value}"]
    if record.owner is not None:
        parts.append(f"on {record.owner}")
    if record.last_owner is not None:
        parts.append(f"last={record.last_owner}")
    if record.restarts:
        parts.append(f"restarts={record.restarts}")
    if record.flags & Flag.FROZEN:
        parts.append("frozen")
    if record.flags & Flag.PARTIAL:
        parts.append("partial")
    if record.parked:
        parts.append("parked")
    if record.retry_at_ms is not None:
        parts.append(f"retry={record.retry_at_ms}")
    others = [str(n) for n in record.may_run_on if n != record.owner]
    if others:
        parts.append(f"may run on {','.join(others)}")
    return " ".join(parts)


def decided(proposal: ServiceProposal) -> list[str]:
    """What the coordinator has decided, in a line; nothing where that is not told."""
    match proposal:
        case Start():
            return [f"start {proposal.service} on {proposal.owner}, because {proposal.because}"]
        case Stop():
            return [f"stop {proposal.service}, because {proposal.because}"]
        case Migrate():
            return [f"migrate {proposal.service} to {proposal.target}, because {proposal.because}"]
        case ProbeNodes():
            return [f"look for {proposal.service} on {','.join(map(str, proposal.nodes))}"]
        case Repair():
            return [f"repair {proposal.service}, because {proposal.because}"]
        case FinishOperation(state=ServiceState()):
            return [f"{proposal.service} rests, because {proposal.because}"]
        case Freeze():
            return [f"{'freeze' if proposal.frozen else 'unfreeze'} {proposal.service}"]
        case ForgetService():
            return [f"forget {proposal.service}"]
        case KeepPlacement() | FinishOperation() | Answer():
            return []


def reported(fact: ServiceFact) -> str:
    """What a node tells the cluster."""
    match fact:
        case StartStopFinished():
            what = f"{'start' if fact.start else 'stop'} {'ok' if fact.ok else 'failed'}"
        case DefinitionApplied():
            what = "changed"
        case StatusCheckFailed():
            what = "check failed"
        case FoundRunning():
            what = "found"
        case ServiceMissing():
            what = "gone"
        case ConfirmedStopped():
            what = "cleared"
        case CleanupFailed():
            what = "stuck"
        case PartiallyStopped():
            what = "partial"
        case RepairFinished():
            what = "whole" if fact.ok else "not whole"
        case _:
            assert_never(fact)
    text = "" if isinstance(fact, ConfirmedStopped | DefinitionApplied | FoundRunning) else fact.text
    return f"reports {fact.service} {what} {text}".rstrip()
