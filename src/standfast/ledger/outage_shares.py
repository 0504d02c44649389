"""Divides the time of an outage among its causes, and decides which of them were planned.

An outage begins with its root cause. A recorded wait takes over for as long as it lasts. A failure turns the rest of
a planned outage into unplanned time, and an operator's disable does the opposite. As in the status, a freeze or a lock
does not make an outage planned.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from itertools import pairwise
from operator import attrgetter
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_copy
from standfast.ids import ServiceName
from standfast.ledger.causes import FULL_STOP_ENDS, NODE_RETURNS, OPERATOR_EVENTS
from standfast.ledger.line_fields import get_expelling_service, get_reason, select_period
from standfast.ledger.sentences import describe_failure, describe_root_cause, get_requester
from standfast.ledger.service_state import FAILURE_EVENTS, STATES, Interruption
from standfast.ledger.unknown_time import UNSURE_MS
from standfast.wire.ledger import (
    DAEMON_STARTED,
    ENDPOINT_FAILED,
    PLANNED,
    RENAMED,
    STANDBY_EVENTS,
    WAIT_BEGAN,
    WAIT_FOR_ENABLE,
    CauseKind,
    LedgerLine,
    WaitKind,
    find_last_index,
)
from standfast.wire.reasons import ReasonCode

_FAULTS = FAILURE_EVENTS | {"service.failed", "member.lost", "fence.done"}
_PLANNED_ROOTS = OPERATOR_EVENTS | NODE_RETURNS
_PLANNED_REASONS = frozenset(
    {
        ReasonCode.BANNED,
        ReasonCode.BETTER_NODE,
        ReasonCode.COPY_CHANGE_DUE,
        ReasonCode.HOME_UNDRAINED,
        ReasonCode.OWNER_DRAINED,
        ReasonCode.OWNER_LEAVING,
        ReasonCode.PREFERRED_NODE,
        ReasonCode.QUORUM_ENDING,
        ReasonCode.SURPLUS_COPY,
        ReasonCode.TARGET_RESTRICTED,
    }
)
_UNPLANNED_WAITS = frozenset({WaitKind.FENCING, WaitKind.RETRY})
_PRESENCE_EVENTS = frozenset({"member.online", "member.lost", "member.left", "member.away"})

_get_time = attrgetter("at_ms")


class OutageShare(Struct, frozen=True):
    """The time of an outage that is due to one cause."""

    why: str
    is_planned: bool
    ms: int = 0


class _Turn(NamedTuple):
    """From `at_ms` on, the outage is due to `share`."""

    at_ms: int
    share: OutageShare


def is_planned_stop(chain: Sequence[LedgerLine]) -> bool:
    """Return True if a chain of causes begins with a decision of an operator or of the scheduler, and has no fault."""
    root = chain[0]
    if any(_is_fault(line) for line in chain):
        return False
    if root.event != "service.stopping":
        return root.event in _PLANNED_ROOTS or root.outcome == PLANNED
    reason = get_reason(root)
    inner = reason.arguments.get("reason")
    return (reason if inner is None or isinstance(inner, str) else inner).code in _PLANNED_REASONS


def sum_shares(shares: Iterable[OutageShare]) -> tuple[OutageShare, ...]:
    """Return one share for each cause, in the order of their first appearance."""
    totals: dict[tuple[str, bool], int] = defaultdict(int)
    for share in shares:
        totals[share.why, share.is_planned] += share.ms
    return tuple(OutageShare(why, is_planned, ms) for (why, is_planned), ms in totals.items())


class OutageDivider:
    """Divides outages according to one ordered event log."""

    def __init__(self, lines: Sequence[LedgerLine]) -> None:
        self._lines = lines
        self._waits: dict[str, list[LedgerLine]] = defaultdict(list)
        self._faults: dict[str, list[LedgerLine]] = defaultdict(list)  # by node or configured service
        self._standby_events: dict[str, list[LedgerLine]] = defaultdict(list)
        self._presence_events: dict[str, list[LedgerLine]] = defaultdict(list)
        self._power_losses = [line for line in lines if line.event == DAEMON_STARTED and line.unsure_ms]
        self._renames = {(line.at_ms, line.subject): line for line in lines if line.event == RENAMED}
        is_stopping = False
        for line in lines:
            is_stopping = line.event == "cluster.halting" or (
                is_stopping and line.event not in FULL_STOP_ENDS
            )
            if is_stopping and line.wait == WaitKind.RETRY:
                continue  # nothing has failed: no node accepts services during a full stop
            if line.event in STANDBY_EVENTS:
                self._standby_events[line.subject].append(line)
            if line.event in _PRESENCE_EVENTS:
                self._presence_events[line.subject].append(line)
            if line.wait:
                self._waits[line.subject].append(line)
            if _is_fault(line) or line.wait in _UNPLANNED_WAITS:
                self._faults[get_configured_name(ServiceName(line.subject))].append(line)

    def divide_outage(
        self, outage: Interruption, chain: Sequence[LedgerLine], until_ms: int
    ) -> tuple[OutageShare, ...]:
        """Return the shares of an outage up to `until_ms`, that of the root cause first. They add up to its length."""
        root = OutageShare(self._describe_root(outage, chain), is_planned_stop(chain))
        turns = [_Turn(outage.from_ms, root)]
        for at_ms, share in self._iter_turns(outage, root, chain[0], until_ms):
            if share != turns[-1].share:
                turns.append(_Turn(max(turns[-1].at_ms, min(at_ms, until_ms)), share))
        turns.append(_Turn(until_ms, root))
        first, *others = sum_shares(replace(a.share, ms=b.at_ms - a.at_ms) for a, b in pairwise(turns))
        # A brief wait is ordinary latency, but even a brief failure means that the outage did not go as planned.
        kept = [
            share
            for share in others
            if share.ms >= UNSURE_MS or (share.ms and root.is_planned > share.is_planned)
        ]
        return (replace(first, ms=turns[-1].at_ms - outage.from_ms - sum(share.ms for share in kept)), *kept)

    def _describe_root(self, outage: Interruption, chain: Sequence[LedgerLine]) -> str:
        """Describe the root cause. A configuration that renames the service is described as that rename."""
        for line in chain if chain[0].event == "operator.asked" else ():
            if line.event == "config.activated" and (new := self._renames.get((line.at_ms, outage.service))):
                old_name, new_name = (
                    get_configured_name(ServiceName(named)) for named in (new.source, new.subject)
                )
                return f"{get_requester(chain[0])} asked to rename {old_name} to {new_name} ({line.text})"
        return describe_root_cause(chain)

    def _find_node_obstacle(self, node: str, at_ms: int) -> OutageShare | None:
        """Return the wait for a node that is in standby or absent at this time."""
        if _find_last_event(self._standby_events[node], at_ms) == "node.drained":
            return OutageShare(f"waiting for the standby of {node} to end", is_planned=True)
        presence = _find_last_event(self._presence_events[node], at_ms) or "member.online"
        if presence == "member.online":
            return None
        return OutageShare(f"waiting for {node} to rejoin", is_planned=presence == "member.left")

    def _iter_turns(
        self, outage: Interruption, base: OutageShare, root: LedgerLine, until_ms: int
    ) -> Iterator[_Turn]:
        names = sorted({line.subject for line in outage.lines})  # a renamed service has two
        waits = (select_period(self._waits.get(name, ()), outage.first.at_ms, until_ms) for name in names)
        lost = root.subject if root.event == "member.lost" else ""
        stopped_ms, before = outage.from_ms, outage.first
        power_losses = select_period(self._power_losses, outage.first.at_ms, until_ms)
        for line in merge(outage.lines[1:], *waits, power_losses, key=_get_time):
            if line.event == DAEMON_STARTED:
                # If all nodes lost power during the stop, nobody has recorded that for the service.
                if base.is_planned and (before.event, before.node) == ("service.stopping", line.subject):
                    base = OutageShare(f"after the loss of {line.subject}", is_planned=False)
                    yield _Turn(line.at_ms - line.silent_ms - line.unsure_ms, base)
                if line not in outage.lines:
                    continue
            if line.event == WAIT_BEGAN:
                yield self._begin_wait(line, base, lost, stopped_ms, until_ms)
                continue
            at_ms = line.at_ms
            if base.is_planned and _is_fault(line):
                base, at_ms = (
                    OutageShare(self._describe_setback(line, until_ms), is_planned=False),
                    at_ms - line.silent_ms,
                )
            elif not base.is_planned and (request := self._find_disable_request(line)):
                base = OutageShare(describe_root_cause((request, line)), is_planned=True)
            if line.event in STATES:
                stopped_ms, before = min(line.at_ms, before.at_ms + line.took_ms), line
            yield _Turn(at_ms, base)

    def _describe_setback(self, line: LedgerLine, until_ms: int) -> str:
        """Describe the time after a fault. A failed stop waits for an operator, unless it gets its node fenced."""
        if line.event != "service.failed":
            return _describe_fault(line)
        losses = select_period(self._faults.get(line.node, ()), line.at_ms, until_ms)
        is_fenced = line.subject in map(get_expelling_service, losses)
        return f"waiting for {'fencing' if is_fenced else 'an operator'} after {describe_failure(line)}"

    def _find_disable_request(self, line: LedgerLine) -> LedgerLine | None:
        """Return the request that disabled the service in this line, if any."""
        if line.event != "service.disabled" or line.cause is None or line.cause.kind != CauseKind.REQUEST:
            return None
        asked, end = (
            ("operator.asked", line.cause.subject),
            bisect_right(self._lines, line.at_ms, key=_get_time),
        )
        at = find_last_index(
            self._lines, end, lambda ledger_line: (ledger_line.event, ledger_line.request) == asked
        )
        return None if at is None else self._lines[at]

    def _begin_wait(
        self, line: LedgerLine, base: OutageShare, lost: str, stopped_ms: int, until_ms: int
    ) -> _Turn:
        """Return the turn to a wait. `lost` is the node whose loss is the root cause, and so includes its fencing."""
        awaited = "" if line.cause is None else line.cause.subject
        faults = self._faults.get(awaited, ())
        at_ms, is_planned = line.at_ms, base.is_planned
        if line.wait == WaitKind.FENCING:
            if awaited == lost:
                return _Turn(at_ms, base)
            # The log stalls from a node's failure until its loss is detected, and so the wait is recorded late.
            for loss in select_period(faults, at_ms - UNSURE_MS, at_ms):
                at_ms = min(at_ms, max(stopped_ms, loss.at_ms - loss.silent_ms))
        waits = self._waits[line.subject]
        following = bisect_right(waits, line.at_ms, key=_get_time)
        end_ms = min(waits[following].at_ms, until_ms) if following < len(waits) else until_ms
        if line.wait == WaitKind.MAINTENANCE and is_copy(line.subject):
            # Maintenance delays nothing if the copy's node is still unavailable at its end.
            if obstacle := self._find_node_obstacle(line.subject.rpartition("@")[2], end_ms):
                return _Turn(at_ms, obstacle)
        elif line.wait == WaitKind.NODE and (obstacle := self._find_node_obstacle(awaited, at_ms)):
            return _Turn(at_ms, obstacle)
        if line.wait == WaitKind.MAINTENANCE or line.text == WAIT_FOR_ENABLE:
            is_planned = True
        elif line.wait in _UNPLANNED_WAITS:
            is_planned = False
        elif is_planned:
            is_planned = not select_period(faults, line.at_ms, end_ms)
        return _Turn(at_ms, OutageShare(f"waiting {line.text}", is_planned))


def _find_last_event(lines: Sequence[LedgerLine], at_ms: int) -> str:
    end = bisect_right(lines, at_ms, key=_get_time)
    return lines[end - 1].event if end else ""


def _is_fault(line: LedgerLine) -> bool:
    if line.outcome == PLANNED:
        return False
    if line.event == "service.stopping":
        return get_reason(line).code is ReasonCode.STOPPED_IN_MAINTENANCE
    # A service line with a node as its cause and no decision behind it reports that the node was fenced or rebooted.
    is_gone = line.event == "service.stopped" and line.cause is not None and line.cause.kind == CauseKind.NODE
    return line.event in _FAULTS or (is_gone and get_reason(line).code is not ReasonCode.OWNER_LEFT)


def _describe_fault(line: LedgerLine) -> str:
    if line.event == ENDPOINT_FAILED:
        return f"after it failed on {line.node}: {line.text}"
    if line.event in FAILURE_EVENTS:
        return f"after {describe_failure(line)}"
    return f"after the loss of {line.node or line.subject}"
