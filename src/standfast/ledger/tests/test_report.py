from standfast.ledger.report import UNRECORDED_FENCING, Report, build_report
from standfast.ledger.tests.small_ledgers import START_MS, night, told
from standfast.ledger.timeline_rows import build_node_rows, build_service_rows
from standfast.wire.ledger import DAEMON_STARTED, MISSED


def page(since_s: int = 0, until_s: int = 60, service: str = "") -> Report:
    return build_report(night(), START_MS + since_s * 1000, START_MS + until_s * 1000, service)


def test_each_interruption_has_its_reason() -> None:
    assert [(one.service, one.why) for one in page().outages] == [
        ("service:db", "anna from 10.1.4.9 asked to move service:db to vapp1"),
        ("service:db", "vapp1 was lost: its machine does not answer"),
        ("service:web", "web.sh status returned 1: no answer on port 80"),
    ]


def test_fencing_without_a_result_ends_when_its_node_rejoins() -> None:
    lines = told(
        (10, "fence.victim", "vapp1", {}),
        (10, "fence.victim", "vapp2", {}),
        (10, "fence.victim", "vapp3", {}),
        (20, "member.online", "vapp1", {}),
        (20, "member.online", "vapp2", {}),
        (30, "fence.victim", "vapp1", {}),
        (31, "member.online", "vapp1", {}),
        (32, "fence.done", "vapp1", {"text": "agent method single, agent fence_ipmilan"}),
    )
    fencings = build_report(lines, START_MS, START_MS + 60_000).fencings
    assert {
        (one.node, one.ended_ms, one.how == UNRECORDED_FENCING, one.is_cancelled) for one in fencings
    } == {
        ("vapp1", START_MS + 20_000, True, True),
        ("vapp2", START_MS + 20_000, True, True),
        ("vapp3", None, False, False),
        ("vapp1", START_MS + 32_000, False, False),
    }


def test_fencing_has_all_attempts() -> None:
    (one,) = page().fencings
    assert one.ended_ms is not None
    assert (one.node, one.ended_ms - one.from_ms) == ("vapp1", 3000)
    assert [step.text for step in one.attempts] == ["attempt 1 by vapp2 failed: no answer"]


def test_operator_request_is_reported_with_its_command() -> None:
    (deed,) = page().deeds
    assert (deed.operator, deed.command) == ("anna from 10.1.4.9", "clusvcadm -r db -m vapp1")


def test_part_of_the_time_and_one_service_can_be_asked_for() -> None:
    assert [one.service for one in page(since_s=40).outages] == ["service:web"]
    assert [one.service for one in page(service="service:web").outages] == ["service:web"]
    assert page(service="service:web").deeds == ()


def test_quorum_that_was_lost_is_reported_for_each_node() -> None:
    lines = told(
        (1, "quorum.lost", "vapp1", {"text": "it hears no other node"}),
        (35, "quorum.regained", "vapp1", {}),
        (40, "quorum.lost", "vapp2", {"text": "it hears no other node"}),
    )
    found = build_report(lines, START_MS, START_MS + 60_000).blackouts
    assert [(one.node, one.until_ms is None) for one in found] == [("vapp1", False), ("vapp2", True)]


def test_node_was_away_since_it_was_missed_or_has_left_until_it_took_part_again() -> None:
    lines = told(
        (5, MISSED, "vapp2", {"node": "vapp1", "told_by": "vapp1", "silent_ms": 3000}),
        (9, "quorum.regained", "vapp1", {"told_by": "vapp1"}),
        (10, DAEMON_STARTED, "vapp2", {"told_by": "vapp2", "took_ms": 8000, "unsure_ms": 8000}),
        (10.1, "member.away", "vapp2", {}),
        (11, "member.online", "vapp2", {}),
        (20, "member.left", "vapp3", {}),
    )
    found = build_report(lines, START_MS, START_MS + 60_000).absences
    assert [
        (one.node, one.from_ms - START_MS, one.until_ms and one.until_ms - START_MS, one.why) for one in found
    ] == [
        ("vapp2", 2000, 11_000, "lost power or was reset"),
        ("vapp3", 20_000, None, "left the cluster"),
    ]
    (vapp1,) = page().absences
    assert (vapp1.from_ms - START_MS, vapp1.why) == (20_000, "its machine does not answer")


def test_time_line_shows_where_each_service_ran() -> None:
    found = page()
    rows = build_service_rows(night(), found.services, found.outages, found.since_ms, found.until_ms)
    shown = {
        row.name: [((s.from_ms - START_MS) // 1000, s.label if s.is_up else "down") for s in row.stretches]
        for row in rows
    }
    assert shown == {
        "service:db": [(0, "vapp2"), (10, "down"), (10, "vapp1"), (20, "down"), (32, "vapp2")],
        "service:web": [(0, "vapp2"), (50, "down"), (51, "vapp2")],
    }
    (vapp1,) = build_node_rows(night(), found.since_ms, found.until_ms)
    assert [(stretch.is_up, stretch.label) for stretch in vapp1.stretches] == [(False, "lost")]
