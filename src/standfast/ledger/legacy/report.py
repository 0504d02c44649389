"""Completes the records in an earlier release's `standfast report --json` from their texts."""

from msgspec.structs import replace

from standfast.ledger.absences import Absence
from standfast.ledger.frozen_texts import parse_requester
from standfast.ledger.line_fields import describe_operation
from standfast.ledger.migration import migrate_line
from standfast.ledger.report import Fencing, NewConfig, OperatorAction, Outage, QuorumLoss, Report
from standfast.wire.ledger import LedgerLine

CAUSE_MS = 5000  # an outage is attributed to a request or a node's loss only if they begin within this time


def complete_report(report: Report) -> Report:
    """Return a report with the requests and origins by which incidents are built."""
    actions = (
        action if action.request else replace(action, request=f"legacy-{number}")
        for number, action in enumerate(map(complete_action, report.deeds))
    )
    report = replace(report, deeds=tuple(actions))
    return replace(
        report,
        configs=tuple(map(complete_config_change, report.configs)),
        outages=tuple(_complete_outage(outage, report) for outage in report.outages),
        degraded=tuple(_complete_outage(outage, report) for outage in report.degraded),
    )


def complete_action(action: OperatorAction) -> OperatorAction:
    """Return a request with the fields that an earlier release does not send."""
    if action.operation:
        return action
    line = LedgerLine(id="", at_ms=0, event="operator.asked", subject=action.subject, text=action.text)
    requester = parse_requester(action.operator)
    return replace(
        action,
        operation=describe_operation(migrate_line(line)),
        user=requester.user,
        origin=requester.origin,
        failure=action.refusal.partition("; it is recovered after ")[0],
    )


def complete_config_change(change: NewConfig) -> NewConfig:
    """Return a configuration change with the fields that an earlier release does not send."""
    if change.version:
        return change
    requester = parse_requester(change.operator)
    line = LedgerLine(id="", at_ms=0, event="config.activated", subject="", text=change.text)
    version = migrate_line(line).version
    return replace(change, version=version, caller=requester.caller, command=requester.command)


def strip_placement_choice(reason: str) -> str:
    """Return a reason from `not_on` in `standfast why --json` without the choice at the service's start."""
    return reason.partition("; when it started: ")[0]


def _complete_outage(outage: Outage, report: Report) -> Outage:
    if outage.request is None:
        near = (action for action in reversed(report.deeds) if 0 <= outage.from_ms - action.at_ms <= CAUSE_MS)
        named = (action.request for action in near if outage.why.endswith(f"asked to {action.operation}"))
        outage = replace(outage, request=next(named, ""))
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
