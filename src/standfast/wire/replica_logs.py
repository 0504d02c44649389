"""Compares the logs in the reports of two copies, for the promotion rule and for a switch of sites."""

from standfast.wire.replica_agent import ReplicaReport, ReplicaState


def has_final_position(report: ReplicaReport) -> bool:
    """Return True if a copy is read-only and has described its data completely."""
    is_standby = report.state in (ReplicaState.STANDBY, ReplicaState.STREAMING)
    return is_standby and bool(report.identity and report.data_id and report.history)


def contains_log(copy: ReplicaReport, other: ReplicaReport) -> bool:
    """Return True if the log of `other` is a prefix of the log of `copy`. Both need a history."""
    last = next((b for b in reversed(other.history) if b.start < other.position), other.history[0])
    if copy.identity != other.identity or last not in copy.history:
        return False
    later = copy.history[copy.history.index(last) + 1 :]
    return other.position <= min([copy.position, *(branch.start for branch in later)])
