"""Renders the parts of a problem as plain text, for alerts and `standfast doctor`.

Pure.
"""

import shlex

from standfast.wire.health import Problem


def summarize_problem(problem: Problem) -> str:
    """Return a problem's subject, state and cause as one line."""
    return ": ".join(filter(None, (problem.headline, problem.cause)))


def describe_remedy(problem: Problem) -> str:
    """Return what to do about a problem: the advice, then the command. The result is "" if there is neither."""
    command = "" if problem.remedy is None else shlex.join(problem.remedy.command)
    return ": ".join(filter(None, (problem.advice, command)))
