"""Limits the "History" page to what a node without quorum can know.

Such a node receives no events from the others, so its report continues their last known states. Pure.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.console.pages.timeline import TimelineReport
from standfast.ledger.report import Outage
from standfast.ledger.timeline_rows import TimelineRow
from standfast.ledger.unknown_time import UnknownPeriod
from standfast.wire.control import Status

NO_QUORUM = "no quorum"  # the reason of the unknown periods that this module adds


def mark_unknown_without_quorum(report: TimelineReport, status: Status | None) -> TimelineReport:
    """While quorum is lost, replace what the report assumes about other nodes and their services by unknown periods.

    The cause of the loss is removed, because the page shows it as a problem.
    """
    losses = [one for one in report.blackouts if one.until_ms is None]
    if status is None or status.quorate or not losses:
        return report
    loss = max(losses, key=lambda one: one.from_ms)
    online = {node.name for node in status.nodes if node.online}
    rows, unknown = [], {}
    for row in report.timeline:
        last = row.stretches[-1] if row.stretches else None
        if last is None or not last.is_up or last.label == loss.node or row.name in online:
            rows.append(row)
            continue
        from_ms = max(loss.from_ms, last.from_ms)
        known = (replace(last, until_ms=from_ms),) if last.from_ms < from_ms else ()
        rows.append(TimelineRow(row.name, (*row.stretches[:-1], *known)))
        unknown[row.name] = UnknownPeriod(row.name, from_ms, report.until_ms, NO_QUORUM)
    earlier = (
        replace(one, until_ms=min(one.until_ms, unknown[one.service].from_ms))
        if one.service in unknown
        else one
        for one in report.unknown
    )
    return replace(
        report,
        timeline=tuple(rows),
        unknown=(*(one for one in earlier if one.ms > 0), *unknown.values()),
        degraded=tuple(_clip_degradations(report, loss.from_ms)),
        blackouts=tuple(replace(one, text="") if one is loss else one for one in report.blackouts),
    )


def _clip_degradations(report: TimelineReport, end_ms: int) -> Iterator[Outage]:
    """Yield the parts of the degraded periods that precede `end_ms`."""
    for period in report.degraded:
        if period.until_ms is not None and period.until_ms <= end_ms:
            yield period
        elif period.from_ms < end_ms:
            ms = left_ms = end_ms - period.from_ms
            shares = []
            for share in period.shares:
                if left_ms:
                    shares.append(replace(share, ms=min(share.ms, left_ms)))
                    left_ms -= shares[-1].ms
            planned_ms = sum(share.ms for share in shares if share.is_planned)
            yield replace(period, until_ms=end_ms, ms=ms, shares=tuple(shares), planned_ms=planned_ms)
