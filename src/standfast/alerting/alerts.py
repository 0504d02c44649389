"""Which problems somebody is told of, and when: those that last, once as they begin and once as they end.

Pure.
"""

from collections.abc import Iterable, Mapping
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem import Problem, Severity

LASTING_MS = 10_000  # what is over sooner is not told, nor is what comes back so soon

Key = str
"""What a problem is known by while its words change, as "for 12 s" does: its cluster, its place and how bad it is."""


class Watched(Protocol):
    """A cluster, as far as it matters here."""

    @property
    def id(self) -> str:
        """What it is known by."""

    @property
    def name(self) -> str:
        """What people call it."""

    @property
    def problems(self) -> tuple[Problem, ...]:
        """What is not well now."""


class Alert(Struct, frozen=True, kw_only=True):
    """A problem that is there, or was just now. `seen_ms` is when it was there last, both are Unix times."""

    cluster: str
    cluster_id: str = ""
    key: Key = ""
    severity: Severity
    text: str
    since_ms: int
    seen_ms: int
    is_told: bool = False


class News(Struct, frozen=True):
    """Something to tell."""

    alert: Alert
    is_over: bool


def watch(
    known: Mapping[Key, Alert], clusters: Iterable[Watched], now_ms: int
) -> tuple[dict[Key, Alert], tuple[News, ...]]:
    """Return what is known now, and what is to be told."""
    found: dict[Key, Alert] = {}
    for cluster in clusters:
        for problem in cluster.problems:
            if problem.severity is Severity.HINT:
                continue
            key = key_of(cluster.id, problem)
            before = known.get(key)
            found.setdefault(
                key,
                Alert(
                    cluster=cluster.name,
                    cluster_id=cluster.id,
                    key=key,
                    severity=problem.severity,
                    text=problem.text,
                    since_ms=before.since_ms if before else now_ms,
                    seen_ms=now_ms,
                    is_told=before is not None and before.is_told,
                ),
            )
    news: list[News] = []
    for key, alert in [*found.items()]:
        if not alert.is_told and now_ms - alert.since_ms >= LASTING_MS:
            found[key] = replace(alert, is_told=True)
            news.append(News(alert, is_over=False))
    for key, alert in known.items():
        if key in found:
            continue
        if now_ms - alert.seen_ms < LASTING_MS:
            found[key] = alert
        elif alert.is_told:
            news.append(News(alert, is_over=True))
    return found, tuple(news)


def key_of(cluster: str, problem: Problem) -> Key:
    """Return what a problem of the cluster with this id is known by."""
    key = f"{cluster}\n{problem.severity.name}\n{problem.place.page}\n{problem.place.name}"
    return f"{key}\n{problem.about}" if problem.about else key
