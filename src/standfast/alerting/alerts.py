"""Decides when to notify: a persistent problem is reported once when it begins and once when it is resolved.

Pure.
"""

from collections.abc import Iterable, Mapping
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from standfast.wire.health import Problem, Severity

LASTING_MS = 10_000  # a problem must be present, or absent, this long before the change is reported

Key = str
"""Identifies a problem by cluster, location and severity, because its text may change."""


class MonitoredCluster(Protocol):
    """The properties of a monitored cluster that alerting needs."""

    @property
    def id(self) -> str:
        """The cluster's identifier."""

    @property
    def name(self) -> str:
        """The cluster's display name."""

    @property
    def problems(self) -> tuple[Problem, ...]:
        """The cluster's current problems."""


class Alert(Struct, frozen=True, kw_only=True):
    """A current or recent problem. `seen_ms` is when it was last observed. Times are Unix milliseconds."""

    cluster: str
    cluster_id: str = ""
    key: Key = ""
    severity: Severity
    text: str
    since_ms: int
    seen_ms: int
    is_told: bool = False
    subject: str = ""  # of an event: the node or service


class News(Struct, frozen=True):
    """A notification that a problem has begun or has been resolved, or that an event has occurred."""

    alert: Alert
    is_over: bool
    count: int = 0  # in a summary, the number of notifications that it replaces
    is_event: bool = False  # a completed fencing or interruption; it is over, but resolves no problem


def update_alerts(
    known: Mapping[Key, Alert], clusters: Iterable[MonitoredCluster], now_ms: int
) -> tuple[dict[Key, Alert], tuple[News, ...]]:
    """Return the updated alerts and the notifications to send."""
    found: dict[Key, Alert] = {}
    for cluster in clusters:
        for problem in cluster.problems:
            if problem.severity is Severity.HINT:
                continue
            key = make_alert_key(cluster.id, problem)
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


def make_alert_key(cluster: str, problem: Problem) -> Key:
    """Return the key that identifies a problem of the cluster with this ID."""
    key = f"{cluster}\n{problem.severity.name}\n{problem.place.page}\n{problem.place.name}"
    return f"{key}\n{problem.about}" if problem.about else key
