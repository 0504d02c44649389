"""Decides when to notify: an incident is reported when it begins, when its severity changes and when it is resolved.

One fault shows as several problems, such as a monitor that does not answer and then a recovery. Each problem has an
alert, and those of one service that follow each other form an incident. Only one of them is open at the receivers.

Pure.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_text import describe_problem, summarize_problem
from standfast.conf.instances import get_configured_name
from standfast.ids import ServiceName
from standfast.messages.instance_names import shorten_names
from standfast.text import format_duration
from standfast.wire.health import Problem, ProblemKind, Severity

LASTING_MS = 10_000  # a problem must be present, or absent, this long before the change is reported
CATCH_UP_MS = 30_000  # a secondary has this long to become synchronous, as after a switchover or a standby
GROUPING_MS = 120_000  # how long an incident takes in further problems, and how long one stays unreported

# These last until an operator acts, so they would keep the incident of a recovered service open.
_STANDING_KINDS = frozenset(
    {
        ProblemKind.SERVICE_UNSTABLE,
        ProblemKind.SERVICE_NOT_READY,
        ProblemKind.FILE_DIFFERS,
        ProblemKind.CERTIFICATE_EXPIRES,
    }
)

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


class IncidentId(Struct, frozen=True):
    """Identifies an incident by its first alert."""

    key: Key
    since_ms: int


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
    warning: str = ""  # for a warning, what it says about each of its subjects
    subjects: tuple[str, ...] = ()  # the services or nodes that have the problem
    reported: frozenset[str] = frozenset()  # all subjects and affected services since it was first reported
    is_acknowledged: bool = False
    may_be_older: bool = False  # the alert service was not watching before `since_ms`
    continues: IncidentId | None = None  # set if an earlier problem began the incident
    is_standing: bool = False  # no later problem joins its incident
    grace_ms: int = 0  # how long the problem may last before it begins an incident

    @property
    def incident(self) -> IncidentId:
        """The incident that the problem belongs to."""
        return self.continues or IncidentId(self.key, self.since_ms)

    @property
    def duration_text(self) -> str:
        """How long the incident has lasted."""
        duration = format_duration(self.seen_ms - self.incident.since_ms)
        return f"at least {duration}" if self.may_be_older else duration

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
    is_replaced: bool = False  # no all-clear: it only closes a key, and the incident continues under another

    @property
    def text(self) -> str:
        """What to say. A resolved problem has no remedy or countdown any more."""
        return self.alert.resolved_text if self.is_over and not self.is_event else self.alert.text


def update_alerts(
    known: Mapping[Key, Alert], clusters: Iterable[MonitoredCluster], now_ms: int
) -> tuple[dict[Key, Alert], tuple[News, ...]]:
    """Return the updated alerts and the notifications to send. Hints and planned work raise no alert.

    An outage is reported again when it spreads to further services. A problem is not resolved while it has only
    become, or been merged into, an outage or an equal warning. An acknowledged problem is reported when its
    acknowledgement ends, and gets an all-clear only if it has been reported.
    """
    current: dict[Key, Alert] = {}
    down: set[tuple[str, str]] = set()  # by cluster: the keys and subjects of the outages
    for cluster in clusters:
        problems = _assign_keys(known, cluster)
        current |= _build_alerts(known, cluster, problems, now_ms)
        for problem in (problem for problem in problems.values() if problem.severity is Severity.DOWN):
            down.update((cluster.id, name) for name in (problem.key, *_list_subjects(problem)) if name)
    ended = {key: replace(alert, key=key) for key, alert in known.items() if key not in current}
    found: dict[Key, Alert] = {}
    news: list[News] = []
    for alerts in _group_by_incident(current, ended, now_ms):
        recent = [alert for alert in alerts if now_ms - alert.seen_ms < LASTING_MS]
        told = next((alert for alert in alerts if alert.is_told), None)
        found.update((alert.key, alert) for alert in recent)
        if recent:
            lasting = [
                alert
                for alert in recent
                if alert.key in current and _has_lasted(alert, _get_delay_ms(alert, told), now_ms)
            ]
            changed, more = _update_incident(told, recent, lasting, known, now_ms)
            found.update((alert.key, alert) for alert in changed)
            news += more
        elif told and (
            any((told.cluster_id, name) in down for name in (told.problem, *told.subjects))
            or any(_is_same_warning(told, alert) for alert in current.values())
        ):
            found[told.key] = replace(told, seen_ms=now_ms)
        elif told:
            news.append(News(told, is_over=True))
    return found, tuple(news)


def make_alert_key(cluster: str, problem: Problem) -> Key:
    """Return the key for a new alert. Earlier releases stored such keys, and Alertmanager's silences may match them."""
    key = f"{cluster}\n{problem.severity.name}\n{problem.place.page}\n{problem.place.name}"
    return f"{key}\n{problem.about}" if problem.about else key


