"""Renders the parts of a problem as plain text, for alerts and `standfast doctor`.

Pure.
"""

import shlex

from standfast.alerting.problem_builder import NAMES_SHOWN, format_names
from standfast.messages.instance_names import shorten_names
from standfast.wire.health import Problem


def summarize_problem(problem: Problem) -> str:
    """Return a problem's subject, state and cause as one line."""
    return ": ".join(filter(None, (problem.headline, problem.cause)))


def describe_remedy(problem: Problem) -> str:
    """Return what to do about a problem: the advice, then the command. The result is "" if there is neither."""
    command = "" if problem.remedy is None else shlex.join(problem.remedy.command)
    return ": ".join(filter(None, (problem.advice, command)))


def describe_problem(problem: Problem) -> str:
    """Return a whole problem as one line. That of a service has the same parts and words as in `standfast status`."""
    if problem.place.page != "services" or not problem.state:
        return shorten_names(problem.text)
    names = (*problem.subjects, *problem.affected) if problem.subjects[1:] else problem.affected
    remedy = problem.remedy
    parts = (
        summarize_problem(problem),
        f"this affects {format_names(names)}" if names else "",
        problem.risk,
        problem.advice,
        f"run{remedy.node and f' on {remedy.node}'}: {shlex.join(remedy.command)}"
        if remedy and len(remedy.targets) <= NAMES_SHOWN
        else "",
    )
    return shorten_names("; ".join(filter(None, parts)))
