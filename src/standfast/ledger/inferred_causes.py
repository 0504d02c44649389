"""Infers the cause of a service event that has none recorded, from the events before it.

Earlier releases recorded few causes. Today's lines lack one only if the replicated state cannot know it, because the
service changed while all daemons were down.
"""

from bisect import bisect_right
from collections.abc import Sequence

from standfast.ledger.line_fields import get_reason
from standfast.wire.ledger import DAEMON_STARTED, LedgerLine, find_last_index

NEW_MS = 30_000  # a service that first appears this soon after a new cluster.conf was added by it


def infer_service_cause(
    line: LedgerLine, lines: Sequence[LedgerLine], at: int, own: int | None
) -> int | None:
    """Return the index of the likely cause of the event at `at`. `own` is the service's previous state change."""
    if own is None:
        end = bisect_right(lines, line.at_ms, key=lambda ledger_line: ledger_line.at_ms)
        return find_last_index(
            lines,
            end,
            lambda earlier: earlier.event == "config.activated" and _is_added_by_config(line, earlier),
        )
    if _is_unrequested_start(line, lines[own]):
        return None
    return _find_unobserved_stop_cause(line, lines, own, at) if lines[own].event == "service.started" else own


def _is_unrequested_start(line: LedgerLine, before: LedgerLine) -> bool:
    """Whether a service starts unasked after a disable or a stop: that request has expired, and is not the cause."""
    was_stopped = (
        before.event == "service.stopped" and get_reason(before).arguments.get("operation") == "stop"
    )
    if line.cause is not None or line.event == before.event:
        return False
    return (was_stopped and line.event == "service.starting") or before.event == "service.disabled"


def _is_added_by_config(line: LedgerLine, activated: LedgerLine) -> bool:
    """Return True if this cluster.conf introduced a previously unknown service."""
    return line.event == "service.stopped" and line.at_ms - activated.at_ms < NEW_MS


def _find_unobserved_stop_cause(
    line: LedgerLine, lines: Sequence[LedgerLine], started: int, at: int
) -> int | None:
    """Find what stopped a service that was believed to run: quorum loss, power loss, or all daemons being down."""
    node = lines[started].node
    found, was_harmless = None, False
    for n in (n for n in range(started + 1, at) if lines[n].subject == node):
        if (found is None or was_harmless) and _is_stop_cause(lines[n], line):
            found, was_harmless = n, False
        elif found is not None and _has_returned_unfenced(lines, found, n):
            found = n
        elif found is not None and lines[n].event == "member.online":
            # Services outlast a restart of the daemon, so a later event is the better explanation.
            was_harmless = lines[found].event == DAEMON_STARTED and not lines[found].unsure_ms
    return found


def _has_returned_unfenced(lines: Sequence[LedgerLine], awaited: int, back: int) -> bool:
    """Return True if a node that was absent at the cluster's start has started its daemon before any fencing began."""
    if (lines[awaited].event, lines[back].event) != ("fence.awaited", DAEMON_STARTED):
        return False
    return not any(
        line.event == "fence.began" and line.subject == lines[back].subject for line in lines[awaited:back]
    )


def _is_stop_cause(earlier: LedgerLine, line: LedgerLine) -> bool:
    """Return True if a node event stopped a service that was later found stopped or started elsewhere."""
    match line.event:
        case "service.stopped":
            was_off = earlier.event == DAEMON_STARTED and earlier.unsure_ms > 0
            return was_off or earlier.event == "quorum.lost"
        case "service.starting":
            return earlier.event in (DAEMON_STARTED, "fence.done")
        case _:
            return False
