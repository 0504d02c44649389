"""The data for the "History" page, from `standfast report --json`.

Pure.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

from msgspec import Struct

from standfast.alerting.problem_builder import format_names, shorten_service_name
from standfast.conf.instances import get_configured_name
from standfast.console.config.review import shorten_change
from standfast.console.pages.badges import Badge, get_storage_badge, label_service, make_natural_key
from standfast.console.pages.service_table import WORDS_MAX
from standfast.ids import ServiceName
from standfast.ledger.absences import Absence
from standfast.ledger.incidents import merge_repeated_outages
from standfast.ledger.report import (
    UNRECORDED_FENCING,
    Fencing,
    NewConfig,
    OperatorAction,
    Outage,
    QuorumLoss,
    Step,
    list_downtimes,
)
from standfast.ledger.storage_periods import StoragePeriod
from standfast.ledger.timeline_rows import TimelineRow
from standfast.ledger.unknown_time import UnknownPeriod
from standfast.text import format_duration

HUES = 8  # of nodes, by their names; the style sheet has as many
SPANS = (("6h", "6 hours"), ("24h", "24 hours"), ("7d", "7 days"), ("30d", "30 days"))
TICKS_MAX = 6
LANES_MAX = 30  # for services; of more, those with the most downtime are drawn
EVENTS_PER_PAGE = 100
REQUEST_MS = 5000  # an outage that begins this soon after a request is its result
QUIET_MS = 1000  # a shorter total downtime is not highlighted
_STEPS_MS = [
    10_000,
    30_000,
    *(minutes * 60_000 for minutes in (1, 5, 15, 30, 60, 120, 240, 480, 1440, 2880, 10080)),
]


class TimelineReport(Struct, frozen=True, kw_only=True):
    """The displayed fields of `standfast report --json`. Earlier releases omit some of them."""

    since_ms: int
    until_ms: int
    outages: tuple[Outage, ...] = ()
    degraded: tuple[Outage, ...] = ()
    fencings: tuple[Fencing, ...] = ()
    blackouts: tuple[QuorumLoss, ...] = ()
    absences: tuple[Absence, ...] = ()
    configs: tuple[NewConfig, ...] = ()
    deeds: tuple[OperatorAction, ...] = ()
    unknown: tuple[UnknownPeriod, ...] = ()
    storage: tuple[StoragePeriod, ...] = ()
    lost_locks: tuple[Step, ...] = ()
    remarks: tuple[str, ...] = ()
    timeline: tuple[TimelineRow, ...] = ()
    times: dict[str, int] = {}


class LaneSegment(Struct, frozen=True, kw_only=True):
    """A stretch of a lane; `x` and `width` are in percent."""

    x: float
    width: float
    hue: int
    is_up: bool
    is_planned: bool
    label: str
    text: str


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


class Event(Struct, frozen=True, kw_only=True):
    """An entry in the event list."""

    at_ms: int
    subject: str
    text: str
    badge: Badge
    why: str = ""
    command: str = ""
    keywords: str = ""  # searched, but not shown
    steps: tuple[Step, ...] = ()


def build_chart(report: TimelineReport, search: str = "") -> Chart:
    """Return the chart of the services and nodes whose names match `search`, services first."""
    first_ms = min((bar.from_ms for row in report.timeline for bar in row.stretches), default=report.since_ms)
    since_ms = report.since_ms  # a ledger that begins late leaves no empty space
    if first_ms - since_ms > (report.until_ms - since_ms) / 10:
        since_ms = first_ms - (report.until_ms - first_ms) // 20
    length = max(1, report.until_ms - since_ms)
    names = sorted(
        {bar.label for row in report.timeline if ":" in row.name for bar in row.stretches if bar.is_up}
        | {row.name for row in report.timeline if ":" not in row.name}
    )
    hues = {name: number % HUES for number, name in enumerate(names)}
    rows = [row for row in report.timeline if _contains_words(shorten_service_name(row.name), search)]
    services = sorted((row for row in rows if ":" in row.name), key=lambda row: make_natural_key(row.name))
    if len(services) > LANES_MAX:
        services.sort(key=lambda row: (-_sum_unplanned_ms(row), all(one.is_up for one in row.stretches)))
    degraded = Counter[str]()
    for period in report.degraded:
        degraded[period.service] += period.ms - period.planned_ms
    lanes = []
    for row in (*services[:LANES_MAX], *(row for row in rows if ":" not in row.name)):
        bars = tuple(
            LaneSegment(
                x=round(100 * (one.from_ms - since_ms) / length, 3),
                width=round(max(0.25, 100 * (one.until_ms - one.from_ms) / length), 3),
                hue=hues.get(one.label if ":" in row.name else row.name, 0),
                is_up=one.is_up,
                is_planned=one.is_planned,
                label=one.label,
                text=one.text or one.label or "down",
            )
            for one in row.stretches
        )
        down_ms = sum(one.until_ms - one.from_ms for one in row.stretches if not one.is_up)
        unplanned_ms = _sum_unplanned_ms(row)
        word = (
            f"{'down' if unplanned_ms else 'planned'} {format_duration(down_ms)}"
            if down_ms
            else "no downtime"
        )
        if min(unplanned_ms, down_ms - unplanned_ms) >= QUIET_MS:
            word = f"down {format_duration(unplanned_ms)}, planned {format_duration(down_ms - unplanned_ms)}"
        if degraded_ms := degraded.get(row.name):
            word = f"{f'{word}, ' if down_ms else ''}degraded {format_duration(degraded_ms)}"
        unknown_ms = sum(one.ms for one in report.unknown if one.service == row.name)
        unknown_ms += sum(
            one.unsure_ms for one in report.absences if one.node == row.name and _is_uncertain(one)
        )
        if unknown_ms >= QUIET_MS:
            word = f"{f'{word}, ' if down_ms or degraded_ms else ''}unknown {format_duration(unknown_ms)}"
        lanes.append(
            Lane(name=label_service(row.name), word=word, is_whole=unplanned_ms < QUIET_MS, bars=bars)
        )
    step = next((s for s in _STEPS_MS if length / s <= TICKS_MAX), length)
    first = -(-since_ms // step) * step
    ticks = (
        AxisTick(at, round(100 * (at - since_ms) / length, 3)) for at in range(first, report.until_ms, step)
    )
    return Chart(tuple(lanes), tuple(ticks), max(0, len(services) - LANES_MAX))


def _is_uncertain(absence: Absence) -> bool:
    """Whether most of an absence may lie before its known start, as after a power loss of all nodes."""
    return absence.until_ms is not None and absence.unsure_ms >= max(
        QUIET_MS, absence.until_ms - absence.from_ms
    )


def _sum_unplanned_ms(row: TimelineRow) -> int:
    outages = (one for one in row.stretches if not one.is_up and not one.is_planned)
    return sum(max(0, one.until_ms - one.from_ms - one.planned_ms) for one in outages)


def _contains_words(text: str, search: str) -> bool:
    return all(word in text.casefold() for word in search.casefold().split()[:WORDS_MAX])


def list_events(report: TimelineReport, search: str = "") -> tuple[Event, ...]:
    """Return the report's events that contain all words of `search`, newest first."""
    events = (
        event
        for event in _iter_events(report)
        if _contains_words(
            f"{event.subject} {event.text} {event.badge.word} {event.why} {event.command} {event.keywords}",
            search,
        )
    )
    return tuple(sorted(events, key=lambda event: -event.at_ms))


