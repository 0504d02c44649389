"""Completes the records in an earlier release's `standfast report --json` from their texts."""

from msgspec.structs import replace

from standfast.ledger.legacy import text as legacy_text
from standfast.ledger.line_fields import describe_operation
from standfast.ledger.report import NewConfig, OperatorAction, Outage
from standfast.wire.ledger import LedgerLine


def complete_action(action: OperatorAction) -> OperatorAction:
    """Return a request with the fields that an earlier release does not send."""
    if action.operation:
        return action
    line = LedgerLine(id="", at_ms=0, event="operator.asked", subject=action.subject, text=action.text)
    requester = legacy_text.parse_requester(action.operator)
    return replace(
        action,
        operation=describe_operation(line),
        user=requester.user,
        origin=requester.origin,
        failure=legacy_text.strip_failed_stop_advice(action.refusal),
    )


def is_caused_by(outage: Outage, action: OperatorAction) -> bool:
    """Return True if a request is the root cause of an outage. An earlier release says so only in its text."""
    if outage.request and action.request:
        return outage.request == action.request
    return outage.request is None and outage.why.endswith(f"asked to {action.operation}")


def complete_config_change(change: NewConfig) -> NewConfig:
    """Return a configuration change with the fields that an earlier release does not send."""
    if change.version:
        return change
    requester = legacy_text.parse_requester(change.operator)
    version = legacy_text.parse_new_version(change.text)
    return replace(change, version=version, caller=requester.caller, command=requester.command)
