"""Detects a secondary that is behind and makes no progress, whatever its agent reports.

Progress is a smaller backlog than ever before in the same state, so a copy that falls further behind, alternates between
states or is seeded again and again has stalled too.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.replicas.replica_set import ReplicaSet
from standfast.wire.replica_agent import (
    RESEED_COMMAND,
    ConditionKind,
    ReplicaCondition,
    ReplicaOrder,
    ReplicaReport,
    ReplicaState,
)

REJOINING_S = 30
LAGGING_S = 900
UNMEASURED_S = (
    3 * 3600
)  # for a seed, whose progress is in whole percent, and for a recovery without a position
RECOVERY_RATIO = 0.9  # a stalled copy makes progress again once its backlog is below this share of the peak


class Activity(Struct, frozen=True):
    """A state of a secondary. Until its server answers, a copy has no position, even if it is making progress."""

    state: ReplicaState
    has_position: bool

    @property
    def is_rebuild(self) -> bool:
        """Whether the data are being copied, which is measured in percent."""
        return self.state in (ReplicaState.SEEDING, ReplicaState.REWINDING) and not self.has_position


class CatchUp(Struct, frozen=True):
    """When a secondary last made progress, on the local monotonic clock, and the backlog to beat in each activity."""

    progressed_s: float = 0.0
    least: dict[Activity, int] = {}


def measure_backlog(replicas: ReplicaSet, order: ReplicaOrder, report: ReplicaReport) -> int | None:
    """Return the percent of a rebuild or the bytes that a secondary has left, or None if it need not catch up."""
    has_primary = order.may_rebuild or report.upstream is not None
    if not has_primary or order.node in (*replicas.scores, *replicas.ready_followers):
        return None
    if _get_activity(report).is_rebuild:
        return 100 - (report.progress or 0)
    if report.upstream:
        return report.upstream.lag + report.replay_lag
    primary = replicas.reports[order.source].report if order.source in replicas.reports else ReplicaReport()
    lags = {link.node: link.lag for link in primary.links}
    return lags.get(order.node, max(0, primary.position - report.position)) + report.replay_lag


def track_catch_up(last: CatchUp, report: ReplicaReport, backlog: int | None, now_s: float) -> CatchUp:
    """Return the progress after a report. `last` is the result for the previous one."""
    if backlog is None:
        return CatchUp()
    least, activity = last.least, _get_activity(report)
    if activity not in least and activity.is_rebuild:  # the backlog of the old data is obsolete
        least = {other: value for other, value in least.items() if other.is_rebuild}
    if activity not in least or backlog < least[activity]:
        return CatchUp(now_s, least | {activity: backlog})
    if _has_expired(last, report, now_s) and report.state is ReplicaState.STREAMING:
        return replace(last, least=least | {activity: max(least[activity], int(backlog * RECOVERY_RATIO))})
    return last


def find_lagging_condition(progress: CatchUp, report: ReplicaReport, now_s: float) -> ReplicaCondition | None:
    """Return the condition of a copy that has made no progress for too long."""
    if not _has_expired(progress, report, now_s):
        return None
    minutes = _choose_limit_s(report) // 60
    if report.state is ReplicaState.STREAMING:
        text = f"its lag has not decreased for {minutes} minutes"
        remedy = "check its disk and network, or raise max_lag"
    else:
        text = report.problem or f"it has made no progress for {minutes} minutes in the state {report.state}"
        remedy = f"fix the cause, or run: {RESEED_COMMAND}"
    return ReplicaCondition(kind=ConditionKind.LAGGING, text=text, remedy=remedy)


def find_rejoining_condition(order: ReplicaOrder, report: ReplicaReport) -> ReplicaCondition | None:
    """Return the notice for a copy that a running primary does not use, whatever the reason and the progress."""
    if not (order.may_rebuild and order.is_dropped):
        return None
    return ReplicaCondition(
        kind=ConditionKind.REJOINING,
        text=f"it has not caught up with {order.source} yet, and is in the state {report.state}",
        remedy="see: standfast replica status",
        grace_s=REJOINING_S,
        is_advisory=True,
    )


def _has_expired(progress: CatchUp, report: ReplicaReport, now_s: float) -> bool:
    return bool(progress.least) and now_s - progress.progressed_s >= _choose_limit_s(report)


def _choose_limit_s(report: ReplicaReport) -> int:
    activity = _get_activity(report)
    is_unmeasured = activity.is_rebuild or activity == Activity(ReplicaState.RECOVERING, has_position=False)
    return UNMEASURED_S if is_unmeasured else LAGGING_S


def _get_activity(report: ReplicaReport) -> Activity:
    return Activity(report.state, bool(report.history))