def _assign_keys(known: Mapping[Key, Alert], cluster: MonitoredCluster) -> dict[Key, Problem]:
    """Return the problems that raise alerts, each under a key of its own that it keeps while it lasts."""
    earlier = {key: alert for key, alert in known.items() if alert.problem and alert.cluster_id == cluster.id}
    problems = [
        problem
        for problem in cluster.problems
        if problem.severity is not Severity.HINT and not problem.planned
    ]
    followed = _follow_warnings(earlier, cluster, problems)
    assigned = {
        (alert.problem, alert.severity): key for key, alert in earlier.items() if key not in followed.values()
    }
    found: dict[Key, Problem] = {}
    for index, problem in enumerate(problems):
        key = followed.get(index) or assigned.get((problem.key, problem.severity))
        if key is None:
            key = make_alert_key(cluster.id, problem)
            while problem.key and (key in earlier or key in found):
                key += f"\n{problem.key}"
        found.setdefault(key, problem)
    return found


def _follow_warnings(
    earlier: Mapping[Key, Alert], cluster: MonitoredCluster, problems: Sequence[Problem]
) -> dict[int, Key]:
    """Return the keys of the alerts that warnings already have, by position in `problems`.

    A warning's own key changes when it is merged with another node's, or when another one of the same check ends.
    """
    unused = {key: alert for key, alert in earlier.items() if alert.warning}
    followed: dict[int, Key] = {}
    for index, problem in enumerate(problems):
        if problem.kind != ProblemKind.WARNING:
            continue
        current = _build_alert(cluster, "", problem, None, 0)
        if matches := [
            (not alert.is_told, alert.problem != problem.key, key)
            for key, alert in unused.items()
            if alert.warning == current.warning and _is_same_warning(alert, current)
        ]:
            followed[index] = min(matches)[-1]
            del unused[followed[index]]
    return followed


def _is_same_warning(alert: Alert, other: Alert) -> bool:
    """Return True if two alerts have the same warning about a common subject. The detail after a colon may differ."""
    return (
        bool(alert.warning)
        and (alert.cluster_id, alert.severity) == (other.cluster_id, other.severity)
        and alert.warning.partition(": ")[0] == other.warning.partition(": ")[0]
        and not set(alert.subjects).isdisjoint(other.subjects)
    )


def _build_alerts(
    known: Mapping[Key, Alert], cluster: MonitoredCluster, problems: Mapping[Key, Problem], now_ms: int
) -> dict[Key, Alert]:
    """Return the alerts for a cluster's current problems. A new one joins the incident that it continues."""
    earlier = [
        replace(alert, problem=problems[key].key) if key in problems else alert
        for key, alert in known.items()
        if alert.cluster_id == cluster.id
    ]
    found: dict[Key, Alert] = {}
    for key, problem in problems.items():
        alert = _build_alert(cluster, key, problem, known.get(key), now_ms)
        # The fault that made a service leave a node, such as a lost link, also makes that node not ready.
        if key not in known and (not alert.is_standing or problem.kind == ProblemKind.SERVICE_NOT_READY):
            related = (
                alert
                for alert in (*earlier, *found.values())
                if _is_related(alert, problem)
                and (
                    now_ms - alert.incident.since_ms < GROUPING_MS
                    or (alert.key not in problems and alert.severity <= problem.severity)
                )
            )
            if first := min(related, key=lambda alert: (not alert.is_told, alert.severity), default=None):
                alert = replace(alert, continues=first.incident, may_be_older=first.may_be_older)
        found[key] = alert
    return found


