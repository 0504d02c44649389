"""Failures of a service are counted as long as no hour passes between two."""

from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.repeated_failures import (
    FAIL_COUNT_EXPIRY_S,
    FailCount,
    clear_fail_count,
    increment_fail_count,
)
from standfast.wire.reasons import ReasonCode

WEB = ServiceName("service:web")
FAILED = ServiceRecord(
    name=WEB,
    state=ServiceState.RECOVERING,
    last_owner=NodeId(2),
    intent=Intent(goal=Goal.RECOVER, origin=NodeId(2)),
    because=ReasonCode.CHECK_FAILED(text="no answer"),
)


def test_failures_are_counted_with_the_last_words() -> None:
    fail_counts = increment_fail_count((), FAILED, 1000)
    later = replace(FAILED, because=ReasonCode.CHECK_FAILED(text="gone"), last_owner=NodeId(1))
    assert increment_fail_count(fail_counts, later, 1060) == (
        FailCount(
            service=WEB,
            times=2,
            since_s=1000,
            last_s=1060,
            nodeid=NodeId(1),
            text=ReasonCode.CHECK_FAILED(text="gone"),
        ),
    )


def test_count_is_reset_after_a_quiet_hour() -> None:
    fail_counts = increment_fail_count((), FAILED, 1000)
    (fail_count,) = increment_fail_count(fail_counts, FAILED, 1001 + FAIL_COUNT_EXPIRY_S)
    assert (fail_count.times, fail_count.since_s) == (1, 1001 + FAIL_COUNT_EXPIRY_S)


def test_failed_start_counts_and_a_move_does_not() -> None:
    moved = replace(
        FAILED, intent=Intent(goal=Goal.RELOCATE, origin=NodeId(2)), because=ReasonCode.OWNER_DRAINED()
    )
    assert increment_fail_count((), moved, 1) == ()
    assert increment_fail_count((), replace(FAILED, intent=None), 1) == ()
    (fail_count,) = increment_fail_count(
        (), replace(moved, because=ReasonCode.START_FAILED(text="exit 1")), 1
    )
    assert fail_count.text == ReasonCode.START_FAILED(text="exit 1")


def test_service_is_forgotten_alone() -> None:
    fail_counts = increment_fail_count(
        increment_fail_count((), FAILED, 1), replace(FAILED, name=ServiceName("service:a")), 2
    )
    assert [fail_count.service for fail_count in fail_counts] == ["service:a", "service:web"]
    assert [fail_count.service for fail_count in clear_fail_count(fail_counts, WEB)] == ["service:a"]
