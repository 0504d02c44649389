"""Builds problem records, and merges those that have the same cause.

Pure.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from standfast.wire.health import Place, Problem, ProblemKind, Remedy, Severity, WarningFields, decode_fields

NAMES_SHOWN = 4  # further names are counted


def shorten_service_name(name: str) -> str:
    """Return a service's name as people say it: without "service:", but with "vm:"."""
    return name.removeprefix("service:")


def format_names(names: Sequence[str]) -> str:
    """Return the first few names of services or nodes, and the number of the others."""
    shown = names if len(names) <= NAMES_SHOWN + 1 else names[:NAMES_SHOWN]
    text = ", ".join(map(shorten_service_name, shown))
    return text if len(shown) == len(names) else f"{text} and {len(names) - len(shown)} more"


def build_warning(
    subject: str,
    warning: WarningFields,
    *,
    topic: str,
    page: str = "nodes",
    kind: ProblemKind = ProblemKind.WARNING,
    severity: Severity = Severity.DANGER,
) -> Problem:
    """Return the problem for a warning. `topic` tells a subject's warnings apart."""
    is_service = page == "services" and bool(subject)
    return Problem(
        severity=severity,
        text=f"{subject}: {warning.text}" if subject else warning.text,
        place=Place(page, subject if is_service else ""),
        about=subject or topic,
        key=f"{topic}:{subject}" if subject else topic,
        kind=kind.value,
        subject=shorten_service_name(subject),
        subjects=(subject,) if subject else (),
        state=warning.problem,
        advice=warning.remedy,
    )


def build_remark_problem(service: str, text: str, fields: WarningFields | None) -> Problem:
    """Return the problem for a node's warnings about a service."""
    problem = build_warning(service, decode_fields(text, fields), topic="remark", page="services")
    return replace(problem, text=f"{service}: {text}")


def add_effects(problem: Problem, affected: Iterable[str], risks: Iterable[str] = ()) -> Problem:
    """Return a problem with further services that it affects, and further risks that follow from it."""
    new = tuple(sorted(set(affected).difference(problem.subjects, problem.affected)))
    risks = tuple(risks)
    unnamed = [name for name in new if name not in problem.text]
    clauses = (problem.text, *([f"this affects {format_names(unnamed)}"] if unnamed else ()), *risks)
    return replace(
        problem,
        text="; ".join(clauses),
        affected=(*problem.affected, *new),
        risk="; ".join(filter(None, (problem.risk, *risks))),
    )


def merge_equal_problems(problems: Iterable[Problem]) -> list[Problem]:
    """Return one problem for those that differ only in their subject. It has the key of the oldest."""
    groups: dict[object, list[Problem]] = {}
    for problem in problems:
        # A link is reported by the node at each end, and some remedies take a single target.
        is_separate = (
            problem.kind == ProblemKind.LINK or not problem.subjects or not _has_shared_remedy(problem)
        )
        likeness = (
            problem.kind,
            problem.severity,
            problem.place.page,
            problem.state,
            problem.cause,
            problem.advice,
            problem.remedy and problem.remedy.operation,
        )
        groups.setdefault((likeness, problem.key if is_separate else None), []).append(problem)
    return [group[0] if len(group) == 1 else _merge_group(group) for group in groups.values()]


def make_keys_unique(problems: Iterable[Problem]) -> list[Problem]:
    """Return the problems with a number appended to each key that an earlier one has."""
    seen: Counter[str] = Counter()
    unique = []
    for problem in problems:
        seen[problem.key] += 1
        unique.append(
            problem if seen[problem.key] == 1 else replace(problem, key=f"{problem.key}#{seen[problem.key]}")
        )
    return unique


def _has_shared_remedy(problem: Problem) -> bool:
    remedy = problem.remedy
    if remedy is None or problem.kind == ProblemKind.FENCE_DEVICE_UNTESTED:  # drilled one node at a time
        return True
    return problem.place.page == "services" or not (remedy.targets or remedy.node)


def _merge_group(group: Sequence[Problem]) -> Problem:
    first = min(group, key=lambda problem: problem.since_s)
    subjects = tuple(dict.fromkeys(name for problem in group for name in problem.subjects))
    others = [name for name in subjects if name not in first.subjects]
    if not others:
        return first
    remedy, is_service = first.remedy, first.place.page == "services"
    if remedy is not None and is_service:
        targets = (target for problem in group if problem.remedy for target in problem.remedy.targets)
        remedy = Remedy(remedy.operation, tuple(dict.fromkeys(targets)))
    return replace(
        first,
        text=f"{first.text}; the same applies to {format_names(others)}",
        place=Place(first.place.page),
        subject=f"{len(subjects)} services" if is_service else format_names(subjects),
        subjects=subjects,
        node=first.node if all(problem.node == first.node for problem in group) else "",
        affected=tuple(sorted({name for problem in group for name in problem.affected}.difference(subjects))),
        remedy=remedy,
    )
