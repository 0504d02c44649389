"""Fail counts of services that fail repeatedly but appear healthy in between.

The counts are informational and affect no decision.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import Goal, ServiceRecord
from standfast.wire.health import AgentFailure
from standfast.wire.reason_encoding import parse_legacy_text, to_legacy_text
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

FAIL_COUNT_EXPIRY_S = 3_600  # a failure after this long without one starts a new count


class FailCount(Struct, frozen=True, kw_only=True):
    """A service's fail count since `since_s`, with the time, node and reason of the latest failure (Unix times)."""

    service: ServiceName
    times: int
    repeats: int = 0  # how many of them only continued an outage
    since_s: int
    last_s: int
    nodeid: NodeId | None
    text: Reason
    agent_failure: AgentFailure | None = None  # the call that `text` quotes
    definition: int = 0  # with which the service last failed; 0: unknown


def get_failure_reason(record: ServiceRecord) -> Reason:
    """Return the reason if the service was just stopped after a failed check or start; otherwise NO_REASON."""
    intent = record.intent
    if intent is None or record.owner is not None:
        return NO_REASON
    has_failed = intent.goal is Goal.RECOVER or bool(intent.tried)
    # The previous release sends a reason as its sentence while a node joins, and all members must classify it alike.
    code = parse_legacy_text(to_legacy_text(record.because)).code
    return record.because if has_failed or code is ReasonCode.START_FAILED else NO_REASON


def increment_fail_count(
    fail_counts: tuple[FailCount, ...], record: ServiceRecord, now_s: int, definition: int = 0
) -> tuple[FailCount, ...]:
    """Return the fail counts, incremented for this service if it has just failed."""
    text = get_failure_reason(record)
    if not text:
        return fail_counts
    before = next((r for r in fail_counts if r.service == record.name), None)
    if before is None or now_s - before.last_s > FAIL_COUNT_EXPIRY_S:
        before = FailCount(
            service=record.name, times=0, since_s=now_s, last_s=now_s, nodeid=record.last_owner, text=text
        )
    after = replace(
        before,
        times=before.times + 1,
        repeats=before.repeats + bool(before.times and record.down_since_s),
        last_s=now_s,
        nodeid=record.last_owner,
        text=text,
        agent_failure=record.agent_failure,
        definition=definition,
    )
    return tuple(sorted((*clear_fail_count(fail_counts, record.name), after), key=lambda r: r.service))


def clear_fail_count(fail_counts: tuple[FailCount, ...], service: ServiceName) -> tuple[FailCount, ...]:
    """Drop a service's fail count, after an operator has acted on the service or it has been removed."""
    return tuple(r for r in fail_counts if r.service != service)
