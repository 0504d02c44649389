"""Tells an operation that waits for a secondary whether that copy makes progress."""

from standfast.wire.control.replicas import CopyStatus, ReplicaStatus
from standfast.wire.replica_agent import ConditionKind, ReplicaReport

_STALLS = (ConditionKind.NOT_STREAMING, ConditionKind.LAGGING)


def describe_stall(report: ReplicaReport | None) -> str:
    """Return why a secondary that is behind will not catch up unaided, with a remedy, or "" if it may."""
    for condition in report.conditions if report else ():
        if condition.prevents_promotion or condition.kind in _STALLS:
            return f"{condition.text}; {condition.remedy or 'see: standfast replica status'}"
    return ""


def list_lagging_secondaries(clone: ReplicaStatus) -> list[CopyStatus]:
    """Return the running secondaries that have not caught up with the primary yet."""
    others = (copy for copy in clone.copies if copy.report and not (copy.is_primary or copy.is_eligible))
    has_primary = clone.primary or any(copy.report and copy.report.upstream for copy in clone.copies)
    return [copy for copy in others if not copy.is_ready_follower] if has_primary else []


def measure_progress(copy: CopyStatus) -> object:
    """Return a value that changes while a secondary catches up, or None if it has stalled or that cannot be known."""
    report = copy.report
    if report is None or describe_stall(report):
        return None
    return report.state, report.progress, report.position, report.replay_lag
