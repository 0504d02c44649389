"""Limits a report to what its node can know while it has no quorum or no daemon.

Such a node receives no events from the others, so its event log ends with states that may have changed since.
"""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from standfast.ledger.clone_outages import get_outage_subject
from standfast.ledger.outage_shares import OutageShare
from standfast.ledger.report import Outage, Report
from standfast.ledger.timeline_rows import TimelineRow
from standfast.ledger.unknown_time import UNSURE_MS, UnknownPeriod
from standfast.wire.control.protocol import Status

NO_QUORUM = "no quorum"
NO_DAEMON = "the daemon of this node does not answer"
ISOLATION_REASONS = frozenset({NO_QUORUM, NO_DAEMON})


def mark_unknown_without_quorum[R: Report](report: R, rows: Iterable[TimelineRow], status: Status) -> R:
    """Mark all services, and the nodes that are unreachable, as unknown since the node of `status` lost quorum."""
    node = next((node.name for node in status.nodes if node.local), "")
    since_ms = None if status.quorate else _find_isolation_start(report, node)
    if since_ms is None:
        return report
    online = {node.name for node in status.nodes if node.online}
    return mark_unknown(report, (row.name for row in rows if row.name not in online), since_ms, NO_QUORUM)


def mark_unknown[R: Report](report: R, names: Iterable[str], since_ms: int, why: str) -> R:
    """Mark the report's services, and the services and nodes in `names`, as unknown from `since_ms` on.

    An outage that this node has seen begin later is kept, but its end is unknown.
    """
    if since_ms >= report.until_ms:
        return report
    starts = dict.fromkeys((*report.services, *names), max(since_ms, report.since_ms))
    for outage in report.outages:
        if (name := get_outage_subject(outage.service)) in starts:
            starts[name] = max(starts[name], outage.until_ms or outage.from_ms)
    earlier = (
        replace(
            period,
            until_ms=min(period.until_ms, starts.get(get_outage_subject(period.service), period.until_ms)),
        )
        for period in report.unknown
    )
    added = (UnknownPeriod(name, from_ms, report.until_ms, why) for name, from_ms in starts.items())
    return replace(
        report,
        unknown_since_ms=since_ms,
        unknown=tuple(period for period in (*earlier, *added) if period.ms > 0),
        outages=tuple(_cut_outage(outage, since_ms) for outage in report.outages),
        degraded=tuple(
            _cut_outage(outage, since_ms)
            for outage in report.degraded
            if outage.from_ms + UNSURE_MS <= since_ms
        ),
    )


def cut_rows(rows: Iterable[TimelineRow], report: Report) -> Iterator[TimelineRow]:
    """Yield the rows of a timeline without the states that `mark_unknown` has found to be unknown."""
    ends = {period.service: period.from_ms for period in report.unknown if period.why in ISOLATION_REASONS}
    for row in rows:
        end_ms = ends.get(row.name, report.until_ms)
        known = (
            replace(segment, until_ms=min(segment.until_ms, end_ms))
            for segment in row.stretches
            if segment.from_ms < end_ms
        )
        yield TimelineRow(row.name, tuple(known))


def get_known_end_ms(report: Report, node: str) -> int | None:
    """Return the time from which the report does not know the state of a node, or None if it knows it throughout."""
    is_unknown = any(period.service == node and period.why in ISOLATION_REASONS for period in report.unknown)
    return report.unknown_since_ms if is_unknown else None


def _find_isolation_start(report: Report, node: str) -> int | None:
    """Return since when a node has had no quorum or no daemon without interruption; None if that is not recorded."""
    periods = [
        *((loss.from_ms, loss.until_ms) for loss in report.blackouts if loss.node == node),
        *(
            (absence.from_ms - absence.unsure_ms, absence.until_ms)
            for absence in report.absences
            if absence.node == node
        ),
    ]
    start_ms = None
    for from_ms, until_ms in sorted(periods, key=lambda period: period[0], reverse=True):
        if until_ms is None or (start_ms is not None and until_ms >= start_ms):
            start_ms = from_ms
    return start_ms


def _cut_outage(outage: Outage, end_ms: int) -> Outage:
    """Count an outage that has no recorded end only up to `end_ms`."""
    if outage.until_ms is not None or outage.restored_ms is not None:
        return outage
    ms = left_ms = min(outage.ms, max(0, end_ms - outage.from_ms))
    shares: list[OutageShare] = []
    for share in outage.shares:
        if left_ms or not shares:
            shares.append(replace(share, ms=min(share.ms, left_ms)))
            left_ms -= shares[-1].ms
    planned_ms = sum(share.ms for share in shares if share.is_planned)
    return replace(outage, is_end_unknown=True, ms=ms, shares=tuple(shares), planned_ms=planned_ms)
