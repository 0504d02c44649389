"""Metrics from the last 30 days of the event log: outages, fencings, and start and stop durations.

They are gauges over windows, not counters: docs/dev/decisions/monitoring.md. Pure.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from standfast.alerting.prometheus_format import Sample
from standfast.ledger.absences import exclude_refuted_losses, find_absences
from standfast.ledger.clone_outages import merge_clone_outages
from standfast.ledger.interruptions import find_interruptions
from standfast.ledger.unknown_time import find_unknown_periods
from standfast.wire.control.protocol import Status
from standfast.wire.control.status_rows import list_all_rows
from standfast.wire.ledger import DAY_MS, LedgerLine

WINDOWS_MS = {"1h": DAY_MS // 24, "24h": DAY_MS, "30d": 30 * DAY_MS}

PAST_METRICS = {
    "standfast_ledger_begin_timestamp_seconds": "Unix time from which the event log was read",
    "standfast_service_interruptions": "number of outages that began in the window",
    "standfast_service_interrupted_seconds": "service downtime in the window",
    "standfast_service_unknown_seconds": "time in the window during which the service state is unknown",
    "standfast_service_last_interruption_seconds": "duration of the last completed outage",
    "standfast_service_start_seconds": "duration of the last service start",
    "standfast_service_stop_seconds": "duration of the last service stop",
    "standfast_node_fencings": "number of times the node was fenced in the window",
}

_OPEN_END_MS = 2**62  # the end of an ongoing period
_STOPPED = frozenset({"service.stopped", "service.disabled", "service.recovering"})
_SPARED = frozenset({"member", "left"})  # outcomes in which fencing was cancelled

Span = tuple[int, int | None]
"""Start and end in Unix milliseconds. The end is None for an ongoing period."""


class HistoryStatistics(Struct, frozen=True, kw_only=True):
    """Event log statistics, keyed by service or node name. `begin_ms` is None if the log is empty."""

    begin_ms: int | None
    interruptions: Mapping[str, Sequence[Span]]
    unknown: Mapping[str, Sequence[Span]]
    fencings: Mapping[str, Sequence[int]]
    starts_ms: Mapping[str, int]
    stops_ms: Mapping[str, int]


def compute_history_statistics(lines: Sequence[LedgerLine], since_ms: int = 0) -> HistoryStatistics:
    """Compute the statistics from events that are ordered, and complete from `since_ms` onward."""
    spans: defaultdict[str, list[Span]] = defaultdict(list)
    outages = find_interruptions(lines)
    merged = merge_clone_outages(outages, lines)
    for interruption in merged:
        spans[interruption.service].append((interruption.from_ms, interruption.until_ms))
    unknown: defaultdict[str, list[Span]] = defaultdict(list)
    away = find_absences(exclude_refuted_losses(lines), since_ms, _OPEN_END_MS, outages)
    for period in find_unknown_periods(lines, merged, away, since_ms, _OPEN_END_MS):
        unknown[period.service].append(
            (period.from_ms, None if period.until_ms == _OPEN_END_MS else period.until_ms)
        )
    fencings: defaultdict[str, list[int]] = defaultdict(list)
    for line in filter(is_node_fenced_event, lines):
        fencings[line.subject].append(line.at_ms)
    timed = [line for line in lines if line.took_ms]
    return HistoryStatistics(
        begin_ms=max(since_ms, lines[0].at_ms) if lines else None,
        interruptions=dict(spans),
        unknown=dict(unknown),
        fencings=dict(fencings),
        starts_ms={line.subject: line.took_ms for line in timed if line.event == "service.started"},
        stops_ms={line.subject: line.took_ms for line in timed if line.event in _STOPPED},
    )


def is_node_fenced_event(line: LedgerLine) -> bool:
    """Whether a line says that a node was fenced, by a device or by an operator."""
    return line.event == "fence.done" and is_fenced_outcome(line.outcome)


def is_fenced_outcome(how: str) -> bool:
    """Return True if this outcome means that the node was actually fenced."""
    return how not in _SPARED


def build_history_samples(past: HistoryStatistics, status: Status, now_ms: int) -> Iterator[Sample]:
    """Yield the history metrics of the services and nodes that currently exist."""
    cluster = {"cluster": status.cluster}
    if past.begin_ms is not None:
        yield "standfast_ledger_begin_timestamp_seconds", cluster, past.begin_ms // 1000
    for service in list_all_rows(status):
        yield from _build_service_samples(past, service.name, {**cluster, "service": service.name}, now_ms)
    for node in status.nodes:
        for window, length_ms in WINDOWS_MS.items():
            count = sum(at_ms >= now_ms - length_ms for at_ms in past.fencings.get(node.name, ()))
            yield "standfast_node_fencings", {**cluster, "node": node.name, "window": window}, count


def _build_service_samples(
    past: HistoryStatistics, name: str, labels: Mapping[str, str], now_ms: int
) -> Iterator[Sample]:
    spans = past.interruptions.get(name, ())
    for window, length_ms in WINDOWS_MS.items():
        since_ms, within = now_ms - length_ms, {**labels, "window": window}
        yield "standfast_service_interruptions", within, sum(from_ms >= since_ms for from_ms, _ in spans)
        yield (
            "standfast_service_interrupted_seconds",
            within,
            _sum_time_in_window_ms(spans, since_ms, now_ms) / 1000,
        )
        unknown_ms = _sum_time_in_window_ms(past.unknown.get(name, ()), since_ms, now_ms)
        yield "standfast_service_unknown_seconds", within, unknown_ms / 1000
    if over := [until_ms - from_ms for from_ms, until_ms in spans if until_ms is not None]:
        yield "standfast_service_last_interruption_seconds", labels, over[-1] / 1000
    if name in past.starts_ms:
        yield "standfast_service_start_seconds", labels, past.starts_ms[name] / 1000
    if name in past.stops_ms:
        yield "standfast_service_stop_seconds", labels, past.stops_ms[name] / 1000


def _sum_time_in_window_ms(spans: Iterable[Span], since_ms: int, now_ms: int) -> int:
    return sum(
        max(0, (now_ms if until_ms is None else until_ms) - max(from_ms, since_ms))
        for from_ms, until_ms in spans
    )
