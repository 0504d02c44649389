"""Derives values from the fields of event log lines."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from operator import attrgetter

from standfast.ledger.frozen_texts import parse_service_text
from standfast.wire.control.fencing import NO_METHOD_TEXT
from standfast.wire.ledger import LedgerLine, Requester, RequestKind
from standfast.wire.reason_encoding import decode_reason
from standfast.wire.reasons import EXPULSIONS, NO_REASON, Reason, ReasonCode

_OPERATION_TEMPLATES = {
    RequestKind.DRAIN: "put {} in standby",
    RequestKind.UNDRAIN: "take {} out of standby",
    RequestKind.RECORD_FENCING: "record that {} was fenced",
    RequestKind.RECORD_FAILED_FENCING: "record that {} could not be fenced",
    "relocate": "move {}",
    "convalesce": "repair {}",
    "cleanup": "clean up {}",
}


def get_reason(line: LedgerLine) -> Reason:
    """Return the reason for a service's state or a node's loss."""
    return extract_stop_reason(decode_reason(line.reason)) if line.reason else NO_REASON


def extract_stop_reason(reason: Reason) -> Reason:
    """Return the reason for the stop that preceded a start. Any other reason is returned unchanged."""
    inner = reason.arguments.get("reason")
    return inner if reason.code is ReasonCode.START_AFTER_STOP and isinstance(inner, Reason) else reason


def get_expelling_service(line: LedgerLine) -> str:
    """Return the service whose failure got the node of a `member.lost` line expelled; "" for any other line."""
    if line.event != "member.lost" or (reason := get_reason(line)).code not in EXPULSIONS:
        return ""
    return str(reason.arguments.get("service", ""))


def get_migration_route(line: LedgerLine) -> str:
    """Return "from NODE to NODE" for a `service.migrating` line, or "on NODE" once the guest has left its source."""
    return f"from {line.source} to {line.node}" if line.source else f"on {line.node}"


def is_missing_fence_method(line: LedgerLine) -> bool:
    """Return True if a line reports that a victim has no fence method. Earlier releases log that as failed attempts."""
    return line.event == "fence.failed" and NO_METHOD_TEXT in line.text


def is_fencing_due(line: LedgerLine) -> bool:
    """Return True if a line shows that the wait before a victim's fencing has ended."""
    return line.event == "fence.began" or is_missing_fence_method(line)


def get_requester_fields(line: LedgerLine) -> Requester:
    """Return who made the request of an `operator.asked` line."""
    return line.requester or Requester()


def describe_operation(line: LedgerLine) -> str:
    """Return the request of an `operator.asked` line in the words of today's commands."""
    subject = f"{line.subject} to {line.target}" if line.target else line.subject
    return format_operation(line.operation, subject) or line.text


def format_operation(operation: str, subject: str) -> str:
    """Return a verb phrase for an operation that today's commands name differently, or "" for any other."""
    if (operation, subject) == ("cleanup", "it"):
        return "clean it up"
    return _OPERATION_TEMPLATES.get(operation, "").format(subject)


def find_start_node(lines: Sequence[LedgerLine], service: str, at_ms: int, text: str) -> str:
    """Return the node of a start in the daemon's history, which has only a time and a text, from the event log."""
    starts = (
        line for line in lines if (line.event, line.subject, line.text) == ("service.started", service, text)
    )
    if nearest := min(starts, key=lambda line: abs(line.at_ms - at_ms), default=None):
        return nearest.node
    return "" if lines else parse_service_text(text)[1]  # 0.1.0 has left a history, but no event log


def select_period(lines: Sequence[LedgerLine], from_ms: int, until_ms: int) -> Sequence[LedgerLine]:
    """Return those of the ordered lines whose time is from `from_ms` to `until_ms`, inclusive."""
    get_time = attrgetter("at_ms")
    return lines[bisect_left(lines, from_ms, key=get_time) : bisect_right(lines, until_ms, key=get_time)]
