"""What others hear late, or never: each case is one that a simulated cluster has shown."""

from standfast.ledger.absences import exclude_removed_nodes
from standfast.ledger.interruptions import find_interruptions
from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, started, told
from standfast.ledger.tests.test_unseen_ends import DB, RUNS, Entry, lost, of_log, own, spans
from standfast.wire.ledger import (
    DAEMON_STARTED,
    DAEMONLESS,
    FAILED_ALONE,
    MISSED,
    STARTED_ALONE,
    STOPPED_ALONE,
    WOKE,
    Cause,
    CauseKind,
)

STOPS = (10.0, "service.stopping", DB, {"node": "vapp1"})


def starting(at_s: float, node: str) -> Entry:
    return at_s, "service.starting", DB, {"node": node}


def test_start_whose_message_another_loss_held_up_ended_the_interruption_when_it_ran() -> None:
    late = own(14.1, STARTED_ALONE, DB, "vapp2", silent_ms=2600)
    assert spans(RUNS, STOPS, starting(11, "vapp2"), started(14, DB, "vapp2"), late) == [(10, 11.5, 0)]


def test_failure_that_the_log_could_not_take_began_when_its_node_saw_it() -> None:
    failed = own(20, FAILED_ALONE, DB, "vapp1", silent_ms=8000, unsure_ms=3000, text="no answer")
    stopped = own(20.1, STOPPED_ALONE, DB, "vapp1")
    assert spans(RUNS, failed, stopped, started(30, DB, "vapp2")) == [(12, 30, 3)]
    heard = (20.1, "service.recoverable", DB, {"node": "vapp1", "words": "no answer", "unsure_ms": 3000})
    (one,) = find_interruptions(told(RUNS, failed, heard, started(30, DB, "vapp2")))
    assert (one.first.event, len(one.lines)) == ("service.recoverable", 2)


def test_start_of_which_only_a_dead_daemon_knew_may_have_made_the_interruption_shorter() -> None:
    back = own(15, DAEMON_STARTED, "vapp2", "vapp2", took_ms=3000)
    (one,) = find_interruptions(told(RUNS, STOPS, starting(11, "vapp2"), back, started(16, DB, "vapp2")))
    assert (one.from_ms - START_MS, one.less_ms) == (10_000, 5000)


def test_service_runs_until_its_node_hears_that_it_is_to_stop() -> None:
    back = own(14, DAEMON_STARTED, "vapp1", "vapp1", took_ms=4500)
    alone = own(14.5, STOPPED_ALONE, DB, "vapp1")
    assert spans(RUNS, STOPS, back, alone, started(20, DB, "vapp1")) == [(14.5, 20, 0)]
    online = (15.0, "member.online", "vapp1", {})
    (one,) = find_interruptions(told(RUNS, STOPS, back, online, started(20, DB, "vapp1")))
    assert one.less_ms == 5000


def test_service_that_runs_again_after_a_standstill_and_then_stops_is_interrupted_twice() -> None:
    woke, stopped = own(15, WOKE, "vapp1", "vapp1", silent_ms=5000), own(16, STOPPED_ALONE, DB, "vapp1")
    assert spans(RUNS, lost(13), woke, stopped, started(20, DB, "vapp2")) == [(10, 15, 0), (16, 20, 0)]


def test_of_two_halves_that_write_a_history_each_the_node_itself_dates_its_end() -> None:
    lines = [
        of_log("1.1.9.0", 10, "service.started", DB, node="vapp1"),
        of_log("2.3.1.0", 20, "fence.awaited", "vapp1"),
        of_log("2.4.2.0", 21, "member.online", "vapp1"),
        of_log("2.4.2.1", 21, "service.started", DB, node="vapp1"),
        of_log("2.3.5.0", 40, "service.starting", DB, node="vapp2"),
        of_log("2.3.6.0", 41, "service.started", DB, node="vapp2"),
    ]
    (one,) = find_interruptions(lines)
    assert (one.from_ms, one.unsure_ms) == (40_000, 19_000)


