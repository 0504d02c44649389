from standfast.ledger.interruptions import find_interruptions
from standfast.ledger.tests.small_ledgers import START_MS, night, started, told
from standfast.wire.ledger import Cause, CauseKind, encode_line, read_lines


def test_interruptions_are_as_long_as_users_had_them() -> None:
    found = [
        (i.service, i.from_ms - START_MS, i.compute_duration_ms(0), i.source, i.target, i.unsure_ms)
        for i in find_interruptions(night())
    ]

    assert found == [
        ("service:db", 10_100, 500, "vapp2", "vapp1", 0),
        ("service:db", 20_000, 12_000, "vapp1", "vapp2", 600),  # its machine was dead before it was missed
        ("service:web", 50_000, 1_000, "vapp2", "vapp2", 0),
    ]


def test_service_that_is_not_back_is_still_interrupted() -> None:
    lines = told(
        started(0, "service:db", "vapp1"), (5, "service.failed", "service:db", {"text": "stop failed"})
    )
    (one,) = find_interruptions(lines)
    assert (one.until_ms, one.compute_duration_ms(START_MS + 9000)) == (None, 4000)


def test_end_that_nobody_saw_may_have_come_any_time_since_the_last_line() -> None:
    lines = told(
        started(0, "service:db", "vapp1"),
        (60, "daemon.ended", "vapp1", {}),
        (3600, "service.starting", "service:db", {"node": "vapp1"}),
        started(3601, "service:db", "vapp1"),
    )
    (one,) = find_interruptions(lines)
    assert (one.from_ms - START_MS, one.unsure_ms) == (3_600_000, 3_540_000)


def test_first_start_is_no_interruption() -> None:
    lines = told((0, "service.starting", "service:db", {"node": "vapp1"}), started(1, "service:db", "vapp1"))
    assert find_interruptions(lines) == ()


def test_daemon_that_is_lost_alone_takes_no_service_away() -> None:
    lines = told(
        started(0, "service:db", "vapp1"),
        (9, "member.lost", "vapp1", {"text": "its daemon did not come back in time"}),
        (12, "service.stopped", "service:db", {"node": "vapp1"}),
        started(13, "service:db", "vapp2"),
    )
    (one,) = find_interruptions(lines)
    assert one.from_ms - START_MS == 12_000


def test_removal_of_a_service_is_not_an_outage_in_a_stored_log():
    lines = told(
        started(0, "service:web", "vapp1"),
        (5, "service.stopping", "service:web", {"node": "vapp1", "cause": Cause(CauseKind.CONFIG, "2")}),
        (6, "service.forgotten", "service:web", {}),
    )
    assert find_interruptions(read_lines(b"".join(map(encode_line, lines)))) == ()
