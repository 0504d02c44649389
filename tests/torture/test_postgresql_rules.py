"""The torture test's rules for replicated PostgreSQL, on written journals."""

import pytest
from tests.torture.judge import Event, Violation
from tests.torture.postgresql.judge import SEGMENT_BYTES, DatabaseJudge


def judge_lines(lines: str, changes: list[tuple[str, str]] | None = None) -> DatabaseJudge:
    judge = DatabaseJudge(lambda *nodes: changes is None or changes.append(nodes))
    for line in lines.split(";"):
        judge.check_event(Event("0", *line.split()))
    return judge


@pytest.mark.parametrize(
    "lines",
    [
        "writable a 1 10-11; writable b 1 12-13; writable a 1 14-15",
        "writable a 1 10-11; writable a 1 14-15; writable b 1 12-13",
        "writable a 1 10-11; writable b 1 12-13; writable b 1 18-19; writable a 2 15-16",
    ],
)
def test_overlapping_writable_servers_are_a_violation(lines: str) -> None:
    with pytest.raises(Violation, match="two writable servers"):
        judge_lines(lines)


@pytest.mark.parametrize(
    "lines",
    [
        "writable a 1 10-11; writable b 1 14-15; writable b 1 16-17; writable a 1 12-18",  # a late answer
        "writable a 1 10-11; writable b 1 12-13; writable a 2 14-15",  # a new server on the first node
    ],
)
def test_consecutive_writable_servers_pass(lines: str) -> None:
    assert judge_lines(lines).primary == ""


def test_primary_must_have_the_rows_that_were_acknowledged_before_the_read() -> None:
    lines = (
        "acknowledged a 1; acknowledged a 3; acknowledged a 4; reading b; acknowledged a 5; rows b primary "
    )
    assert judge_lines(lines + "{[1,2),[3,5)}").verified == {"b": 3}
    for rows in ("{[1,4)}", "{[1,3),[4,9)}", "{}"):
        with pytest.raises(Violation, match="acknowledged rows missing"):
            judge_lines(lines + rows)


def test_standby_may_lag() -> None:
    judge = judge_lines("acknowledged a 1; acknowledged a 2; reading b; rows b standby {[1,2)}")
    assert judge.verified == {"b": 1}


def test_new_primary_counts_once_it_acknowledges_a_write_on_another_node() -> None:
    changes = []
    restart = "writable a 1 1-2; acknowledged a 1; writable a 2 3-4; acknowledged a 2; writable b 1 5-6"
    judge_lines(restart, changes)
    assert not changes
    judge_lines(f"{restart}; acknowledged b 4; acknowledged a 3; acknowledged b 5", changes)
    assert changes == [("a", "b")]


def test_restored_backup_must_have_the_rows_that_were_due() -> None:
    judge = judge_lines("acknowledged a 1; acknowledged a 3; acknowledged a 4")
    assert judge.describe_archive_gap(2, "{[1,2),[3,4)}") == ""
    assert judge.describe_archive_gap(3, "{[1,4)}") == "the restored backup lacks 1 rows, such as [4]"
    assert "lacks 3 rows" in judge.describe_archive_gap(3, "")  # the recovery has failed


def test_failover_that_was_called_safe_needs_a_new_writable_server() -> None:
    lines = "writable a 1 1-2; called-safe a; writable a 1 3-4"
    with pytest.raises(Violation, match="no failover from a, although the status called it safe"):
        judge_lines(lines).check_promise()
    judge_lines(f"{lines}; writable b 1 5-6").check_promise()


def test_only_a_primary_must_have_the_physical_slot_once_it_exists() -> None:
    lines = "slot a primary; slot a primary 100; slot b standby"
    assert judge_lines(lines).slot_positions == {"a": 100, "b": 0}
    with pytest.raises(Violation, match="slot lost: the primary on b"):
        judge_lines(f"{lines}; slot b primary")


def test_primary_must_have_the_rows_that_the_logical_slot_has_delivered_before_its_promotion() -> None:
    lines = "decoded vip {[1,3)}; writable b 1 1-2; decoded vip {[3,4)}; reading b; rows b primary "
    judge_lines(lines + "{[1,3)}")
    with pytest.raises(Violation, match=r"logical consumer ahead: the primary on b lacks the rows \[2\]"):
        judge_lines(lines + "{[1,2)}")


def test_primary_must_have_the_slots_that_the_status_called_protected() -> None:
    promise = "called-protected a backup,capture_1; reading b; "
    judge_lines(promise + "slots b capture_1,backup")
    judge_lines(promise + "slot-dropped vip capture_1; slots b backup")
    judge_lines("reading a; called-protected a capture_1; slots a backup")  # created after the read
    judge_lines("called-protected a capture_1; called-protected a; reading b; slots b")
    with pytest.raises(Violation, match=r"slot lost: the primary on b lacks \['capture_1'\]"):
        judge_lines(promise + "slots b backup,capture_2")


def test_protected_physical_slot_must_retain_the_segment_that_its_consumer_needs() -> None:
    lines = "called-protected a backup; slot-consumed vip 100; slot-resumed vip "
    judge_lines(f"{lines}{SEGMENT_BYTES - 1}")
    with pytest.raises(Violation, match="slot lost: the physical slot is at"):
        judge_lines(f"{lines}{SEGMENT_BYTES}")
