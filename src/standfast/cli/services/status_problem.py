"""One problem in standfast status, with its cause, effects and remedy.

Pure, except that it reads the time zone.
"""

import shlex
from collections.abc import Sequence

from standfast.alerting.problem_builder import format_names, shorten_service_name
from standfast.cli.services.status_verdict import BOLD, RED, YELLOW, SummaryStyle, wrap_text
from standfast.cli.times import format_local_time
from standfast.messages.instance_names import shorten_names
from standfast.operations.services.selection import select_services
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Status
from standfast.wire.health import (
    Problem,
    ProblemKind,
    Remedy,
    ServiceCondition,
    Severity,
)

TARGETS_MAX = 8  # of a command that is shown in full

_SEVERITIES = {
    Severity.DOWN: ("DOWN", RED),
    Severity.DANGER: ("AT RISK", YELLOW),
    Severity.HINT: ("NOTICE", ""),
}
_LABEL_WIDTH = len("PLANNED  ")


def render_problem(problem: Problem, status: Status, style: SummaryStyle) -> list[str]:
    """Return the lines of a problem: its headline, then its cause, effects and remedy."""
    label, colour = ("PLANNED", "") if problem.planned else _SEVERITIES[problem.severity]
    width, indent = style.columns - _LABEL_WIDTH, " " * _LABEL_WIDTH
    age = f" (since {format_short_time(problem.since_s, status.time_s)})" if problem.since_s else ""
    first, *rest = (
        style.paint(line, BOLD) for line in wrap_text(shorten_names(problem.headline) + age, width) or [""]
    )
    lines = [f"{style.paint(label, colour)}{indent[len(label) :]}{first}", *(indent + line for line in rest)]
    is_service = problem.place.page == "services"
    is_merged = len(problem.subjects) > 1 and is_service
    fields = {
        "Services": _format_list(problem.subjects, style) if is_merged else "",
        "Last error" if problem.kind == ProblemKind.SERVICE_UNSTABLE else "Cause": problem.cause,
        "Now": _describe_recovery(problem, status),
        "Affects": _format_list(problem.affected, style),
        "Risk": problem.risk,
        "Logs": format_logs_command(problem),
        "Remedy": problem.advice,
    }
    if known := problem.acknowledgement:
        fields = {
            "Acknowledged": f"{known.reason} (until {format_local_time(known.until_s * 1000)})",
            **fields,
        }
    for title, text in fields.items():
        lines += (
            indent + line
            for line in wrap_text(text and f"{title}: {shorten_names(text)}", width, indent="  ")
        )
    if remedy := problem.remedy:
        # A command stays on one line, so that it can be copied.
        where = f" on {remedy.node}" if remedy.node else ""
        lines.append(replace_unprintable(f"{indent}Run{where}: {_format_command(remedy, style)}"))
    return lines


def format_logs_command(problem: Problem) -> str:
    """Return the command that shows the output of a service whose monitor has failed, or ""."""
    if not (problem.subjects and problem.cause and problem.action == "status"):
        return ""
    node = ("--node", problem.node) if problem.node else ()
    return shlex.join(("standfast", "service", "logs", problem.subjects[0].removeprefix("service:"), *node))


def _describe_recovery(problem: Problem, status: Status) -> str:
    """Return since when a service that has failed repeatedly is running again, or ""."""
    rows = select_services(status, problem.subjects) if problem.kind == ProblemKind.SERVICE_UNSTABLE else []
    if len(rows) != 1 or rows[0].condition != ServiceCondition.RUNNING:
        return ""
    since = f" since {format_short_time(rows[0].transition_s, status.time_s)}" if rows[0].transition_s else ""
    return f"running on {rows[0].owner}{since}"


def _format_command(remedy: Remedy, style: SummaryStyle) -> str:
    if len(remedy.targets) > TARGETS_MAX and not style.shows_all:
        return f"standfast {remedy.operation} SERVICE..."
    return shlex.join(remedy.command)


def format_short_time(at_s: int, now_s: int) -> str:
    """Return a local time, without its date if that is today."""
    try:
        today = format_local_time(now_s * 1000).partition(" ")[0]
        return format_local_time(at_s * 1000).removeprefix(f"{today} ")
    except OverflowError, ValueError, OSError:  # beyond the calendar
        return str(at_s)


def _format_list(names: Sequence[str], style: SummaryStyle) -> str:
    return ", ".join(map(shorten_service_name, names)) if style.shows_all else format_names(names)
