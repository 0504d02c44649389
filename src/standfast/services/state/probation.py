"""Tracks an instance from a failure until it has recovered, because a successful start alone does not prove that.

A failure puts the instance on probation, which ends once it has stayed up. A further failure before then is an early
exit, and continues the same outage. Part of `apply`; cluster/services/probation_end.py ends a probation.
"""

from msgspec.structs import replace

from standfast.services.state.proposal import (
    FinishOperation,
    ResetFailures,
    ServiceFact,
    ServiceProposal,
    Start,
    StatusCheckFailed,
    Stop,
)
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.services.state.repeated_failures import get_failure_reason

STABLE_AFTER_MS = 30_000  # an instance that has run this long has recovered
PROBATION_MS_MAX = 90_000  # unless the status check that failed is too rare to have shown that by then
CRASH_LOOP_MS = 15_000  # early exits that go on for this long rule out their node
CRASH_LOOP_RESTARTS_MIN = 2  # provided that this many restarts there have not helped


def is_in_crash_loop(record: ServiceRecord, now_ms: int) -> bool:
    """Return True if an instance has just exited early once too often on its node, and another one should be tried.

    That is never so for a follower that has not stayed up with its definition, because it would move its leader.
    """
    if record.failing_since_ms is None or record.first_run_ms is not None:
        return False
    futile_restarts = min(record.restarts, record.early_exits + 1)
    return futile_restarts >= CRASH_LOOP_RESTARTS_MIN and now_ms - record.failing_since_ms >= CRASH_LOOP_MS


def update_probation(
    before: ServiceRecord, after: ServiceRecord, proposal: ServiceProposal, now_ms: int, wall_s: int
) -> ServiceRecord:
    """Return the record that a proposal has produced, with its probation begun, continued or ended."""
    if isinstance(proposal, ResetFailures):
        # One early exit remains, because a cleanup does not show that the instance stays up.
        return replace(after, early_exits=min(after.early_exits, 1), first_run_ms=None)
    if after.state is ServiceState.DISABLED or (isinstance(proposal, Stop) and proposal.intent.request):
        return end_probation(after)
    if not isinstance(proposal, Start | FinishOperation):
        return after
    if before.intent is None and after.owner is None and after.retry_at_ms is None:
        return end_probation(after)  # it is no longer retried, like a copy that a spare has replaced
    if get_failure_reason(before):
        after = _count_failure(before, after, now_ms, wall_s)
    if after.failing_since_ms is None or after.owner is None:
        return after
    if isinstance(proposal, Start) and after.owner != before.last_owner:
        after = replace(after, failing_since_ms=now_ms)
    length_ms = min(max(STABLE_AFTER_MS, after.unchecked_ms * 3 // 2), PROBATION_MS_MAX)
    return replace(after, stable_at_ms=now_ms + length_ms)


def record_run_times(
    before: ServiceRecord, after: ServiceRecord, fact: ServiceFact, now_ms: int
) -> ServiceRecord:
    """Return the record that a node's report has produced, with the times that a later probation needs."""
    if isinstance(fact, StatusCheckFailed) and after.generation != before.generation:
        return replace(after, unchecked_ms=fact.unseen_ms)
    if before.is_unproven and not after.is_unproven:
        return replace(after, first_run_ms=now_ms + after.start_ms)
    return after


def end_probation(record: ServiceRecord) -> ServiceRecord:
    """Return the record of an instance whose next failure begins a new outage."""
    return replace(
        record,
        down_since_s=0,
        unchecked_ms=0,
        early_exits=0,
        failing_since_ms=None,
        stable_at_ms=None,
        first_run_ms=None,
    )


def _count_failure(before: ServiceRecord, after: ServiceRecord, now_ms: int, wall_s: int) -> ServiceRecord:
    """Count a failure at the decision that follows its stop, because only decisions carry the current time."""
    after = replace(after, down_since_s=before.down_since_s or wall_s - before.stop_ms // 1000)
    if before.failing_since_ms is not None:
        has_exited = before.intent and before.intent.goal is Goal.RECOVER and not before.intent.tried
        is_redefined = 0 < before.running_definition < before.definition
        return (
            replace(after, early_exits=before.early_exits + 1) if has_exited and not is_redefined else after
        )
    seen_ms = now_ms - before.stop_ms - before.unchecked_ms
    if before.first_run_ms is not None and seen_ms - before.first_run_ms >= STABLE_AFTER_MS:
        after = replace(after, first_run_ms=None)
    return replace(after, failing_since_ms=now_ms)
