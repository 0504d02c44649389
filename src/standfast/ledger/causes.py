"""Traces an event in the event log back to its root cause, by the causes that the lines record."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import takewhile

from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.ledger.frozen_texts import is_operator_decision, parse_attribute_name
from standfast.ledger.inferred_causes import infer_service_cause
from standfast.ledger.line_fields import get_reason
from standfast.ledger.service_state import STATES, UP
from standfast.wire.ledger import (
    DAEMON_STARTED,
    PARTS_RUN,
    PARTS_STOP,
    REQUESTED_RESTART,
    STOPPED_ALONE,
    WAIT_ENDED,
    Cause,
    CauseKind,
    LedgerLine,
    WaitKind,
    find_last_index,
)
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

STEPS_MAX = 50
NEARBY_MS = 2000  # maximum time between a daemon's exit and its peers losing contact with it
REACTION_MS = 30_000  # maximum time between a change and the move that it causes
SAME_MS = 100  # events of one node that are this close are simultaneous
OPERATOR_EVENTS = frozenset(
    {"operator.asked", "config.activated", "node.drained", "node.manager-stopped", "cluster.halting"}
)
"""The root causes that are an operator's decision."""
NODE_RETURNS = frozenset({"member.online", "node.undrained", "node.manager-started"})
FULL_STOP_ENDS = frozenset({"member.online", "service.starting"})  # after a restart or a cancellation
_FENCING_CAUSES = frozenset(
    {
        "member.lost",
        "member.left",
        "member.away",
        "member.missed",
        "daemon.ended",
        "quorum.lost",
        "operator.asked",
    }
)
_MOVES = ("service.stopping", "service.migrating")
_STOP_TRIGGERS = OPERATOR_EVENTS | {"node.undrained", "service.stopping", "service.recoverable"}
_DELAYS = frozenset({WaitKind.FENCING, WaitKind.PROBE, WaitKind.PROMOTION})
_NODE_EVENT_PREFIXES = ("member.", "node.", "daemon.", "quorum.")


def trace_causes(line: LedgerLine, lines: Sequence[LedgerLine]) -> tuple[LedgerLine, ...]:
    """Return the chain of events from the root cause to `line`. `lines` must be in order."""
    found = [line]
    at = _find_event_index(line, lines)
    while len(found) < STEPS_MAX:
        earlier = _find_direct_cause(found[0], lines, at)
        # What triggers a retry explains its success, but not that the service still fails.
        if line.event not in UP and _is_failed_start(found):
            earlier = _find_failure_before_retries(found[0].subject, lines, at) or earlier
        if earlier is None or (earlier > at and lines[earlier] in found):
            break
        at = earlier
        found.insert(0, lines[at])
    if found[0].event == "operator.asked" and len(found) > 1 and found[1].event == "fence.done":
        # A manual acknowledgement is not the root cause: the loss of the node is.
        node = found[1].subject
        loss = find_last_index(
            lines, at, lambda earlier: earlier.event == "member.lost" and earlier.subject == node
        )
        found[:0] = [] if loss is None else [lines[loss]]
    return tuple(found)


def find_full_stop_request(lines: Sequence[LedgerLine], at_ms: int) -> str:
    """Return the ID of the request to stop the cluster that is in progress at this time, or ""."""
    end = bisect_right(lines, at_ms, key=lambda line: line.at_ms)
    at = find_last_index(
        lines, end, lambda line: line.event == "cluster.to-halt" or line.event in FULL_STOP_ENDS
    )
    if at is None or lines[at].event in FULL_STOP_ENDS:
        return ""
    wanted = "operator.asked", lines[at].subject
    asked = find_last_index(lines, at, lambda line: (line.event, line.subject) == wanted)
    return "" if asked is None else lines[asked].request


def _is_failed_start(chain: Sequence[LedgerLine]) -> bool:
    return [line.event for line in chain[:2]] == ["service.starting", "service.recoverable"]


