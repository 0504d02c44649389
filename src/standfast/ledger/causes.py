"""Traces an event in the event log back to its root cause."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from itertools import takewhile

from standfast.ledger.line_fields import get_reason
from standfast.ledger.service_state import STATES
from standfast.wire.ledger import DAEMON_STARTED, PARTS_STOP, STOPPED_ALONE, Cause, CauseKind, LedgerLine

STEPS_MAX = 50
NEARBY_MS = 2000  # maximum time between a daemon's exit and its peers losing contact with it
NEW_MS = 30_000  # a service that first appears this soon after a new cluster.conf was added by it
SAME_MS = 100  # events of one node that are this close are simultaneous
OPERATOR_EVENTS = frozenset(
    {"operator.asked", "config.activated", "node.drained", "node.manager-stopped", "cluster.halting"}
)
"""The root causes that are an operator's decision."""
_NODE_EVENT_PREFIXES = ("member.", "node.", "daemon.", "quorum.")


def trace_causes(line: LedgerLine, lines: Sequence[LedgerLine]) -> tuple[LedgerLine, ...]:
    """Return the chain of events from the root cause to `line`. `lines` must be in order."""
    found = [line]
    at = _find_event_index(line, lines)
    while len(found) < STEPS_MAX:
        earlier = _find_direct_cause(found[0], lines, at)
        if earlier is None or (earlier > at and lines[earlier] in found):
            break
        at = earlier
        found.insert(0, lines[at])
    if found[0].event == "operator.asked" and len(found) > 1 and found[1].event == "fence.done":
        # A manual acknowledgement is not the root cause: the loss of the node is.
        node = found[1].subject
        loss = _find_last_index(
            lines, at, lambda earlier: earlier.event == "member.lost" and earlier.subject == node
        )
        found[:0] = [] if loss is None else [lines[loss]]
    return tuple(found)


def _find_event_index(line: LedgerLine, lines: Sequence[LedgerLine]) -> int:
    """Return the event's index or, if it is not in the list, the index after all events with its timestamp."""
    end = bisect_right(lines, line.at_ms, key=lambda one: one.at_ms)
    same = takewhile(lambda n: lines[n].at_ms == line.at_ms, range(end - 1, -1, -1))
    return next((n for n in same if lines[n].id == line.id), end)


def _find_direct_cause(line: LedgerLine, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Return the index of the latest cause of the event at index `at`, or None if it is a root cause."""
    if line.event == "member.lost":
        return _find_daemon_exit(line, lines, at)
    if line.event == STOPPED_ALONE:
        return _find_quorum_loss(line, lines)
    if line.event == PARTS_STOP:
        return _find_last_index(lines, at, lambda earlier: earlier.event == "config.activated")
    cause = line.cause
    # An activation is logged after the service changes that it causes, with the same timestamp.
    config_end = bisect_right(lines, line.at_ms, key=lambda one: one.at_ms)
    end = config_end if cause is not None and cause.kind == CauseKind.CONFIG else at
    meant = (
        None
        if cause is None
        else _find_last_index(lines, end, lambda earlier: _matches_cause(cause, earlier, line))
    )
    if cause is not None and cause.kind == CauseKind.SERVICE and line.event == "service.stopping":
        # Services that stop in one decision are logged in any order.
        later = (n for n in range(at + 1, config_end) if lines[n].event == line.event)
        meant = next((n for n in later if lines[n].subject == cause.subject), meant)
    if meant is None and line.event.startswith("fence."):
        return _find_last_index(
            lines, at, lambda one: one.event == "fence.awaited" and one.subject == line.subject
        )
    if not line.event.startswith("service."):
        return meant
    # The cause is the service's previous state change, unless that was a start or a later cause is known.
    own = _find_last_index(
        lines, at, lambda earlier: earlier.subject == line.subject and earlier.event in STATES
    )
    if own is None and meant is None:
        return _find_last_index(
            lines,
            config_end,
            lambda earlier: earlier.event == "config.activated" and _is_added_by_config(line, earlier),
        )
    if own is None or (meant is not None and meant > own):
        return meant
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


def _find_daemon_exit(loss: LedgerLine, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Find the event in which a lost node reported, after returning, why it had failed."""
    since_ms = loss.at_ms - loss.silent_ms - loss.unsure_ms - NEARBY_MS
    first = bisect_left(lines, since_ms, key=lambda one: one.at_ms)
    ends = (n for n in range(at - 1, first - 1, -1) if lines[n].event == "daemon.ended")
    return next((n for n in ends if lines[n].subject == loss.subject), None)


def _find_quorum_loss(stop: LedgerLine, lines: Sequence[LedgerLine]) -> int | None:
    """Find the quorum loss that made a node stop a service. Both are logged together, in either order."""
    first, end = (
        bisect_right(lines, stop.at_ms + ms, key=lambda one: one.at_ms) for ms in (-SAME_MS, SAME_MS)
    )
    near = range(first, end)
    return next((n for n in near if (lines[n].event, lines[n].subject) == ("quorum.lost", stop.node)), None)


def _is_added_by_config(line: LedgerLine, activated: LedgerLine) -> bool:
    """Return True if this cluster.conf introduced a previously unknown service."""
    return line.event == "service.stopped" and line.at_ms - activated.at_ms < NEW_MS


def _find_unobserved_stop_cause(
    line: LedgerLine, lines: Sequence[LedgerLine], started: int, at: int
) -> int | None:
    """Find what stopped a service that was believed to run: quorum loss, power loss, or all daemons being down."""
    node = lines[started].node
    return next(
        (n for n in range(started + 1, at) if lines[n].subject == node and _is_stop_cause(lines[n], line)),
        None,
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


def _find_last_index(lines: Sequence[LedgerLine], at: int, is_it: Callable[[LedgerLine], bool]) -> int | None:
    return next((place for place in range(at - 1, -1, -1) if is_it(lines[place])), None)


def _matches_cause(cause: Cause, earlier: LedgerLine, line: LedgerLine) -> bool:
    match cause.kind:
        case CauseKind.REQUEST:
            return earlier.event == "operator.asked" and earlier.request == cause.subject
        case CauseKind.NODE:
            is_moving = line.event in ("service.stopping", "service.migrating")
            if earlier.subject != cause.subject:
                return is_moving and earlier.event == "cluster.halting"
            if earlier.event == "operator.asked":  # a request to leave has no event of its own
                return is_moving
            has_ended = earlier.event == "fence.done" and not line.event.startswith("fence.")
            return has_ended or earlier.event.startswith(_NODE_EVENT_PREFIXES)
        case CauseKind.CONFIG:
            return earlier.event == "config.activated"
        case CauseKind.SERVICE:
            return earlier.subject == cause.subject
        case _:
            return False  # a kind from a later release
