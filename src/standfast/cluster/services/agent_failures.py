"""Carries the fields of a failed agent call from a node's event to the service's record. They affect no decision.

Pure.
"""

from msgspec.structs import replace

from standfast.cluster.node_work import NodeWork, put_service_work
from standfast.cluster.participant_events import CheckFailed, PartStopped, WorkEnded
from standfast.services.state.proposal import FailureReport, ServiceFact
from standfast.services.state.record import ServiceRecord
from standfast.services.work.reconcile import Phase, ServiceWork


def remember_agent_failure(own_work: NodeWork, event: WorkEnded | CheckFailed | PartStopped) -> NodeWork:
    """Keep an event's failure until it is reported."""
    if event.agent_failure is None:
        return own_work
    work = own_work.get_service(event.service)
    if work.phase is Phase.STOPPED:  # the event is late, and is ignored
        return own_work
    return put_service_work(own_work, replace(work, agent_failure=event.agent_failure))


def attach_agent_failure(report: FailureReport, work: ServiceWork) -> FailureReport:
    """Add the failure that a report's text describes."""
    failure = work.agent_failure
    if failure is None or failure.text != report.text:
        return report
    return replace(report, agent_failure=failure)


def record_agent_failure(before: ServiceRecord, after: ServiceRecord, fact: ServiceFact) -> ServiceRecord:
    """Store a report's failure in the record, if the report has changed the record's reason."""
    if not isinstance(fact, FailureReport) or fact.agent_failure is None:
        return after
    return after if after.because == before.because else replace(after, agent_failure=fact.agent_failure)
