"""The chart of the "History" page, from `standfast report --json`.

Pure.
"""

import re
from collections import Counter
from collections.abc import Sequence

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.conf.instances import is_primary
from standfast.console.pages.badges import (
    label_service,
    label_services_in,
    make_natural_key,
)
from standfast.console.pages.service_table import WORDS_MAX
from standfast.ids import ServiceName
from standfast.ledger.absences import Absence
from standfast.ledger.clone_outages import get_outage_subject
from standfast.ledger.isolation import cut_rows
from standfast.ledger.report import Report
from standfast.ledger.timeline_rows import TimelineRow
from standfast.text import format_duration
from standfast.wire.control.protocol import Status

SPANS = (("6h", "6 hours"), ("24h", "24 hours"), ("7d", "7 days"), ("30d", "30 days"))
TICKS_MAX = 6
LANES_MAX = 30  # for services; of more, those with the most downtime are drawn
LETTER_PERCENT = 1.0  # the width of a letter in a lane; a label that does not fit is left to the tooltip
NARROW_LETTER_PERCENT = 2.8  # the same on a small screen
VISIBLE_MS = 50  # less would be shown as "0.0 s"
QUIET_MS = 1000  # a shorter total downtime is not highlighted
_STEPS_MS = [
    10_000,
    30_000,
    *(minutes * 60_000 for minutes in (1, 5, 15, 30, 60, 120, 240, 480, 1440, 2880, 10080)),
]


class TimelineReport(Report, frozen=True, kw_only=True):
    """The displayed fields of `standfast report --json`."""

    remarks: tuple[str, ...] = ()
    timeline: tuple[TimelineRow, ...] = ()
    times: dict[str, int] = field(default_factory=dict)


class LaneSegment(Struct, frozen=True, kw_only=True):
    """A stretch of a lane; `x` and `width` are in percent."""

    x: float
    width: float
    state: str  # up, down, planned, degraded or unknown
    label: str
    text: str

    @property
    def is_tight(self) -> bool:
        """Whether the label fits only on a wide screen."""
        return self.width <= (len(self.label) + 1) * NARROW_LETTER_PERCENT


class Lane(Struct, frozen=True, kw_only=True):
    """The timeline row of a service or node. `word` describes its downtime."""

    name: str
    word: str
    is_whole: bool
    bars: tuple[LaneSegment, ...]


class AxisTick(Struct, frozen=True):
    """A time on the axis, and where it is, in percent."""

    at_ms: int
    x: float


class Chart(Struct, frozen=True):
    """The timeline chart. `omitted` is the number of services that have no lane for lack of space."""

    lanes: tuple[Lane, ...]
    ticks: tuple[AxisTick, ...]
    omitted: int


def prepare_report(report: TimelineReport, status: Status | None) -> TimelineReport:
    """Return a node's report for display, without the cause of a lasting loss of quorum, which the page shows above."""
    if status is None or status.quorate:
        return report
    return replace(
        report,
        timeline=tuple(cut_rows(report.timeline, report)),
        blackouts=tuple(
            replace(loss, text="") if loss.until_ms is None else loss for loss in report.blackouts
        ),
    )


