"""A rollout waits for the secondaries that it needs for as long as one of them makes progress."""

from msgspec.structs import replace

from standfast.cli.rollout.obstacles import (
    describe_invalid_files,
    describe_stalled_clone,
    find_awaited_secondaries,
)
from standfast.wire.control.replicas import CopyStatus, FailoverRisk, ReplicaStatus
from standfast.wire.replica_agent import ConditionKind, ReplicaCondition, ReplicaReport, ReplicaState
from standfast.wire.replica_stalls import measure_progress

REFUSED = ReplicaCondition(kind=ConditionKind.NOT_STREAMING, text="connection refused")
INVALID = ReplicaCondition(kind=ConditionKind.CONFIG_INVALID, text="line 9 is invalid", remedy="correct it")
PRIMARY = CopyStatus(node="a", is_primary=True, report=ReplicaReport(conditions=(INVALID,)))
STALLED = CopyStatus(node="b", report=ReplicaReport(conditions=(REFUSED,)))
SEEDING = CopyStatus(node="c", report=ReplicaReport(state=ReplicaState.SEEDING, progress=5))


def build_clones(*secondaries: CopyStatus) -> list[ReplicaStatus]:
    return [
        ReplicaStatus(
            service="service:db",
            policy="degrade",
            identity="1",
            term=1,
            primary="a",
            failover=FailoverRisk.UNAVAILABLE,
            text="",
            copies=(PRIMARY, *secondaries, CopyStatus(node="offline")),
        )
    ]


def test_primary_without_a_successor_is_held_up_even_if_the_service_may_stop() -> None:
    assert describe_stalled_clone(find_awaited_secondaries(build_clones(STALLED), "a", ())) == (
        "the copy of service:db on b does not catch up: connection refused; see: standfast replica status"
    )


def test_stalled_secondary_does_not_matter_while_another_catches_up_or_can_take_over() -> None:
    assert not describe_stalled_clone(find_awaited_secondaries(build_clones(STALLED, SEEDING), "a", ()))
    assert not find_awaited_secondaries(build_clones(STALLED, replace(SEEDING, is_eligible=True)), "a", ())


def test_progress_is_measured_unless_the_copy_has_stalled() -> None:
    later = replace(SEEDING, report=ReplicaReport(state=ReplicaState.SEEDING, progress=6))
    assert measure_progress(SEEDING) != measure_progress(later)
    assert measure_progress(STALLED) is None


def test_invalid_files_are_named_for_the_nodes_that_restart() -> None:
    clones = build_clones(STALLED)
    assert list(describe_invalid_files(clones, "ab")) == ["service:db on a: line 9 is invalid; correct it"]
    assert not list(describe_invalid_files(clones, "b"))
