"""Reduces events to what every local user may read: who did what to which service or node, and how it ended. Pure.

Events are stored in full and reduced when they are read, so this also applies to the lines of earlier releases.
"""

from msgspec.structs import replace

from standfast.command_line.table import MAIN_PROGRAM, is_subcommand
from standfast.disclosure.public_fields import withhold_private_fields
from standfast.ledger.line_fields import get_requester_fields, is_missing_fence_method
from standfast.wire import ledger
from standfast.wire.control.locks import ClusterEvent
from standfast.wire.control.protocol import HistoryLine
from standfast.wire.ledger import LedgerLine
from standfast.wire.reason_encoding import decode_reason, encode_reason
from standfast.wire.withheld import WITHHELD, make_reason_public

_EVENTS_WITH_PUBLIC_TEXT = frozenset(
    {
        *("cluster.halting", "cluster.stays", "cluster.to-halt", "config.activated", "node.synced"),
        *("member.lost", ledger.MISSED, "quorum.awaited", "quorum.lost", "quorum.regained"),
        *(
            "link.down",
            "link.up",
            "links.lost",
            "clock.differs",
            "duplicate.stopped",
            "lock.killed",
            "lock.lost",
        ),
        *(ledger.DAEMON_STARTED, ledger.WOKE, "daemon.stalled", "watchdog.expiring"),
        *("fence.awaited", "fence.began", "fence.done", "fence.learned", "fence.ready", "fence.victim"),
        *("operator.asked", ledger.CALL_RECEIVED),
        *("service.changed", "services.added", ledger.RENAMED, ledger.CLONE_RESIZED, ledger.FOLDED),
        *(ledger.WAIT_BEGAN, ledger.WAIT_ENDED, ledger.STARTED_ALONE, ledger.RECOVERY_CONFIRMED),
        *(ledger.ENDPOINT_CHECKED, ledger.REPLICATION_CHANGED),
    }
)
"""The events whose `text` and `detail` never quote a command line, the configuration or a program."""

_PUBLIC_MARKERS = frozenset({*ledger.ORDERLY_EXITS, ledger.INTERNAL_ERROR, ledger.GUEST_PAUSED})
_SERVICE_COMMANDS = frozenset({"service", "resource", "replica"})  # their first argument names a service
_OMITTED = "…"


def make_event_public(line: LedgerLine) -> LedgerLine:
    """Return the public form of an event log line. That of a public line is the line itself."""
    public = withhold_private_fields(line)
    if line.operator or line.requester:
        requester = get_requester_fields(line)
        requester = replace(requester, command=shorten_command(requester.command))
        public = replace(public, operator=requester.text, requester=requester)
    if line.event == "config.activated":  # the changes
        return replace(public, text=line.text, words="", detail="")
    if line.event in _EVENTS_WITH_PUBLIC_TEXT or _has_public_text(line):
        public = replace(public, text=line.text, detail=line.detail, previous=line.previous)
    elif line.event.startswith("service."):
        return _make_service_event_public(line, public)
    else:
        public = replace(
            public,
            text=line.text if line.text in _PUBLIC_MARKERS else public.text,
            detail=line.detail if line.detail in _PUBLIC_MARKERS else public.detail,
        )
    return replace(public, reason=encode_reason(make_reason_public(decode_reason(line.reason))))


def make_history_line_public[LineT: (HistoryLine, ClusterEvent)](line: LineT) -> LineT:
    """Return the public form of an event that has only a text."""
    if line.event in _EVENTS_WITH_PUBLIC_TEXT or line.text in _PUBLIC_MARKERS:
        return line
    return withhold_private_fields(line)


def shorten_command(command: str) -> str:
    """Return the program of a command line, its subcommand and the service, with "…" in place of other arguments."""
    words = command.split()
    count = 1
    while count < len(words) and is_subcommand(" ".join(words[:count]), words[count]):
        count += 1
    has_service = count > 2 and words[0] == MAIN_PROGRAM and words[1] in _SERVICE_COMMANDS
    if has_service and count < len(words) and words[count][0].isalnum() and "=" not in words[count]:
        count += 1
    return " ".join((*words[:count], _OMITTED)) if words[count:] else command


def _has_public_text(line: LedgerLine) -> bool:
    """Return True for a failed fencing that has used no device."""
    return is_missing_fence_method(line) and not line.attempt


def _make_service_event_public(line: LedgerLine, public: LedgerLine) -> LedgerLine:
    """Rebuild the text of a service's event from its reason, with the result of a failed call in place of its output."""
    substitute = line.result or WITHHELD
    reason = make_reason_public(decode_reason(line.reason), substitute)
    location = line.node and f"on {line.node}"
    text = ": ".join(filter(None, (location, str(reason)))) if line.reason else public.text
    return replace(
        public,
        text=text,
        reason=encode_reason(reason),
        words=line.words and substitute,
        detail=line.detail and substitute,
    )
