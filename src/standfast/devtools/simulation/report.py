"""Formats the final report of a simulation: its extent, event counts and violations."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from enum import Enum
from textwrap import indent, wrap

from msgspec import Struct
from msgspec.structs import fields

from standfast.devtools.simulation.scenario import Scenario
from standfast.text import format_duration

WIDTH = 100
LABEL = 16


class FailedSeed(Struct, frozen=True, kw_only=True):
    """A seed that violated a rule. `shortest` is None if its schedule was not minimized."""

    seed: int
    sentences: tuple[str, ...]
    shortest: Scenario | None = None
    kind: str = "any"
    length: int = 0  # faults in the schedule that the seed drew


class Summary(Struct, frozen=True, kw_only=True):
    """The results of all seeds."""

    first: int
    asked: int
    run: int
    virtual_ms: int
    real_s: float
    jobs: int
    commit: str
    counts: dict[str, int]
    breaches: tuple[FailedSeed, ...] = ()


def render(summary: Summary) -> str:
    """Return the report as text."""
    speed = (
        f"{_compute_realtime_factor(summary):,} times real time, "
        f"{summary.jobs} process{'es' if summary.jobs > 1 else ''}"
    )
    lines = [
        f"{'seeds':<{LABEL}}{summary.first} to {summary.first + summary.asked - 1}, {summary.run:,} run",
        f"{'simulated time':<{LABEL}}{format_duration(summary.virtual_ms)} in {summary.real_s:.1f} s: {speed}",
    ]
    for group, kinds in group_counters(summary.counts).items():
        total = f"{sum(kinds.values()):,}"
        shown = ", ".join(
            f"{kind} {count:,}"
            for kind, count in sorted(kinds.items(), key=lambda pair: (-pair[1], pair[0]))
            if kind
        )
        body = wrap(f"{total:<10}{shown}" if shown else total, WIDTH - LABEL)
        lines.extend(f"{group if k == 0 else '':<{LABEL}}{line}" for k, line in enumerate(body))
    count = len(summary.breaches)
    lines.append(f"{'violations':<{LABEL}}{f'in {count} seed{_plural_suffix(count)}' if count else 'none'}")
    lines.extend(render_failed_seed(breach, summary.commit) for breach in summary.breaches)
    return "\n".join(lines)


def render_failed_seed(breach: FailedSeed, commit: str) -> str:
    """Return a seed's violations and how to reproduce them."""
    lines = ["", f"seed {breach.seed}{f' of commit {commit}' if commit else ''}"]
    lines.extend(f"  {sentence}" for sentence in breach.sentences)
    if breach.shortest is not None:
        length = len(breach.shortest.schedule) + len(breach.shortest.operations)
        lines.append(f"  shortest schedule found: {length} of {breach.length} faults")
        lines.append(indent(format_scenario_as_python(breach.shortest), "    "))
    lines.append(f"  everything that happened: ./run sim --kind {breach.kind} --seed {breach.seed} --log")
    return "\n".join(lines)


def as_json(summary: Summary) -> dict[str, object]:
    """Return the report as JSON."""
    return {
        "first_seed": summary.first,
        "seeds_asked": summary.asked,
        "seeds_run": summary.run,
        "simulated_ms": summary.virtual_ms,
        "real_s": round(summary.real_s, 3),
        "speed": _compute_realtime_factor(summary),
        "processes": summary.jobs,
        "commit": summary.commit,
        "events": group_counters(summary.counts),
        "violations": [
            {
                "seed": breach.seed,
                "sentences": list(breach.sentences),
                "shortest": None if breach.shortest is None else format_scenario_as_python(breach.shortest),
            }
            for breach in summary.breaches
        ],
    }


def group_counters(counts: dict[str, int]) -> dict[str, dict[str, int]]:
    """Return the counts by group and kind; a counter's name is "group: kind" or a group alone."""
    grouped: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for name, count in sorted(counts.items()):
        group, _, kind = name.partition(": ")
        grouped[group][kind] += count
    return {group: dict(kinds) for group, kinds in sorted(grouped.items())}


def format_progress(done: int, asked: int, breaches: Sequence[object], virtual_ms: int, real_s: float) -> str:
    """Return the progress line."""
    speed = virtual_ms / 1000 / real_s if real_s else 0
    left_s = (asked - done) * real_s / done if done else 0
    found = f"{len(breaches)} with violations" if breaches else "no violation"
    return f"{done:,} of {asked:,} seeds, {found}, {speed:,.0f} times real time, about {left_s:.0f} s left"


def _compute_realtime_factor(summary: Summary) -> int:
    return round(summary.virtual_ms / 1000 / summary.real_s) if summary.real_s else 0


def _plural_suffix(count: int) -> str:
    return "" if count == 1 else "s"


def format_scenario_as_python(scenario: Scenario) -> str:
    """Return an expression that recreates the scenario, with one line per fault."""
    lines = ["Scenario("]
    for field in fields(Scenario):
        value = getattr(scenario, field.name)
        if value == field.default:
            continue
        if field.name in ("schedule", "operations") and value:
            lines.append(f"    {field.name}=(")
            lines.extend(f"        {_format_as_python(scheduled)}," for scheduled in value)
            lines.append("    ),")
        else:
            lines.append(f"    {field.name}={_format_as_python(value)},")
    return "\n".join([*lines, ")"])


def _format_as_python(value: object) -> str:
    if isinstance(value, Enum):
        return f"{type(value).__name__}.{value.name}"
    if isinstance(value, Struct):
        inside = ", ".join(
            f"{f.name}={_format_as_python(getattr(value, f.name))}" for f in fields(type(value))
        )
        return f"{type(value).__name__}({inside})"
    if isinstance(value, tuple):
        return f"({', '.join(_format_as_python(item) for item in value)}{',' if len(value) == 1 else ''})"
    return repr(value)
