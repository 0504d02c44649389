"""What one mail says of a cluster, and when it goes out: one for an incident, however many problems it brings.

Pure.
"""

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.alerts import Key, News
from standfast.alerting.problem import Severity

GATHER_MS = 20_000  # what follows the first news so soon belongs to the same incident
QUIET_MS = 10 * 60_000  # from one mail to the next, unless it gets worse, or all is over
NEWS_MAX = 200  # in one mail; then the oldest go


class Incident(Struct, frozen=True, kw_only=True):
    """What has happened in one cluster since the last mail about it: gathered from `since_ms` on.

    `lasting` are the problems that were told and are not over. `worst` is the worst that was mailed at `mailed_ms`, or
    within the quiet time before it; `is_open`: that mail said that something lasts.
    """

    news: tuple[News, ...] = ()
    since_ms: int = 0
    lasting: frozenset[Key] = frozenset()
    mailed_ms: int = 0
    worst: Severity = Severity.HINT
    is_open: bool = False


def with_news(incident: Incident, news: Sequence[News], now_ms: int) -> Incident:
    """Return the incident with what was heard now."""
    lasting = set(incident.lasting)
    for one in news:
        (lasting.discard if one.is_over else lasting.add)(one.alert.key)
    found = replace(incident, news=(*incident.news, *news)[-NEWS_MAX:], lasting=frozenset(lasting))
    begins = not incident.news or (_is_urgent(found) and not _is_urgent(incident))
    return replace(found, since_ms=now_ms) if begins else found


def is_due(incident: Incident, now_ms: int) -> bool:
    """Whether a mail is to go out now."""
    if not incident.news or now_ms < incident.since_ms + GATHER_MS:
        return False
    return _is_urgent(incident) or now_ms >= incident.mailed_ms + QUIET_MS


def mailed(incident: Incident, now_ms: int) -> Incident:
    """Return what is left of an incident when a mail with all its news has gone out."""
    before = incident.worst if now_ms < incident.mailed_ms + QUIET_MS else Severity.HINT
    return replace(
        incident,
        news=(),
        since_ms=now_ms,
        mailed_ms=now_ms,
        worst=min(before, _worst(incident)),
        is_open=bool(incident.lasting),
    )


def is_forgotten(incident: Incident, now_ms: int) -> bool:
    """Whether nothing of it matters any more."""
    return not incident.news and not incident.lasting and now_ms >= incident.mailed_ms + QUIET_MS


def _is_urgent(incident: Incident) -> bool:
    """Whether it got worse since the last mail, or all that was mailed is over."""
    return _worst(incident) < incident.worst or (incident.is_open and not incident.lasting)


def _worst(incident: Incident) -> Severity:
    return min((one.alert.severity for one in incident.news if not one.is_over), default=Severity.HINT)