def _find_failure_before_retries(service: str, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Find the first failure since a service last ran, if its start at index `at` follows a retry delay."""
    first, is_retry = None, False
    for n in (n for n in range(at - 1, -1, -1) if lines[n].subject == service):
        event = lines[n].event
        is_retry |= lines[n].wait == WaitKind.RETRY
        if (
            event in UP
            or event in ("service.disabled", "service.forgotten")
            or (event in STATES and not is_retry)
        ):
            break
        if event == "service.recoverable":
            first = n
    return first


def _find_unfinished_change(service: str, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Find the start of the replacement of resources during which a running service failed."""
    events = STATES | {PARTS_STOP, PARTS_RUN, "service.changed"}
    last = find_last_index(lines, at, lambda line: line.subject == service and line.event in events)
    return last if last is not None and lines[last].event == PARTS_STOP else None


def _find_event_index(line: LedgerLine, lines: Sequence[LedgerLine]) -> int:
    """Return the event's index or, if it is not in the list, the index after all events with its timestamp."""
    end = bisect_right(lines, line.at_ms, key=lambda ledger_line: ledger_line.at_ms)
    same = takewhile(lambda n: lines[n].at_ms == line.at_ms, range(end - 1, -1, -1))
    return next((n for n in same if lines[n].id == line.id), end)


def _find_direct_cause(line: LedgerLine, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Return the index of the latest cause of the event at index `at`, or None if it is a root cause."""
    if line.event == "member.lost":
        return _find_daemon_exit(line, lines, at)
    if line.event == STOPPED_ALONE:
        return _find_quorum_loss(line, lines)
    if line.event == PARTS_STOP and line.detail == REQUESTED_RESTART:
        return find_last_index(
            lines, at, lambda earlier: (earlier.event, earlier.subject) == ("operator.asked", line.subject)
        )
    if line.event == PARTS_STOP:
        return _find_applied_activation(line, lines, at)
    if line.event.startswith("service."):
        return _find_service_cause(line, lines, at)
    recorded = _resolve_cause(line, lines, at)
    if not line.event.startswith("fence.") or (recorded is not None and _explains_fencing(lines[recorded])):
        return recorded
    # The node has rejoined, or was absent when the cluster started. An absence that had ended by then is no cause.
    events = ("member.lost", "fence.awaited", *(["member.online"] if line.event == "fence.awaited" else ()))
    last = find_last_index(
        lines, at, lambda ledger_line: ledger_line.event in events and ledger_line.subject == line.subject
    )
    return None if last is None or lines[last].event == "member.online" else last


def _find_applied_activation(stop: LedgerLine, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Find the activation of cluster.conf for which a node stops some resources of a service.

    That node may have applied it slightly sooner than the node that keeps this log, so the nearest one in time counts.
    """
    earlier = find_last_index(lines, at, lambda line: line.event == "config.activated")
    reach_ms = NEARBY_MS if earlier is None else min(NEARBY_MS, stop.at_ms - lines[earlier].at_ms)
    end = bisect_left(lines, stop.at_ms + reach_ms, key=lambda line: line.at_ms)
    return next((index for index in range(at, end) if lines[index].event == "config.activated"), earlier)


def _explains_fencing(line: LedgerLine) -> bool:
    return line.event in _FENCING_CAUSES or (line.event == DAEMON_STARTED and line.unsure_ms > 0)


def _find_service_cause(line: LedgerLine, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Find the cause of a service event. All steps of a request name the request, and the chain includes each of them."""
    kind = None if line.cause is None else line.cause.kind
    if kind == CauseKind.FAILURE:
        return _find_unfinished_change(line.subject, lines, at)
    own = find_last_index(
        lines, at, lambda earlier: earlier.subject == line.subject and earlier.event in STATES
    )
    recorded = _resolve_cause(line, lines, at)
    if recorded is None and line.event == "service.starting":
        # A service that stopped unobserved starts because of that stop, whatever it has waited for since.
        was_running = own is not None and lines[own].event == "service.started"
        stop = infer_service_cause(line, lines, at, own) if was_running else None
        recorded = _find_start_trigger(line, lines, at, own) if stop is None else stop
    if kind == CauseKind.SERVICE and _get_eviction_reason(line).code is ReasonCode.NEEDS_COLOCATION:
        # The other service may have been in its place for long, and only the rule is new.
        change = find_last_index(lines, at, lambda ledger_line: ledger_line.event == "config.activated")
        is_newer = change is not None and change > max(recorded or 0, own or 0)
        if change is not None and is_newer and line.at_ms - lines[change].at_ms <= REACTION_MS:
            return change
    if recorded is not None and (own is None or recorded > own):
        return recorded
    if recorded is not None and _has_waited_for_start(line, lines[recorded], lines[own or 0]):
        return recorded
    if kind is not None and own is not None and lines[own].event != "service.started":
        return own
    return infer_service_cause(line, lines, at, own)


def _has_waited_for_start(line: LedgerLine, cause: LedgerLine, own: LedgerLine) -> bool:
    """Return True for a stop or migration whose cause arrived while the service was still starting."""
    if own.event != "service.started" or line.event not in _MOVES or line.cause is None:
        return False
    if line.cause.kind in (CauseKind.REQUEST, CauseKind.CONFIG):
        return True
    # The other kinds match any event of a node or service, including the one that let this service start.
    return cause.event in _STOP_TRIGGERS and line.at_ms - cause.at_ms <= REACTION_MS


def _find_start_trigger(
    start: LedgerLine, lines: Sequence[LedgerLine], at: int, own: int | None
) -> int | None:
    """Find the end of the last wait that made a start possible, as opposed to one that only delayed it."""
    for n in range(at - 1, -1 if own is None else own, -1):
        line = lines[n]
        if line.subject == start.subject and line.wait and line.wait not in _DELAYS:
            return n if line.event == WAIT_ENDED and _resolve_cause(line, lines, n) is not None else None
    return None


def _resolve_cause(line: LedgerLine, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Return the index of the event that the line's `cause` refers to, or None if the log lacks it."""
    cause = line.cause
    if cause is None or cause.kind == CauseKind.PREVIOUS:
        return None
    if cause.kind in (CauseKind.REQUIREMENT, CauseKind.PREFERENCE):
        check = _find_failed_health_check(cause.subject, line, lines, at)
        return _find_placement_change(cause, line, lines, at) if check is None else check
    end = bisect_right(lines, line.at_ms, key=lambda ledger_line: ledger_line.at_ms)
    if cause.kind == CauseKind.SERVICE and line.event == "service.stopping":
        # Services that stop in one decision are logged in any order.
        for n in range(at + 1, end):
            if (lines[n].event, lines[n].subject) == (line.event, cause.subject):
                return n
    # An activation is logged after the service changes that it causes, with the same timestamp.
    before = end if cause.kind == CauseKind.CONFIG else at
    return find_last_index(lines, before, lambda earlier: _matches_cause(cause, earlier, line))


def _find_failed_health_check(
    node: str, line: LedgerLine, lines: Sequence[LedgerLine], at: int
) -> int | None:
    """Find the health check result that evicts a service, unless an operator has changed the attribute or its rule since."""
    eviction = _get_eviction_reason(line)
    if eviction.code not in (ReasonCode.NEEDS_ATTRIBUTE, ReasonCode.TEXT):
        return None
    name = parse_attribute_name(str(eviction.arguments["text"]))
    for n in range(at - 1, -1, -1):
        ledger_line = lines[n]
        if ledger_line.subject == line.subject and ledger_line.event in STATES:
            break
        if ledger_line.event == "config.activated" and (name in ledger_line.words or not ledger_line.words):
            break
        if (ledger_line.event, ledger_line.subject) == ("attribute.changed", node) and parse_attribute_name(
            ledger_line.text
        ) == name:
            return None if is_operator_decision(ledger_line.text) else n
    return None


def _find_placement_change(
    cause: Cause, line: LedgerLine, lines: Sequence[LedgerLine], at: int
) -> int | None:
    """Find the change to which the scheduler reacted: a configuration, a ban, an attribute or a node's return."""
    subjects = (cause.subject, line.subject, get_configured_name(ServiceName(line.subject)))
    attribute = None
    eviction = _get_eviction_reason(line)
    for n in range(at - 1, -1, -1):
        ledger_line = lines[n]
        if ledger_line.subject == line.subject and ledger_line.event in STATES:
            break
        is_recent = line.at_ms - ledger_line.at_ms <= REACTION_MS
        # The return of any node makes the scheduler look for better ones.
        is_return = ledger_line.event in NODE_RETURNS and (is_recent or ledger_line.subject == cause.subject)
        if is_return and cause.kind == CauseKind.PREFERENCE:
            return n
        if not is_recent:
            continue
        # Bans and attributes are not requests of the replicated log, so only the node that was asked records them.
        is_setting = (
            ledger_line.event == "operator.asked" and ledger_line.told_by and ledger_line.subject in subjects
        )
        if is_setting or ledger_line.event == "config.activated":
            return n
        if _is_displacing(ledger_line, eviction, cause.subject) or _is_failed_follower(ledger_line, line):
            return n
        if (
            attribute is None
            and ledger_line.event == "attribute.changed"
            and cause.subject in ("", ledger_line.subject)
        ):
            attribute = n
    return attribute


def _get_eviction_reason(line: LedgerLine) -> Reason:
    """Return the requirement because of which a service has to leave its node, or NO_REASON."""
    reason = get_reason(line)
    inner = reason.arguments.get("reason")
    return inner if reason.code is ReasonCode.MUST_LEAVE and isinstance(inner, Reason) else NO_REASON


def _is_displacing(line: LedgerLine, eviction: Reason, node: str) -> bool:
    """Return True if the line is about the service for which another one has to leave `node`."""
    is_sent = line.event == "operator.asked" and line.target == node
    if eviction.code is ReasonCode.NEEDS_SEPARATION and (is_sent or line.event in STATES):
        return get_configured_name(ServiceName(line.subject)) in str(eviction.arguments["service"]).split()
    return is_sent and eviction.code is ReasonCode.NEEDS_CAPACITY


def _is_failed_follower(line: LedgerLine, move: LedgerLine) -> bool:
    """Return True if the line is the failure of the follower for whose sake a leader moves."""
    if (
        line.event != "service.recoverable"
        or (reason := get_reason(move)).code is not ReasonCode.PREFERRED_NODE
    ):
        return False
    return line.node == (move.source or move.node) and line.subject in str(reason.arguments["text"]).split()


def _find_daemon_exit(loss: LedgerLine, lines: Sequence[LedgerLine], at: int) -> int | None:
    """Find the event in which a lost node reported, after returning, why it had failed."""
    since_ms = loss.at_ms - loss.silent_ms - loss.unsure_ms - NEARBY_MS
    first = bisect_left(lines, since_ms, key=lambda line: line.at_ms)
    ends = (n for n in range(at - 1, first - 1, -1) if lines[n].event == "daemon.ended")
    return next((n for n in ends if lines[n].subject == loss.subject), None)


def _find_quorum_loss(stop: LedgerLine, lines: Sequence[LedgerLine]) -> int | None:
    """Find the quorum loss that made a node stop a service. The first stop can be logged just before it."""
    end = bisect_right(lines, stop.at_ms + SAME_MS, key=lambda line: line.at_ms)
    for n in range(end - 1, -1, -1):
        line = lines[n]
        if (line.event, line.subject) == ("quorum.lost", stop.node):
            return n
        has_ended = line.event in ("quorum.regained", DAEMON_STARTED) and line.subject == stop.node
        if has_ended and line.at_ms < stop.at_ms - SAME_MS:
            break
    return None


def _matches_cause(cause: Cause, earlier: LedgerLine, line: LedgerLine) -> bool:
    match cause.kind:
        case CauseKind.REQUEST:
            return earlier.event == "operator.asked" and earlier.request == cause.subject
        case CauseKind.NODE:
            is_moving = line.event in _MOVES
            if earlier.subject != cause.subject:
                return is_moving and earlier.event == "cluster.halting"
            if earlier.event == "operator.asked":  # a request to leave has no event of its own
                return is_moving
            has_ended = earlier.event == "fence.done" and not line.event.startswith("fence.")
            return has_ended or earlier.event.startswith(_NODE_EVENT_PREFIXES)
        case CauseKind.CONFIG:
            return earlier.event == "config.activated"
        case CauseKind.SERVICE:
            return earlier.subject == cause.subject and not earlier.wait
        case CauseKind.EVENT:
            return earlier.id == cause.subject
        case _:
            return False  # a kind from a later release