def _iter_events(report: TimelineReport) -> Iterator[Event]:
    yield from _iter_unknown_events(report)
    yield from map(
        _build_outage_event, merge_repeated_outages(list_downtimes(report.outages, report.degraded))
    )
    for fencing in report.fencings:
        ended_ms = fencing.ended_ms
        if ended_ms is None:
            text = "is waiting to be fenced"
        elif fencing.is_cancelled:
            text = "was to be fenced" if fencing.how == UNRECORDED_FENCING else "was not fenced"
        else:
            text = f"was fenced within {format_duration(ended_ms - fencing.from_ms)}"
        yield Event(
            at_ms=fencing.from_ms,
            subject=fencing.node,
            text=text,
            badge=Badge("bad" if ended_ms is None else "warn", "Fencing"),
            why="; ".join(filter(None, (fencing.why, fencing.how.removeprefix(f"{fencing.node} was ")))),
            steps=_omit_single_step(fencing.attempts),
        )
    for blackout in report.blackouts:
        until_ms = blackout.until_ms
        lasted = "(ongoing)" if until_ms is None else f"for {format_duration(until_ms - blackout.from_ms)}"
        yield Event(
            at_ms=blackout.from_ms,
            subject=blackout.node,
            text=f"had no quorum {lasted}",
            badge=Badge("bad", "No quorum"),
            why=blackout.text,
        )
    for problem in report.storage:
        until_ms = problem.until_ms
        lasted = "(ongoing)" if until_ms is None else f"for {format_duration(until_ms - problem.from_ms)}"
        yield Event(
            at_ms=problem.from_ms,
            subject=problem.item,
            text=f"{problem.condition} on {problem.node} {lasted}",
            badge=Badge(get_storage_badge(problem.condition).tone, "Storage"),
            why=problem.why,
        )
    for loss in report.lost_locks:
        yield Event(
            at_ms=loss.at_ms, subject="A lock", text="was lost", badge=Badge("warn", "Lock"), why=loss.text
        )
    for absence in report.absences:
        until_ms = absence.until_ms
        lasted = "(ongoing)" if until_ms is None else f"for {format_duration(until_ms - absence.from_ms)}"
        if absence.until_ms is not None and _is_uncertain(absence):
            lasted = f"for up to {format_duration(absence.until_ms - absence.from_ms + absence.unsure_ms)}"
        yield Event(
            at_ms=absence.from_ms,
            subject=absence.node,
            text=f"was offline {lasted}",
            badge=Badge("off", "Offline"),
            why=absence.why,
        )
    for config in report.configs:
        yield Event(
            at_ms=config.at_ms,
            subject="cluster.conf",
            text=config.text,
            badge=Badge("hint", "Configuration"),
            why="; ".join(filter(None, (*map(shorten_change, config.changes.split("; ")), config.operator))),
        )
    for action in (one for one in report.deeds if not one.is_config_change):
        # The event of the outage that a failed request has caused already gives the reason.
        is_folded = bool(action.refusal) and any(
            one.service == action.subject and 0 <= one.from_ms - action.at_ms <= REQUEST_MS
            for one in report.outages
        )
        yield Event(
            at_ms=action.at_ms,
            subject=action.operator or "unknown user",
            text=f"asked to {action.description}",
            badge=Badge("off" if action.refusal else "hint", "Operator"),
            why="the request failed" if is_folded else action.refusal,
            steps=(Step(action.at_ms, action.refusal),) if is_folded else (),
            command=action.command,
        )


