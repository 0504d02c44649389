"""Groups problems that have the same cause, so that one failure is one entry however much it affects.

Pure.
"""

import re
from collections.abc import Iterable
from hashlib import sha256

from msgspec import Struct

from standfast.alerting.problem_causes import find_root_cause
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.badges import make_natural_key, shorten_service_name
from standfast.wire.health import Problem

_MEASUREMENT = re.compile(r"\b\d+(?:\.\d+)? (?:s|min|h|times)\b")
_DEVICE_CHECK = re.compile(r'(fence device ".*?" failed its check) on [^(]* \((.*)\); ')
_PLURALS = (("is ", "are "), ("has ", "have "), ("failed and is ", "failed and are "))


class ProblemGroup(Struct, frozen=True, kw_only=True):
    """Problems with one cause. `headline` names the cause, and `effect` what it does to the `subjects`, if known."""

    cluster: ClusterPicture
    id: str
    headline: str
    effect: str
    subjects: tuple[str, ...]
    problems: tuple[Problem, ...]


class _ParsedProblem(Struct, frozen=True):
    problem: Problem
    subject: str
    effect: str = ""  # a predicate; only for a service
    cause: str = ""


def group_problems(clusters: Iterable[ClusterPicture]) -> list[ProblemGroup]:
    """Return the groups of these clusters' problems, the most severe and then the largest first."""
    groups = []
    for cluster in clusters:
        by_cause: dict[str, list[_ParsedProblem]] = {}
        for parsed in map(_parse_problem, cluster.problems):
            by_cause.setdefault(_make_group_key(parsed), []).append(parsed)
        groups += [_build_group(cluster, key, members) for key, members in by_cause.items()]
    return sorted(groups, key=lambda group: (group.problems[0].severity, -len(group.subjects)))


def _parse_problem(problem: Problem) -> _ParsedProblem:
    name, text = problem.place.name, problem.text
    if problem.place.page == "services" and name and text.startswith(f"{name} "):
        effect, _, reason = text.removeprefix(f"{name} ").partition(": ")
        return _ParsedProblem(problem, name, effect, find_root_cause(reason))
    if problem.place.page == "fencing" and (check := _DEVICE_CHECK.match(text)):
        return _ParsedProblem(problem, "", cause=f"{check[1]}: {check[2]}")
    subject, separator, _ = text.partition(": ")
    return _ParsedProblem(problem, name or (subject if separator and problem.about else ""))


def _make_group_key(parsed: _ParsedProblem) -> str:
    """Return what problems of one group share: everything but their subject and their measurements."""
    problem = parsed.problem
    text = (
        f"{parsed.effect}\n{parsed.cause}" if parsed.effect or parsed.cause else find_root_cause(problem.text)
    )
    if parsed.subject:
        text = text.replace(parsed.subject, "")
    return f"{problem.severity}\n{problem.place.page}\n{_MEASUREMENT.sub('', text)}"


def _build_group(cluster: ClusterPicture, key: str, members: list[_ParsedProblem]) -> ProblemGroup:
    members = sorted(members, key=lambda one: make_natural_key(one.subject))
    first, effect = members[0], ""
    if first.effect:
        effect = (
            f"{len(members)} services {_pluralize_predicate(first.effect)}"
            if len(members) > 1
            else f"{shorten_service_name(first.subject)} {first.effect}"
        )
    if len((merged := first.problem).subjects) > 1 and merged.place.page == "services":
        return ProblemGroup(
            cluster=cluster,
            id=sha256(key.encode(errors="replace")).hexdigest()[:12],
            headline=merged.cause or merged.headline,
            effect=merged.headline,
            subjects=tuple(map(shorten_service_name, merged.subjects)),
            problems=(merged,),
        )
    return ProblemGroup(
        cluster=cluster,
        id=sha256(key.encode(errors="replace")).hexdigest()[:12],
        headline=first.cause or effect or first.problem.text,
        effect=effect if first.cause else "",
        subjects=tuple(shorten_service_name(one.subject) for one in members if one.subject),
        problems=tuple(one.problem for one in members),
    )


def _pluralize_predicate(predicate: str) -> str:
    for singular, plural in _PLURALS:
        if predicate.startswith(singular):
            return plural + predicate.removeprefix(singular).replace("if it fails", "if they fail")
    return predicate