def _is_related(alert: Alert, problem: Problem) -> bool:
    """Return True if a problem is that of the alert at another severity, or is about one of the alert's services."""
    if alert.is_standing or alert.is_acknowledged or not problem.key:
        return False
    earlier, later = (
        {get_configured_name(ServiceName(name)) for name in names}
        for names in (alert.reported, problem.subjects)
    )
    shares_service = problem.place.page == "services" and not earlier.isdisjoint(later)
    return shares_service or alert.problem == problem.key


def _group_by_incident(
    current: Mapping[Key, Alert], ended: Mapping[Key, Alert], now_ms: int
) -> Iterable[list[Alert]]:
    """Return the alerts of each incident. A problem that persists beside the reported one becomes an incident itself."""
    reported = {alert.incident: alert for alert in current.values() if alert.is_told}
    groups: dict[IncidentId, list[Alert]] = {}
    for other in (*current.values(), *ended.values()):
        told = reported.get(other.incident)
        is_hidden = told is not None and (told.severity >= other.severity or told.subjects != other.subjects)
        is_separate = other.is_acknowledged or (is_hidden and _has_lasted(other, GROUPING_MS, now_ms))
        alert = other
        if (
            is_separate and not other.is_told
        ):  # with a suffix, because the incident may be named after this alert
            alert = replace(other, continues=IncidentId(f"{other.key}\nseparate", other.since_ms))
        groups.setdefault(alert.incident, []).append(alert)
    return groups.values()


def _update_incident(
    told: Alert | None,
    recent: Sequence[Alert],
    lasting: Sequence[Alert],
    known: Mapping[Key, Alert],
    now_ms: int,
) -> tuple[list[Alert], list[News]]:
    """Return the changed alerts of an unresolved incident, and its notifications.

    `told` is open at the receivers. Of the `recent` alerts, the `lasting` ones are old enough to be reported.
    """
    worst = min(lasting, key=lambda alert: (alert.severity, not alert.is_told, alert.since_ms), default=None)
    if told is None:
        return ([replace(worst, is_told=True)], [News(worst, is_over=False)]) if worst else ([], [])
    seen_ms = max(alert.seen_ms for alert in (told, *recent) if alert.severity <= told.severity)
    told = replace(told, seen_ms=seen_ms)
    if worst is None:
        return [told], []
    has_improved = now_ms - seen_ms >= LASTING_MS
    is_outdated = (
        not worst.is_told and worst.severity is told.severity and _has_lasted(worst, GROUPING_MS, now_ms)
    )
    if worst.severity < told.severity or has_improved or is_outdated:
        update = replace(worst, text=f"no longer critical: {worst.text}") if has_improved else worst
        news = [News(update, is_over=False), News(told, is_over=True, is_replaced=True)]
        return [replace(told, is_told=False), replace(worst, is_told=True)], news
    before = known[told.key]
    if (before.is_acknowledged and worst.is_told) or _has_spread(before, told):
        return [told], [News(told, is_over=False)]
    for alert in lasting:
        if alert.severity is Severity.DOWN and not alert.reported <= told.reported:
            told = replace(told, text=alert.text, reported=told.reported | alert.reported)
            return [told], [News(told, is_over=False)]
    return [told], []


def _get_delay_ms(alert: Alert, told: Alert | None) -> int:
    """Return how long a problem must last before it is reported. `told` is the open alert of its incident."""
    if alert.grace_ms and told is None:
        return alert.grace_ms
    lacks_secondary = alert.problem.startswith("replication:") and alert.severity is Severity.DANGER
    return CATCH_UP_MS if lacks_secondary else LASTING_MS


def _has_lasted(alert: Alert, duration_ms: int, now_ms: int) -> bool:
    return not alert.is_acknowledged and now_ms - alert.since_ms >= duration_ms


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
        continues=before.continues if before else None,
        is_standing=problem.kind in _STANDING_KINDS,
        grace_ms=problem.grace_s * 1000 if problem.severity is Severity.DANGER else 0,
        problem=problem.key,
        warning=problem.state if problem.kind == ProblemKind.WARNING else "",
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
