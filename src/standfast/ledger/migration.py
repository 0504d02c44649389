"""Gives the event log lines of earlier releases their fields when they are read. The files stay as they are.

A line without `has_fields` has its values only in `text`, in these layouts:

    service.STATE     [on NODE: | from NODE to NODE: ]REASON
    member.lost       REASON
    fence.began       attempt NUMBER by NODE
    fence.failed      attempt NUMBER: FAILURE
    fence.done        HOW[ DETAILS]
    storage.STATE     on NODE[: DETAIL]
    daemon.ended      [NODE: ]PROBLEM[; REMEDY], and likewise quorum.lost
    operator.asked    relocate SERVICE[ to NODE] | drain NODE | undrain NODE | ...
    config.activated  version OLD to NEW

A failed agent call has the layout of rgmanager's log line. Some fields were added after `has_fields`, so a marked line
can lack them too.
"""

import re

from msgspec.structs import replace

from standfast.ledger.frozen_texts import parse_fence_outcome, parse_requester, parse_service_text
from standfast.wire.health import split_remedy
from standfast.wire.ledger import (
    CALL_FAILED,
    CALL_RECEIVED,
    FAILED_ALONE,
    PART_DOWN,
    LedgerLine,
    RequestKind,
    read_lines,
)
from standfast.wire.reason_encoding import decode_reason, encode_reason

_AGENT_CALL = re.compile(r"^(?:[\w ]+ failed: )?\w+ on .+? returned \d+ \([^)]*\): (?:[\w-]+:[^\s:]+: )?")
_ATTEMPT = re.compile(r"attempt (\d{1,9})(?:: |$)")
_VERSIONS = re.compile(r"version (\d{1,18}) to (\d{1,18})\b")
_REFUSALS = ("operator.refused", CALL_FAILED)


def read_events(data: bytes) -> list[LedgerLine]:
    """Parse an event log file of any release. Every returned line has its fields."""
    return [migrate_line(line) for line in read_lines(data)]


def migrate_line(line: LedgerLine) -> LedgerLine:
    """Return a line with the fields that this release would have written, as far as its texts contain them."""
    if not line.has_fields:
        line = replace(_parse_text(line), has_fields=True)
    if line.operator and line.requester is None:
        line = replace(line, requester=parse_requester(line.operator))
    if line.event == "config.activated" and not line.version and (found := _VERSIONS.search(line.text)):
        return replace(line, previous_version=int(found[1]), version=int(found[2]))
    if (
        line.event in _REFUSALS
        and not line.outcome
        and line.text.endswith(" is being started or stopped here")
    ):
        return replace(line, outcome="daemon-at-work")
    return line


def _parse_text(line: LedgerLine) -> LedgerLine:
    event, text = line.event, line.text
    if event.startswith("service.") or event == "member.lost":
        return _parse_state_change(line)
    if event.startswith("fence."):
        return _parse_fencing(line)
    if event in ("operator.asked", CALL_RECEIVED):
        operation, target = _parse_request(line.subject, text)
        return replace(line, operation=operation, target=target)
    if event.startswith("storage."):
        return replace(line, detail=text.partition(": ")[2])
    if event in (PART_DOWN, FAILED_ALONE):
        return _set_detail(line, line.words or text, _AGENT_CALL.sub("", line.words or text))
    if event in _REFUSALS:
        return _set_detail(line, text, text.partition("; it is recovered after ")[0])
    if event in ("daemon.ended", "quorum.lost"):
        return _set_detail(line, text, split_remedy(text.removeprefix(f"{line.subject}: "))[0])
    if line.told_by:
        return _set_detail(
            line, text, text.removeprefix(f"{line.told_by}: ").removeprefix(f"{line.told_by} ")
        )
    return line


def _set_detail(line: LedgerLine, whole: str, part: str) -> LedgerLine:
    """Set `detail` to the substance of a text. It stays empty if that is the whole text."""
    return line if part == whole else replace(line, detail=part)


def _parse_state_change(line: LedgerLine) -> LedgerLine:
    source, node, reason_text = parse_service_text(line.text)
    reason = decode_reason(line.reason or reason_text)
    line = replace(line, reason=encode_reason(reason))
    if source:
        line = replace(line, source=source, node=node)
    message = line.words or str(reason)
    return _set_detail(line, message, _AGENT_CALL.sub("", message))


def _parse_fencing(line: LedgerLine) -> LedgerLine:
    if line.event == "fence.began":
        return replace(line, source=line.source or line.text.partition(" by ")[2])
    if line.event == "fence.failed" and (found := _ATTEMPT.match(line.text)):
        return replace(line, attempt=int(found[1]), detail=line.text[found.end() :])
    if line.event in ("fence.done", "fence.learned") and not line.outcome:
        outcome, detail = parse_fence_outcome(line.text)
        return replace(line, outcome=outcome, detail=detail)
    return line


def _parse_request(subject: str, text: str) -> tuple[str, str]:
    """Return `LedgerLine.operation` and `LedgerLine.target` from the text of an `operator.asked` line."""
    if text == f"restart the daemon of {subject}":
        return RequestKind.RESTART_DAEMON, ""
    if text == f"record that {subject} was fenced manually":
        return RequestKind.RECORD_FENCING, ""
    if text == f"record that {subject} could not be fenced manually":
        return RequestKind.RECORD_FAILED_FENCING, ""
    verb, _, rest = text.partition(" ")
    name, _, target = rest.partition(" to ")
    return (verb, target) if name == subject else ("", "")