def build_chart(report: TimelineReport, search: str = "") -> Chart:
    """Return the chart of the services and nodes whose names match `search`, services first."""
    first_ms = min((bar.from_ms for row in report.timeline for bar in row.stretches), default=report.since_ms)
    since_ms = report.since_ms  # a ledger that begins late leaves no empty space
    if first_ms - since_ms > (report.until_ms - since_ms) / 10:
        since_ms = first_ms - (report.until_ms - first_ms) // 20
    length = max(1, report.until_ms - since_ms)
    rows = [row for row in report.timeline if contains_words(shorten_service_name(row.name), search)]
    services = sorted((row for row in rows if ":" in row.name), key=lambda row: make_natural_key(row.name))
    if len(services) > LANES_MAX:
        services.sort(
            key=lambda row: (-_sum_unplanned_ms(row), all(segment.is_up for segment in row.stretches))
        )
    degraded = Counter[str]()
    for period in report.degraded:
        degraded[period.service] += period.ms - period.planned_ms
    for partial in report.partial:
        degraded[get_outage_subject(partial.service)] += (
            partial.until_ms or report.until_ms
        ) - partial.from_ms
    lanes = []
    for row in (*services[:LANES_MAX], *(row for row in rows if ":" not in row.name)):
        bars = _build_segments(row, report, since_ms, length)
        word, is_whole = _summarize_lane(report, row, degraded[row.name]), _sum_unplanned_ms(row) < QUIET_MS
        lanes.append(Lane(name=label_service(row.name), word=word, is_whole=is_whole, bars=bars))
    step = next((s for s in _STEPS_MS if length / s <= TICKS_MAX), length)
    first = -(-since_ms // step) * step
    ticks = (
        AxisTick(at, round(100 * (at - since_ms) / length, 3)) for at in range(first, report.until_ms, step)
    )
    return Chart(tuple(lanes), tuple(ticks), max(0, len(services) - LANES_MAX))


def _build_segments(
    row: TimelineRow, report: TimelineReport, since_ms: int, length: int
) -> tuple[LaneSegment, ...]:
    """Return the segments of a lane in drawing order, in which a worse state covers a better one."""

    def build(from_ms: int, until_ms: int, state: str, text: str) -> LaneSegment:
        from_ms = max(from_ms, since_ms)
        width = 100 * (until_ms - from_ms) / length
        has_label = state == "up" and ":" in row.name and width > (len(text) + 1) * LETTER_PERCENT
        return LaneSegment(
            x=round(100 * (from_ms - since_ms) / length, 3),
            width=round(max(0.25, width), 3),
            state=state,
            label=text if has_label else "",
            text=label_services_in(text),
        )

    segments = [
        build(segment.from_ms, segment.until_ms, "up", segment.label)
        for segment in row.stretches
        if segment.is_up
    ]
    segments += (
        build(period.from_ms, period.until_ms, "unknown", period.why)
        for period in report.unknown
        if get_outage_subject(period.service) == row.name
    )
    segments += (
        build(absence.from_ms - absence.unsure_ms, absence.from_ms, "unknown", absence.why)
        for absence in report.absences
        if absence.node == row.name and is_uncertain(absence)
    )
    segments += (
        build(outage.from_ms, outage.from_ms + outage.ms, "degraded", outage.why)
        for outage in report.degraded
        if outage.service == row.name and not outage.is_planned
    )
    segments += (
        build(period.from_ms, period.until_ms or report.until_ms, "degraded", period.why)
        for period in report.partial
        if get_outage_subject(period.service) == row.name
    )
    segments += (
        build(
            segment.from_ms,
            segment.until_ms,
            "planned" if segment.is_planned else "down",
            segment.text or segment.label or "down",
        )
        for segment in row.stretches
        if not segment.is_up
    )
    return tuple(segments)


def _summarize_lane(report: TimelineReport, row: TimelineRow, degraded_ms: int) -> str:
    """Return for how long a service or node was down, degraded or in an unknown state."""
    down_ms = sum(segment.until_ms - segment.from_ms for segment in row.stretches if not segment.is_up)
    unplanned_ms = _sum_unplanned_ms(row)
    word = f"planned {format_duration(down_ms)}" if down_ms else "no downtime"
    if unplanned_ms:
        planned_ms = down_ms - unplanned_ms
        word = f"down {format_duration(unplanned_ms)}"
        word += f", planned {format_duration(planned_ms)}" if planned_ms >= VISIBLE_MS else ""
    if degraded_ms:
        word = f"{f'{word}, ' if down_ms else ''}degraded {format_duration(degraded_ms)}"
    unknown_ms = _sum_unknown_ms(report, row.name)
    unknown_ms += sum(
        absence.unsure_ms for absence in report.absences if absence.node == row.name and is_uncertain(absence)
    )
    if unknown_ms >= QUIET_MS:
        word = f"{f'{word}, ' if down_ms or degraded_ms else ''}unknown {format_duration(unknown_ms)}"
    return word


def select_serving_rows(rows: Sequence[TimelineRow]) -> Sequence[TimelineRow]:
    """Return the rows of one service that show its availability. With a primary, running copies are not enough."""
    return [row for row in rows if is_primary(ServiceName(row.name))] or rows


def describe_availability(report: TimelineReport, row: TimelineRow) -> str:
    """Return the share of its recorded time for which a service ran, or "" if none is recorded."""
    total_ms = sum(segment.until_ms - segment.from_ms for segment in row.stretches)
    up_ms = sum(segment.until_ms - segment.from_ms for segment in row.stretches if segment.is_up)
    if not total_ms:
        return ""
    percent = 100_000 * up_ms // total_ms / 1000  # never rounded up to 100
    bound = "at most " if _sum_unknown_ms(report, row.name) else ""
    return f"{label_service(row.name)} was available for {bound}{percent:g}% of {format_duration(total_ms)}."


def is_uncertain(absence: Absence) -> bool:
    """Whether most of an absence may lie before its known start, as after a power loss of all nodes."""
    return absence.until_ms is not None and absence.unsure_ms >= max(
        QUIET_MS, absence.until_ms - absence.from_ms
    )


def _sum_unknown_ms(report: TimelineReport, name: str) -> int:
    """Return how long the state of a row was unknown. The copies of a clone are unknown together, and count once."""
    totals = Counter[str]()
    for period in report.unknown:
        if get_outage_subject(period.service) == name:
            totals[period.service] += period.ms
    return max(totals.values(), default=0)


def _sum_unplanned_ms(row: TimelineRow) -> int:
    outages = (segment for segment in row.stretches if not segment.is_up and not segment.is_planned)
    return sum(max(0, outage.until_ms - outage.from_ms - outage.planned_ms) for outage in outages)


def contains_words(text: str, search: str) -> bool:
    """Whether each word of `search` begins a word of `text`, in any case: "db" does not find "standby"."""
    words = search.casefold().split()[:WORDS_MAX]
    return all(re.search(f"(?:(?<![a-z])|(?![a-z])){re.escape(word)}", text.casefold()) for word in words)