def _iter_unknown_events(report: TimelineReport) -> Iterator[Event]:
    """Yield one event for the services whose state was unknown in the same period for the same reason."""
    groups: dict[tuple[int, str, str], list[UnknownPeriod]] = {}
    for period in report.unknown:
        if not period.precedes_outage:
            groups.setdefault((period.from_ms, format_duration(period.ms), period.why), []).append(period)
    for (from_ms, duration, why), periods in groups.items():
        names = sorted(
            {shorten_service_name(get_configured_name(ServiceName(one.service))) for one in periods}
        )
        yield Event(
            at_ms=from_ms,
            subject=format_names(names),
            text=f"{'was' if len(names) == 1 else 'were'} in an unknown state for {duration}",
            badge=Badge("unknown", "Not monitored"),
            why=why,
            keywords=" ".join(names),
        )


def _build_outage_event(outage: Outage) -> Event:
    lasted = "(ongoing)" if outage.until_ms is None else f"for {format_duration(outage.ms)}"
    if outage.until_ms is not None and outage.unsure_ms >= max(QUIET_MS, outage.ms):
        lasted = f"for up to {format_duration(outage.ms + outage.unsure_ms)}"
    if outage.count > 1:
        lasted += f" ({outage.count} failures)"
    text, badge = f"was down {lasted}", Badge("bad", "Outage")
    if outage.wanted:
        text, badge = f"ran {outage.running} of {outage.wanted} copies {lasted}", Badge("warn", "Degraded")
    elif outage.is_planned:
        text = _describe_planned_outage(outage, lasted)
    shares = (f"{format_duration(share.ms)} {share.why}" for share in outage.later_shares)
    return Event(
        at_ms=outage.from_ms,
        subject=label_service(outage.service),
        text=text,
        badge=Badge("busy", "Planned") if outage.is_planned else badge,
        why="; ".join([outage.why, *(step.text for step in outage.troubles[-1:]), *shares]),
        steps=_omit_single_step(outage.steps),
    )


def _describe_planned_outage(outage: Outage, lasted: str) -> str:
    if outage.source and outage.target and outage.source != outage.target:
        return f"moved from {outage.source} to {outage.target}, and was down {lasted}"
    return f"was stopped {lasted}"


def _omit_single_step(steps: Sequence[Step]) -> tuple[Step, ...]:
    """Return the steps only if there are several, since a single step adds nothing to its event."""
    return tuple(steps) if len(steps) > 1 else ()
