"""Adds the periods in which a service ran, but an endpoint showed that its clients were not served."""

from collections.abc import Iterator, Sequence
from operator import attrgetter

from msgspec.structs import replace

from standfast.ledger.service_state import DOWN, FAILURE_EVENTS, Interruption, begin_interruption
from standfast.wire.ledger import ENDPOINT_CHECKED, ENDPOINT_FAILED, GUEST_PAUSED, PLANNED, LedgerLine

_ENDS = DOWN | {ENDPOINT_CHECKED, "service.starting", "service.forgotten"}


def add_endpoint_outages(
    outages: tuple[Interruption, ...], lines: Sequence[LedgerLine]
) -> tuple[Interruption, ...]:
    """Return the outages with those of endpoints, ordered by start time. Adjoining ones become one."""
    if not (added := list(_iter_endpoint_outages(lines))):
        return outages
    merged: list[Interruption] = []
    for outage in sorted((*outages, *added), key=attrgetter("service", "from_ms")):
        if merged and _continues(merged[-1], outage):
            merged[-1] = _join_outages(merged[-1], outage)
        else:
            merged.append(outage)
    return tuple(sorted(merged, key=attrgetter("from_ms", "service")))


def _iter_endpoint_outages(lines: Sequence[LedgerLine]) -> Iterator[Interruption]:
    ongoing: dict[str, Interruption] = {}
    started_ms: dict[str, int] = {}  # of the services that have not answered since
    for line in lines:
        if line.event == ENDPOINT_FAILED:
            if line.detail == GUEST_PAUSED:  # it has served until now
                started_ms.pop(line.subject, None)
            outage = begin_interruption(line.subject, line, line.node)
            ongoing.setdefault(
                line.subject, replace(outage, from_ms=started_ms.get(line.subject, outage.from_ms))
            )
        elif line.event == "service.started":
            started_ms[line.subject] = line.at_ms
        elif line.event == "config.activated":  # it may add an endpoint to a service that has run for long
            started_ms.clear()
        elif line.event == "maintenance.off":
            ongoing = {name: _end_planned_part(one, line.at_ms) for name, one in ongoing.items()}
        elif line.event == "service.unfrozen" and line.subject in ongoing:
            ongoing[line.subject] = _end_planned_part(ongoing[line.subject], line.at_ms)
        elif line.event in _ENDS:
            started_ms.pop(line.subject, None)
            if begun := ongoing.pop(line.subject, None):
                yield replace(begun, until_ms=line.at_ms, target=line.node, lines=(*begun.lines, line))
    yield from ongoing.values()


def _end_planned_part(outage: Interruption, at_ms: int) -> Interruption:
    if outage.lines[-1].outcome != PLANNED:
        return outage
    return replace(outage, lines=(*outage.lines, replace(outage.first, at_ms=at_ms, silent_ms=0, outcome="")))


def _continues(earlier: Interruption, later: Interruption) -> bool:
    return (
        earlier.service == later.service
        and (earlier.until_ms is None or later.from_ms <= earlier.until_ms)
        and any(line.event == ENDPOINT_FAILED for line in (later.first, *earlier.lines))
    )


def _join_outages(earlier: Interruption, later: Interruption) -> Interruption:
    if earlier.first.event == ENDPOINT_FAILED and later.first.event in FAILURE_EVENTS - {ENDPOINT_FAILED}:
        earlier = _add_monitor_cause(earlier, later)
    last = max(later, earlier, key=lambda one: (one.until_ms is None, one.until_ms or 0))
    lines = sorted({id(one): one for one in (*earlier.lines, *later.lines)}.values(), key=attrgetter("at_ms"))
    return replace(earlier, until_ms=last.until_ms, target=last.target, lines=tuple(lines))


def _add_monitor_cause(outage: Interruption, failure: Interruption) -> Interruption:
    """Add what a monitor found to an outage that an endpoint noticed first, because an endpoint knows no cause."""
    if failure.first.text in outage.first.text:
        return outage
    first = replace(outage.first, text=f"{outage.first.text}; {failure.first.text}")
    return replace(
        outage,
        first=first,
        lines=tuple(first if one is outage.first else one for one in outage.lines),
        unsure_ms=max(outage.unsure_ms, failure.unsure_ms - (failure.from_ms - outage.from_ms)),
    )
