"""Reads the values of an event log line from its fields, or from its text if an earlier release wrote it."""

from standfast.ledger import legacy_text
from standfast.wire.ledger import LedgerLine
from standfast.wire.reason_encoding import decode_reason
from standfast.wire.reasons import Reason, ReasonCode


def get_reason(line: LedgerLine) -> Reason:
    """Return the reason for a service's state or a node's loss."""
    return extract_stop_reason(decode_reason(line.reason or legacy_text.split_service_text(line.text)[1]))


def extract_stop_reason(reason: Reason) -> Reason:
    """Return the reason for the stop that preceded a start. Any other reason is returned unchanged."""
    inner = reason.arguments.get("reason")
    return inner if reason.code is ReasonCode.START_AFTER_STOP and isinstance(inner, Reason) else reason


def get_migration_route(line: LedgerLine) -> str:
    """Return "from NODE to NODE" for a `service.migrating` line, or "on NODE" once the guest has left its source."""
    return (
        f"from {line.source} to {line.node}" if line.source else legacy_text.split_service_text(line.text)[0]
    )


def get_fencing_node(line: LedgerLine) -> str:
    """Return the node that runs the attempt of a `fence.began` line."""
    return line.source or legacy_text.parse_fencing_node(line.text)


def get_fence_failure(line: LedgerLine) -> tuple[str, str]:
    """Return "attempt NUMBER" and the failure from a `fence.failed` line."""
    if line.attempt:
        return f"attempt {line.attempt}", line.detail
    return legacy_text.parse_fence_failure(line.text)


def get_fence_outcome(line: LedgerLine) -> tuple[str, str]:
    """Return `Fencing.how` and the details from a `fence.done` line."""
    return (line.outcome, line.detail) if line.outcome else legacy_text.parse_fence_outcome(line.text)
