"""Groups a cluster's notifications into one email per incident, and decides when to send it.

Pure.
"""

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.alerts import Key, News
from standfast.wire.health import Severity

GATHER_MS = 20_000  # notifications this soon after the first are sent in the same email
QUIET_MS = 10 * 60_000  # minimum interval between emails, unless the severity rises or everything is resolved
NEWS_MAX = 5000  # notifications kept for one email; the oldest are dropped


class Incident(Struct, frozen=True, kw_only=True):
    """The notifications collected for one cluster since its last email, starting at `since_ms`.

    `lasting` has the reported problems that are unresolved. `worst` is the highest severity emailed at `mailed_ms`
    or in the quiet period before it. `is_open` means that this email reported an ongoing problem.
    """

    news: tuple[News, ...] = ()
    since_ms: int = 0
    lasting: frozenset[Key] = frozenset()
    mailed_ms: int = 0
    worst: Severity = Severity.HINT
    is_open: bool = False


def add_notifications(incident: Incident, news: Sequence[News], now_ms: int) -> Incident:
    """Return the incident with the new notifications added."""
    lasting = set(incident.lasting)
    for one in news:
        (lasting.discard if one.is_over else lasting.add)(one.alert.key)
    # Only the latest of each kind is kept, so that a flapping problem displaces no other.
    latest: dict[tuple[Key, bool], News] = {}
    for one in (*incident.news, *news):
        latest.pop((one.alert.key, one.is_over), None)
        latest[one.alert.key, one.is_over] = one
    found = replace(incident, news=tuple(latest.values())[-NEWS_MAX:], lasting=frozenset(lasting))
    begins = not incident.news or (
        _has_escalated_or_resolved(found) and not _has_escalated_or_resolved(incident)
    )
    return replace(found, since_ms=now_ms) if begins else found


def is_email_due(incident: Incident, now_ms: int) -> bool:
    """Return True if an email should be sent now."""
    if not incident.news or now_ms < incident.since_ms + GATHER_MS:
        return False
    return _has_escalated_or_resolved(incident) or now_ms >= incident.mailed_ms + QUIET_MS


def mark_emailed(incident: Incident, now_ms: int) -> Incident:
    """Return the incident's state after all its notifications have been emailed."""
    before = incident.worst if now_ms < incident.mailed_ms + QUIET_MS else Severity.HINT
    return replace(
        incident,
        news=(),
        since_ms=now_ms,
        mailed_ms=now_ms,
        worst=min(before, _find_worst_severity(incident)),
        is_open=bool(incident.lasting),
    )


def is_incident_expired(incident: Incident, now_ms: int) -> bool:
    """Return True if the incident can be discarded."""
    return not incident.news and not incident.lasting and now_ms >= incident.mailed_ms + QUIET_MS


def _has_escalated_or_resolved(incident: Incident) -> bool:
    """Return True if the severity rose since the last email, or if all emailed problems are resolved."""
    return _find_worst_severity(incident) < incident.worst or (incident.is_open and not incident.lasting)


def _find_worst_severity(incident: Incident) -> Severity:
    return min((one.alert.severity for one in incident.news if not one.is_over), default=Severity.HINT)
