"""Finds the node or service whose fault is behind an outage, so that outages with one cause can be grouped."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from operator import attrgetter

from standfast.ledger.causes import REACTION_MS, trace_causes
from standfast.ledger.outage_shares import is_planned_stop
from standfast.ledger.service_state import FAILURE_EVENTS, Interruption
from standfast.wire.ledger import ENDPOINT_FAILED, STOPPED_ALONE, WAIT_BEGAN, CauseKind, LedgerLine, WaitKind

_FAULTS = FAILURE_EVENTS | {"service.failed", "member.lost", "fence.done"}
_get_time = attrgetter("at_ms")


def find_outage_origin(outage: Interruption, chain: Sequence[LedgerLine], lines: Sequence[LedgerLine]) -> str:
    """Return the subject of the root cause in `chain` or, if that was planned, of whatever prolonged the outage."""
    if not is_planned_stop(chain):
        chain = _trace_stop_after_endpoint_failure(outage, lines) or chain
        is_requested = is_planned_stop(chain[:1])
        faults = (line for line in chain if is_requested and line.event in _FAULTS)
        return _get_faulty_subject(next(faults, chain[0]))
    for line in outage.lines[1:]:
        if line.event in _FAULTS:
            return line.subject
    first = bisect_left(lines, outage.first.at_ms, key=_get_time)
    end = len(lines) if outage.until_ms is None else bisect_right(lines, outage.until_ms, key=_get_time)
    awaited = {
        line.wait: line.cause.subject
        for line in lines[first:end]
        if line.event == WAIT_BEGAN and line.subject == outage.first.subject and line.cause is not None
    }
    return awaited.get(WaitKind.FENCING) or awaited.get(WaitKind.DEPENDENCY) or outage.service


def _trace_stop_after_endpoint_failure(
    outage: Interruption, lines: Sequence[LedgerLine]
) -> Sequence[LedgerLine]:
    """Return the causes of the unplanned stop that closely follows an endpoint's failure, or nothing.

    The endpoint of a virtual IP can fail before the server behind it is known to have failed.
    """
    stop = next((line for line in outage.lines if line.event == "service.stopping"), None)
    if outage.first.event != ENDPOINT_FAILED or stop is None or stop.at_ms > outage.first.at_ms + REACTION_MS:
        return ()
    chain = trace_causes(stop, lines)
    return chain if chain[0].event in FAILURE_EVENTS else ()


def _get_faulty_subject(root: LedgerLine) -> str:
    """Return the subject of a root cause. A service's event can be the only record of its node's fault."""
    if root.event == STOPPED_ALONE:
        return root.node
    return (
        root.cause.subject if root.cause is not None and root.cause.kind == CauseKind.NODE else root.subject
    )
