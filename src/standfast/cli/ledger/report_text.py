"""The report as text for a terminal.

Pure.
"""

from collections.abc import Iterable, Sequence
from textwrap import wrap
from time import localtime, strftime

from standfast.cli.services.clustat_text import printable
from standfast.ledger.absences import Absence
from standfast.ledger.report import Fencing, Outage, Report, Step
from standfast.wire.ledger import Gap

DAY_MS = 24 * 3600 * 1000
UNSURE_MS = 300  # times are told so exactly
UNWATCHED_MS = 10_000  # a service is not looked at more often


class Clock:
    """Times as short as they can be: in a report of one day, only what began before that has its date."""

    def __init__(self, since_ms: int, until_ms: int) -> None:
        self._day_before_ms = until_ms - DAY_MS
        self._is_short = since_ms >= self._day_before_ms

    def __call__(self, at_ms: int) -> str:
        """Return the local time."""
        is_short = self._is_short and at_ms >= self._day_before_ms
        return strftime("%H:%M:%S" if is_short else "%d %b %H:%M:%S", localtime(at_ms // 1000))


def duration(ms: int) -> str:
    """Return how long something took, as people say it."""
    if ms < 10_000:
        return f"{ms / 1000:.1f} s"
    seconds = round(ms / 1000)
    for unit, name, part in ((86400, "d", "h"), (3600, "h", "min"), (60, "min", "s")):
        if seconds >= unit:
            count, rest = divmod(seconds, unit)
            rest //= {"h": 3600, "min": 60, "s": 1}[part]
            return f"{count} {name} {rest} {part}" if rest else f"{count} {name}"
    return f"{seconds} s"


def unsure(one: Outage) -> str:
    """Return by how much an interruption may have been longer or shorter, "" where that is known."""
    bounds = (one.unsure_ms, "more"), (one.less_ms, "less")
    told = " or ".join(f"{duration(ms)} {word}" for ms, word in bounds if ms >= UNSURE_MS)
    return f" (or up to {told})" if told else ""


def title(report: Report, cluster: str) -> str:
    """Return what the report is about."""
    since, until = (
        strftime("%a %d %b %H:%M", localtime(ms // 1000)) for ms in (report.since_ms, report.until_ms)
    )
    return f"{cluster}, {since} to {until}"


def lack(gap: Gap | None) -> str:
    """Return what this node does not know yet, "" where it knows all."""
    if gap is None:
        return ""
    since, until = (strftime("%d %b %H:%M", localtime(ms // 1000)) for ms in (gap.since_ms, gap.until_ms))
    since = since if gap.since_ms else "the beginning"
    return f"this node was away, and has not yet got from the others what happened from {since} to {until}"


def render(report: Report, *, heading: str, now: Sequence[str], remarks: Iterable[str], width: int) -> str:
    """Return the page; `now` are the lines about what is not well at present."""
    at = Clock(report.since_ms, report.until_ms)
    lines = [heading, *(line for remark in remarks for line in wrap(f"({remark})", width))]
    lines += ["", "Now", *(_item(text, width) for text in now or ["all is well"])]
    lines += ["", "Services", *_services(report, at, width)]
    if report.fencings:
        lines += ["", "Fencing", *(line for one in report.fencings for line in _fencing(one, at, width))]
    if report.blackouts:
        lines += ["", "Without quorum"]
        for dark in report.blackouts:
            long = "still" if dark.until_ms is None else duration(dark.until_ms - dark.from_ms)
            lines.append(_item(f"{at(dark.from_ms)}  {dark.node}, {long}: {dark.text}", width))
    if report.absences:
        lines += ["", "Nodes that were away"]
        for one in report.absences:
            long = "still" if one.until_ms is None else duration(one.until_ms - one.from_ms)
            lines.append(_item(f"{at(one.from_ms)}  {one.node}, {long}: {one.why}{_unwatched(one)}", width))
    if report.configs:
        lines += ["", "New cluster.conf"]
        for config in report.configs:
            by = f", by {config.operator}" if config.operator else ""
            changes = f": {config.changes}" if config.changes else ""
            lines.append(_item(f"{at(config.at_ms)}  {config.text}{by}{changes}", width))
        lines.append(_item("go back with: standfast config rollback VERSION", width))
    if report.deeds:
        lines += ["", "What operators asked"]
        for deed in report.deeds:
            said = f"{deed.text}{f' ({deed.command})' if deed.command else ''}"
            refusal = f"; that could not be done: {deed.refusal}" if deed.refusal else ""
            lines.append(_item(f"{at(deed.at_ms)}  {deed.operator}: {said}{refusal}", width))
    missing = [
        name
        for name, found in (
            ("no fencing", report.fencings),
            ("no loss of quorum", report.blackouts),
            ("no node away", report.absences),
            ("no new cluster.conf", report.configs),
            ("nothing asked by operators", report.deeds),
        )
        if not found
    ]
    if missing:
        text = ", ".join(missing)
        lines += ["", f"{text[0].upper()}{text[1:]}."]
    return "".join(f"{printable(line)}\n" for text in lines for line in text.split("\n"))


def _services(report: Report, at: Clock, width: int) -> list[str]:
    lines: list[str] = []
    broken: dict[str, list[Outage]] = {}
    for one in report.outages:
        broken.setdefault(one.service, []).append(one)
    for service, outages in broken.items():
        total = duration(sum(one.ms for one in outages))
        is_down = outages[-1].until_ms is None
        times = "once" if len(outages) == 1 else f"{len(outages)} times"
        lines.append(f"  {service}: interrupted {times}, {total}{', and down now' if is_down else ''}")
        for one in outages:
            lines.append(_item(_outage(one, at), width, indent=4))
            lines.extend(_item(_step(step, at), width, indent=8) for step in one.troubles)
    whole = [name for name in report.services if name not in broken]
    if whole:
        lines.append(_item(f"not interrupted: {', '.join(whole)}", width))
    return lines or ["  none"]


def _outage(one: Outage, at: Clock) -> str:
    where = ""
    if one.until_ms is not None:
        where = f"; since then on {one.target}" if one.target != one.source else f"; again on {one.target}"
    return f"{at(one.from_ms)}  {duration(one.ms)}{unsure(one)}: {one.why}{where}"


def _unwatched(one: Absence) -> str:
    """Say for which services the record of that time is incomplete; a short time is that between two checks."""
    long_ms = None if one.until_ms is None else one.until_ms - one.from_ms
    if not one.unwatched or (long_ms is not None and long_ms < UNWATCHED_MS):
        return ""
    return f"; nobody can tell whether {', '.join(one.unwatched)} ran all that time"


def _fencing(one: Fencing, at: Clock, width: int) -> list[str]:
    took = "not yet done" if one.ended_ms is None else duration(one.ended_ms - one.from_ms)
    text = f"{at(one.from_ms)}  {one.node}, {took}: {one.why}; {one.how or 'it waits to be fenced'}"
    return [_item(text, width), *(_item(_step(step, at), width, indent=6) for step in one.attempts)]


def _step(step: Step, at: Clock) -> str:
    return f"{at(step.at_ms)}  {step.text}"


def _item(text: str, width: int, *, indent: int = 2) -> str:
    """Return a line that begins further right, and its rest still further."""
    blank = " " * indent
    return "\n".join(wrap(text, width, initial_indent=blank, subsequent_indent=f"{blank}    ") or [""])
