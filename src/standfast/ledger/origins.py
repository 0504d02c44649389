"""Gives a report's requests and outages the identifiers and origins by which incidents are built. Pure."""

from msgspec.structs import replace

from standfast.ledger.absences import Absence
from standfast.ledger.report import Fencing, Outage, QuorumLoss, Report

CAUSE_MS = 5000  # an outage is attributed to a request or a node's loss only if they begin within this time


def complete_report(report: Report) -> Report:
    """Return a report in which every request has an ID, and every outage an origin if one can be inferred."""
    actions = (  # the event logs of the earliest releases have no IDs
        action if action.request else replace(action, request=f"legacy-{number}")
        for number, action in enumerate(report.deeds)
    )
    return replace(
        report,
        deeds=tuple(actions),
        outages=tuple(_infer_origin(outage, report) for outage in report.outages),
        degraded=tuple(_infer_origin(outage, report) for outage in report.degraded),
    )


def _infer_origin(outage: Outage, report: Report) -> Outage:
    if outage.origin or outage.is_planned:
        return outage
    if outage.is_failure:
        return replace(outage, origin=outage.service)
    losses: tuple[Fencing | QuorumLoss | Absence, ...] = (
        *report.fencings,
        *report.blackouts,
        *report.absences,
    )
    is_lost = any(
        loss.node == outage.source and abs(loss.from_ms - outage.from_ms) <= CAUSE_MS for loss in losses
    )
    return replace(outage, origin=outage.source) if is_lost and not outage.request else outage
