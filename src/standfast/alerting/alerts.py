"""Decides when to notify: a persistent problem is reported once when it begins and once when it is resolved.

Pure.
"""

from collections.abc import Iterable, Mapping
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_text import describe_problem, summarize_problem
from standfast.ledger.instance_names import shorten_names
from standfast.text import format_duration
from standfast.wire.health import Problem, ProblemKind, Severity

LASTING_MS = 10_000  # a problem must be present, or absent, this long before the change is reported

Key = str
"""Identifies an alert: one problem of one cluster at one severity, however its text changes."""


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
    summary: str = ""  # for an email's subject; "" to use `text`
    problem: str = ""  # the problem's own key; for an event, what its recurrences have in common
    subjects: tuple[str, ...] = ()  # the services or nodes that have the problem
    reported: frozenset[str] = frozenset()  # all subjects and affected services since it was first reported
    is_acknowledged: bool = False
    may_be_older: bool = False  # the alert service was not watching before `since_ms`

    @property
    def duration_text(self) -> str:
        """How long the problem has lasted."""
        return f"{'at least ' if self.may_be_older else ''}{format_duration(self.seen_ms - self.since_ms)}"

    @property
    def resolved_text(self) -> str:
        """The problem without its remedy, for the notification that it is over."""
        return self.summary or self.text


class News(Struct, frozen=True):
    """A notification that a problem has begun or has been resolved, or that an event has occurred."""

    alert: Alert
    is_over: bool
    count: int = 0  # in a summary, the number of notifications that it replaces
    is_event: bool = False  # a completed fencing or interruption; it is over, but resolves no problem
    is_redundant: bool = (
        False  # an event whose outages were all reported as a problem, which has an all-clear
    )

    @property
    def text(self) -> str:
        """What to say. A resolved problem has no remedy or countdown any more."""
        return self.alert.resolved_text if self.is_over and not self.is_event else self.alert.text


def update_alerts(
    known: Mapping[Key, Alert], clusters: Iterable[MonitoredCluster], now_ms: int
) -> tuple[dict[Key, Alert], tuple[News, ...]]:
    """Return the updated alerts and the notifications to send. Hints and planned work raise no alert.

    An outage is reported again when it spreads to further services. A problem is not resolved while it has only
    become, or been merged into, an outage. An acknowledged problem is reported when its acknowledgement ends, and
    gets an all-clear only if it has been reported.
    """
    found: dict[Key, Alert] = {}
    news: list[News] = []
    down: set[tuple[str, str]] = set()  # by cluster: the keys and subjects of the outages
    for cluster in clusters:
        for key, problem in _assign_keys(known, cluster).items():
            before = known.get(key)
            alert = _build_alert(cluster, key, problem, before, now_ms)
            if problem.severity is Severity.DOWN:
                down.update((cluster.id, name) for name in (problem.key, *_list_subjects(problem)) if name)
            is_new = not alert.is_told or (before is not None and before.is_acknowledged)
            is_due = is_new and not alert.is_acknowledged and now_ms - alert.since_ms >= LASTING_MS
            found[key] = replace(alert, is_told=True) if is_due else alert
            if is_due or (before is not None and _has_spread(before, alert)):
                news.append(News(alert, is_over=False))
    for key, alert in known.items():
        if key in found:
            continue
        is_superseded = any((alert.cluster_id, name) in down for name in (alert.problem, *alert.subjects))
        if now_ms - alert.seen_ms < LASTING_MS:
            found[key] = alert
        elif alert.is_told and is_superseded:
            found[key] = replace(alert, seen_ms=now_ms)
        elif alert.is_told:
            news.append(News(alert, is_over=True))
    return found, tuple(news)


def make_alert_key(cluster: str, problem: Problem) -> Key:
    """Return the key for a new alert. Earlier releases stored such keys, and Alertmanager's silences may match them."""
    key = f"{cluster}\n{problem.severity.name}\n{problem.place.page}\n{problem.place.name}"
    return f"{key}\n{problem.about}" if problem.about else key


def _assign_keys(known: Mapping[Key, Alert], cluster: MonitoredCluster) -> dict[Key, Problem]:
    """Return the problems that raise alerts, each under a key of its own that it keeps while it lasts."""
    assigned = {
        (alert.problem, alert.severity): key
        for key, alert in known.items()
        if alert.problem and alert.cluster_id == cluster.id
    }
    taken = set(assigned.values())
    found: dict[Key, Problem] = {}
    for problem in cluster.problems:
        if problem.severity is Severity.HINT or problem.planned:
            continue
        key = assigned.get((problem.key, problem.severity))
        if key is None:
            key = make_alert_key(cluster.id, problem)
            if problem.key and (key in taken or key in found):
                key += f"\n{problem.key}"
        found.setdefault(key, problem)
    return found


def _build_alert(
    cluster: MonitoredCluster, key: Key, problem: Problem, before: Alert | None, now_ms: int
) -> Alert:
    reported = before.reported if before is not None and before.is_told else frozenset()
    return Alert(
        cluster=cluster.name,
        cluster_id=cluster.id,
        key=key,
        severity=problem.severity,
        text=describe_problem(problem),
        summary=shorten_names(summarize_problem(problem)),
        since_ms=before.since_ms if before else now_ms,
        seen_ms=now_ms,
        is_told=before is not None and before.is_told,
        is_acknowledged=problem.acknowledgement is not None,
        may_be_older=before is not None and before.may_be_older,
        problem=problem.key,
        # The problem of a fence device is merged into that of its node while the fencing fails.
        subjects=(problem.node,) if problem.kind == ProblemKind.FENCE_DEVICE_FAILED else problem.subjects,
        reported=reported.union(_list_subjects(problem)),
    )


def _list_subjects(problem: Problem) -> tuple[str, ...]:
    return (*problem.subjects, *problem.affected)


def _has_spread(before: Alert, alert: Alert) -> bool:
    """Return True if a reported outage has further subjects. An alert of an earlier release lists none."""
    return (
        before.is_told and alert.severity is Severity.DOWN and 0 < len(before.reported) < len(alert.reported)
    )