def test_order_to_stop_from_a_half_that_the_node_did_not_follow_was_none() -> None:
    failed = {"node": "vapp1", "text": "no answer"}
    lines = [
        of_log("1.1.9.0", 10, "service.started", DB, node="vapp1"),
        of_log("2.3.10.0", 20, "service.stopping", DB, node="vapp1"),
        of_log("2.4.10.0", 20.1, "member.lost", "vapp2", text=UNANSWERED),
        of_log("2.4.20.0", 60, "service.recoverable", DB, **failed),
    ]
    (one,) = find_interruptions(lines)
    assert one.from_ms == 60_000


def test_machine_that_was_back_before_it_was_missed_died_any_time_before() -> None:
    back = own(14, DAEMON_STARTED, "vapp1", "vapp1", took_ms=2000, unsure_ms=2000)
    assert spans(RUNS, lost(13), back, started(20, DB, "vapp2")) == [(13, 20, 1)]


def test_machine_that_its_fencing_brings_back_at_once_died_when_it_fell_silent() -> None:
    silent = (13.0, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 2000})
    fenced = (13.2, "fence.done", "vapp1", {"node": "vapp2", "text": "agent"})
    back = own(16, DAEMON_STARTED, "vapp1", "vapp1", took_ms=6000, unsure_ms=6000)
    assert spans(RUNS, silent, fenced, started(14, DB, "vapp2"), back) == [(11, 14, 0)]


def test_machine_without_its_daemon_tells_nothing_of_its_services_when_it_is_missed() -> None:
    missed = own(30, MISSED, "vapp1", "vapp2", silent_ms=3000, text=DAEMONLESS)
    again = own(40, "quorum.regained", "vapp2", "vapp2")
    cause = Cause(CauseKind.NODE, "vapp1")
    found = (40.5, "service.stopped", DB, {"node": "vapp1", "cause": cause})
    assert spans(RUNS, missed, again, found, started(50, DB, "vapp2")) == [(27, 50, 27)]


def test_guest_that_stood_still_on_the_node_that_it_left_was_away_for_up_to_that_time() -> None:
    migrates = (10.0, "service.migrating", DB, {"node": "vapp2", "text": "from vapp1 to vapp2: it has to"})
    assert spans(RUNS, migrates, lost(15), started(16, DB, "vapp2")) == [(16, 16, 4.5)]


def test_service_that_a_new_cluster_did_not_find_has_not_ended_with_its_node_later() -> None:
    lines = [
        of_log("1.1.9.0", 10, "service.started", DB, node="vapp1"),
        of_log("2.4.1.0", 60, "fence.awaited", "vapp2"),
        of_log("2.4.2.0", 61, "member.online", "vapp1"),
        of_log("3.5.6.0", 70, "member.lost", "vapp1", text=UNANSWERED),
        of_log("3.5.9.0", 80, "service.started", DB, node="vapp2"),
    ]
    (one,) = find_interruptions(lines)
    assert (one.from_ms, one.until_ms, one.unsure_ms) == (61_000, 80_000, 51_000)


def test_report_names_the_services_that_nobody_watched_while_their_daemon_was_away() -> None:
    away = (10.0, "member.away", "vapp1", {})
    back = own(40, DAEMON_STARTED, "vapp1", "vapp1", took_ms=30_500)
    online = (41.0, "member.online", "vapp1", {})
    lines = told(RUNS, started(1, "service:web", "vapp2"), away, back, online)
    page = build_report(lines, START_MS, START_MS + 60_000)
    assert [(one.node, one.unwatched) for one in page.absences] == [("vapp1", (DB,))]
    assert page.outages == ()
    alone = build_report(told(RUNS, back, online), START_MS, START_MS + 60_000).absences
    assert [(one.why, one.from_ms - START_MS) for one in alone] == [("its daemon was not running", 9500)]


def test_node_that_was_taken_out_long_ago_is_not_missed() -> None:
    lines = told(
        (1.0, "member.left", "old", {}), (2.0, "member.left", "vapp2", {}), (9.0, "member.left", "new", {})
    )
    kept = exclude_removed_nodes(lines, {"vapp2"}, START_MS + 5000)
    assert [line.subject for line in kept] == ["vapp2", "new"]
