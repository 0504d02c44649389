"""Interruptions whose beginning nobody saw: what nodes tell later dates them."""

import pytest

from standfast.ledger.absences import find_absences
from standfast.ledger.causes import trace_causes
from standfast.ledger.interruptions import MISSED_MS, find_interruptions
from standfast.ledger.migration import migrate_line
from standfast.ledger.report import build_report
from standfast.ledger.sentences import describe_root_cause
from standfast.ledger.service_location import locate_service
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, started, told
from standfast.wire.ledger import (
    DAEMON_STARTED,
    MISSED,
    PART_DOWN,
    PARTS_RUN,
    PARTS_STOP,
    STARTED_ALONE,
    STOPPED_ALONE,
    WOKE,
    Cause,
    CauseKind,
    LedgerLine,
)
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import ReasonCode

Entry = tuple[float, str, str, dict[str, object]]

DB = "service:db"
RUNS = started(0, DB, "vapp1")


def lost(at_s: float, node: str = "vapp1") -> Entry:
    return at_s, "member.lost", node, {"text": UNANSWERED, "silent_ms": 3000, "unsure_ms": 500}


def own(at_s: float, event: str, subject: str, node: str, **fields: object) -> Entry:
    return at_s, event, subject, {"node": node, "told_by": node, **fields}


def spans(*entries: Entry) -> list[tuple[float, float | None, float]]:
    """From when to when, and how much earlier it may have begun, in seconds."""
    return [
        (
            (one.from_ms - START_MS) / 1000,
            None if one.until_ms is None else (one.until_ms - START_MS) / 1000,
            one.unsure_ms / 1000,
        )
        for one in find_interruptions(told(*entries))
    ]


def test_node_that_was_cut_off_served_until_it_noticed() -> None:
    stopped = own(14, STOPPED_ALONE, DB, "vapp1", text="no quorum")
    assert spans(RUNS, lost(13), stopped, started(20, DB, "vapp2")) == [(14, 20, 0)]


def test_node_that_was_cut_off_and_fenced_served_until_then() -> None:
    fenced = (16.0, "fence.done", "vapp1", {"node": "vapp2"})
    back = own(40, DAEMON_STARTED, "vapp1", "vapp1", took_ms=25_000, silent_ms=14_000, unsure_ms=11_000)
    assert spans(RUNS, lost(13), fenced, started(20, DB, "vapp2"), back) == [(16, 20, 1)]


def test_dead_node_was_dead_when_it_was_missed() -> None:
    fenced = (16.0, "fence.done", "vapp1", {"node": "vapp2"})
    back = own(40, DAEMON_STARTED, "vapp1", "vapp1", took_ms=31_000, silent_ms=20_000, unsure_ms=11_000)
    assert spans(RUNS, lost(13), fenced, started(20, DB, "vapp2"), back) == [(10, 20, 0.5)]


def test_node_that_stood_still_and_was_not_fenced_goes_on_with_its_service() -> None:
    woke = own(15, WOKE, "vapp1", "vapp1", silent_ms=5000)
    assert spans(RUNS, lost(13), woke, (15.1, "member.online", "vapp1", {})) == [(10, 15, 0.5)]


def test_node_that_was_only_not_heard_has_served_all_the_time() -> None:
    assert spans(RUNS, lost(13), (15, "member.online", "vapp1", {})) == []


def test_short_standstill_may_have_been_that_of_the_daemon_alone() -> None:
    assert spans(RUNS, own(10, WOKE, "vapp1", "vapp1", silent_ms=900)) == [(10, 10, 0.9)]


def test_service_that_stops_as_its_node_wakes_was_away_before() -> None:
    stops = (10.0, "service.stopping", DB, {"node": "vapp1"})
    woke = own(10, WOKE, "vapp1", "vapp1", silent_ms=4000)
    assert spans(RUNS, stops, woke, started(12, DB, "vapp1")) == [(10, 12, 4)]


def test_power_that_all_have_lost_is_dated_by_the_last_sign_of_life() -> None:
    back = own(100, DAEMON_STARTED, "vapp1", "vapp1", took_ms=60_000, silent_ms=49_000, unsure_ms=11_000)
    assert spans(RUNS, back, started(102, DB, "vapp1")) == [(51, 102, 11)]


def test_death_without_a_quorum_is_dated_by_those_who_missed_the_node() -> None:
    missed = own(14, MISSED, "vapp1", "vapp2", silent_ms=3000, unsure_ms=500)
    again = own(60, "quorum.regained", "vapp2", "vapp2")
    assert spans(RUNS, missed, again, lost(60.1), started(62, DB, "vapp2")) == [(11, 62, 0.5)]


def test_death_is_unsure_where_the_only_other_node_stood_still() -> None:
    woke = own(20, WOKE, "vapp2", "vapp2", silent_ms=9000)
    assert spans(RUNS, woke, lost(20.2), started(22, DB, "vapp2")) == [(17.2, 22, 9.5)]


def test_end_while_the_daemon_was_away_is_unsure_since_then() -> None:
    starts = own(30, DAEMON_STARTED, "vapp1", "vapp1", took_ms=8000)
    found = (31.0, "service.stopped", DB, {"node": "vapp1"})
    assert spans(RUNS, starts, found, started(33, DB, "vapp1")) == [(31, 33, 9)]


def test_daemon_that_has_come_back_vouches_for_what_runs() -> None:
    starts = own(30, DAEMON_STARTED, "vapp1", "vapp1", took_ms=8000)
    online = (31.0, "member.online", "vapp1", {})
    ends = (500.0, "service.stopping", DB, {"node": "vapp1"})
    assert spans(RUNS, starts, online, ends, started(501, DB, "vapp1")) == [(500, 501, 0)]


def test_death_of_a_node_that_had_to_be_fenced_anyhow_is_unsure_since_then() -> None:
    victim = (10.0, "fence.victim", "vapp1", {"text": "its daemon did not come back in time"})
    stopped = (15.0, "service.stopped", DB, {"node": "vapp1"})
    assert spans(RUNS, victim, stopped, started(16, DB, "vapp2")) == [(15, 16, 5)]


def test_first_start_that_takes_two_tries_is_no_interruption_unless_it_never_runs() -> None:
    first = (0.0, "service.starting", DB, {"node": "vapp1"})
    failed = (1.0, "service.recoverable", DB, {"node": "vapp1", "words": "no such file"})
    assert spans(first, failed, started(5, DB, "vapp2")) == []
    assert spans(first, failed) == [(1, None, 0)]
    assert spans((0.0, "service.stopped", DB, {}), (1.0, "service.starting", DB, {}), RUNS) == []


def test_service_that_is_taken_out_of_the_configuration_is_not_missed_but_one_that_was_down_was() -> None:
    removed = (20.0, "service.forgotten", DB, {})
    by_config = (19.0, "service.stopping", DB, {"node": "vapp1", "cause": Cause(CauseKind.CONFIG, "2")})
    alone = own(10, STOPPED_ALONE, DB, "vapp1")
    assert spans(RUNS, alone, removed) == [(10, 20, 0)]
    assert spans(RUNS, removed) == []
    assert spans(RUNS, by_config, removed) == []


def of_log(place: str, at_s: float, event: str, subject: str, **fields: str) -> LedgerLine:
    return migrate_line(LedgerLine(id=place, at_ms=int(at_s * 1000), event=event, subject=subject, **fields))


def test_log_that_begins_anew_has_to_find_its_services() -> None:
    lines = [
        of_log("1.1.9.0", 10, "service.started", DB, node="vapp1"),
        of_log("2.4.2.0", 60, "member.online", "vapp2"),
        of_log("2.4.5.0", 62, "service.starting", DB, node="vapp2"),
        of_log("2.4.6.0", 63, "service.started", DB, node="vapp2"),
    ]
    (one,) = find_interruptions(lines)
    assert (one.from_ms, one.until_ms, one.unsure_ms) == (62_000, 63_000, 52_000)
    lines[2:] = [of_log("2.4.5.0", 62, "service.forgotten", DB)]
    (one,) = find_interruptions(lines)
    assert (one.from_ms, one.until_ms) == (62_000, 62_000)


def test_of_two_nodes_that_have_lost_each_other_the_one_that_joins_again_was_wrong() -> None:
    lines = [
        of_log("1.1.9.0", 10, "service.started", DB, node="vapp1"),
        of_log("1.2.10.0", 20, "member.lost", "vapp2", text=UNANSWERED),
        of_log("1.3.10.0", 20.1, "member.lost", "vapp1", text=UNANSWERED),
        of_log("2.4.14.0", 30, "member.joined", "vapp2"),
    ]
    assert find_interruptions(lines) == ()


def test_loss_that_the_log_did_not_go_on_from_was_none() -> None:
    lines = [
        of_log("1.1.9.0", 10, "service.started", DB, node="vapp1"),
        of_log("1.3.10.0", 20, "member.lost", "vapp1", text=UNANSWERED),
        of_log("1.4.10.0", 21, "member.away", "vapp2"),
    ]
    assert find_interruptions(lines) == ()


def test_node_that_fences_was_not_lost() -> None:
    fenced = (15.0, "fence.done", "vapp2", {"node": "vapp1"})
    assert spans(RUNS, lost(13), fenced) == []


def test_node_that_stops_a_service_as_it_was_asked_was_not_lost() -> None:
    stops = (15.0, "service.stopping", DB, {"node": "vapp1"})
    assert spans(RUNS, lost(13), stops, started(16, DB, "vapp2")) == [(15, 16, 0)]


def test_node_that_was_lost_tells_why_when_it_is_back() -> None:
    ended = own(9, "daemon.ended", "vapp1", "vapp1", text="vapp1: corosync is gone; start it again")
    earlier = own(1, "daemon.ended", "vapp1", "vapp1", text="an operator asked for it")
    lines = told(RUNS, earlier, ended, lost(13), started(20, DB, "vapp2"))
    (one,) = find_interruptions(lines)
    assert (
        describe_root_cause(trace_causes(one.first, lines)) == "the daemon of vapp1 exited: corosync is gone"
    )
    assert (
        describe_root_cause(trace_causes(lines[3], lines[:2] + lines[3:]))
        == "vapp1 was lost: its machine does not answer"
    )


def test_parts_that_a_new_configuration_replaces_are_an_interruption() -> None:
    activated = (9.9, "config.activated", "c", {"text": "version 1 to 2"})
    lines = told(RUNS, activated, own(10, PARTS_STOP, DB, "vapp1"), own(10.4, PARTS_RUN, DB, "vapp1"))
    (one,) = find_interruptions(lines)
    assert (one.compute_duration_ms(0), one.source, one.target) == (400, "vapp1", "vapp1")
    assert describe_root_cause(trace_causes(one.first, lines)) == "cluster.conf changed from version 1 to 2"
    assert find_interruptions(told(RUNS, own(10.4, PARTS_RUN, DB, "vapp1"))) == ()


@pytest.mark.parametrize(("first_s", "second_s", "versions"), [(1, 10.01, "2 to 3"), (9.9, 10.5, "1 to 2")])
def test_replaced_parts_are_traced_to_the_nearest_activation(first_s, second_s, versions) -> None:
    first = (first_s, "config.activated", "c", {"text": "version 1 to 2"})
    second = (second_s, "config.activated", "c", {"text": "version 2 to 3"})
    lines = told(RUNS, first, own(10, PARTS_STOP, DB, "vapp1"), second)
    cause = describe_root_cause(trace_causes(lines[2], lines))
    assert cause == f"cluster.conf changed from version {versions}"


@pytest.mark.parametrize(("failed_s", "begun_s", "unsure_s"), [(38.3, 10, 1), (100, 100, 0)])
def test_first_check_after_an_unfenced_return_finds_what_was_killed(failed_s, begun_s, unsure_s) -> None:
    reason = encode_reason(ReasonCode.KILLED(node="vapp2"))
    failure = {"node": "vapp1", "cause": Cause(CauseKind.FAILURE, DB)}
    assert spans(
        RUNS,
        (10, "member.lost", "vapp1", {"reason": reason, "has_fields": True}),
        own(37.5, DAEMON_STARTED, "vapp1", "vapp1", took_ms=28_500),
        (38, "member.online", "vapp1", {}),
        (failed_s, "service.recoverable", DB, failure),
        started(101, DB, "vapp1"),
    ) == [(begun_s, 101, unsure_s)]


def test_start_that_the_others_hear_of_later_ended_when_its_node_says() -> None:
    stops = (10.0, "service.stopping", DB, {"node": "vapp1"})
    assert spans(RUNS, stops, own(11, STARTED_ALONE, DB, "vapp2"), started(14, DB, "vapp2")) == [(10, 11, 0)]


def test_service_that_is_found_stopped_was_ended_by_what_its_node_went_through() -> None:
    back = own(40, DAEMON_STARTED, "vapp1", "vapp1", took_ms=31_000, silent_ms=20_000, unsure_ms=11_000)
    found = (41.0, "service.stopped", DB, {"node": "vapp1", "text": "its machine was restarted"})
    lines = told(RUNS, back, found)
    assert describe_root_cause(trace_causes(lines[2], lines)) == "vapp1 lost power or was reset"


def test_service_that_died_while_its_daemon_was_away_may_have_done_so_since_then() -> None:
    away = (10.0, "member.away", "vapp1", {})
    victim = (20.0, "fence.victim", "vapp1", {"text": "its daemon did not come back in time"})
    fenced = (22.0, "service.stopped", DB, {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp1")})
    assert spans(RUNS, away, victim, fenced, started(23, DB, "vapp2")) == [(22, 23, 12)]


def test_service_on_a_node_that_another_part_of_the_cluster_has_taken_in_ended_before_its_fencing() -> None:
    victim = (10.0, "fence.victim", "vapp1", {"text": UNANSWERED})
    elsewhere = ((10.5, "member.online", "vapp1", {}), started(10.5, DB, "vapp1"))
    fenced = (15.0, "service.stopped", DB, {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp1")})
    assert spans(RUNS, victim, *elsewhere, fenced, started(16, DB, "vapp2")) == [(15, 16, 4.5)]


def test_guest_that_did_not_arrive_may_have_ended_since_it_left_on_either_node() -> None:
    migrates = (10.0, "service.migrating", DB, {"node": "vapp2", "text": "from vapp1 to vapp2: it has to"})
    again = (11.0, "service.migrating", DB, {"node": "vapp2", "text": "on vapp2: its machine was restarted"})
    lost_on_the_way = (14.0, "service.stopped", DB, {"node": "vapp2", "text": "it did not arrive"})
    assert spans(RUNS, migrates, again, lost_on_the_way, started(15, DB, "vapp1")) == [(14, 15, 4)]
    stopped = own(12, STOPPED_ALONE, DB, "vapp1", text="no quorum")
    assert spans(RUNS, migrates, stopped, started(15, DB, "vapp2")) == [(12, 15, 0)]


MIGRATES = (10.0, "service.migrating", DB, {"node": "vapp2", "text": "from vapp1 to vapp2: it has to"})


def test_guest_on_its_way_to_a_node_that_is_lost_may_not_have_left_yet() -> None:
    assert spans(RUNS, MIGRATES, lost(13, "vapp2"), started(14, DB, "vapp1")) == []


def test_guest_on_its_way_stands_still_with_the_node_that_it_leaves() -> None:
    woke = own(12, WOKE, "vapp1", "vapp1", silent_ms=900)
    assert spans(RUNS, MIGRATES, woke, started(13, DB, "vapp2")) == [(12, 12, 0.9)]


def test_guest_that_is_down_does_not_run_because_the_cluster_says_where_it_goes() -> None:
    later = (14.0, "service.migrating", DB, {"node": "vapp2", "text": "on vapp2: it did not run on vapp1"})
    assert spans(RUNS, lost(13), later, started(20, DB, "vapp2")) == [(10, 20, 0.5)]


def test_loss_that_the_log_could_not_tell_at_once_is_dated_by_who_missed_the_node() -> None:
    late = own(33.1, MISSED, "vapp1", "vapp2", silent_ms=13_000, unsure_ms=500)
    back = (50.0, "member.online", "vapp1", {})
    again = (started(60, DB, "vapp1"), lost(100), started(110, DB, "vapp2"))
    assert spans(RUNS, lost(33), late, started(40, DB, "vapp2"), back, *again)[0] == (20.1, 40, 0.5)
    assert spans(RUNS, lost(33), late, started(40, DB, "vapp2"), back, *again)[-1] == (97, 110, 0.5)


def test_service_that_a_lost_node_has_stopped_does_not_run_when_the_node_is_back() -> None:
    woke = own(13.5, WOKE, "vapp1", "vapp1", silent_ms=3500)
    stopped = own(13.6, STOPPED_ALONE, DB, "vapp1", text="no quorum")
    online = (20.0, "member.online", "vapp1", {})
    assert spans(RUNS, lost(13), woke, stopped, online, started(21, DB, "vapp1")) == [(10, 21, 0)]


def test_node_that_stood_still_may_have_missed_another_ones_end() -> None:
    lines = (
        own(13, WOKE, "vapp2", "vapp2", silent_ms=4000),
        own(13.1, MISSED, "vapp1", "vapp2", silent_ms=3000, unsure_ms=500),
        own(30, "quorum.regained", "vapp2", "vapp2"),
        lost(30.1),
    )
    assert spans(RUNS, *lines, started(41, DB, "vapp2")) == [(10.1, 41, 4.5)]


def test_node_that_is_missed_again_has_been_gone_since_the_first_time() -> None:
    lines = (
        own(13, MISSED, "vapp1", "vapp2", silent_ms=3000, unsure_ms=500),
        own(20, "quorum.regained", "vapp2", "vapp2"),
        own(23, MISSED, "vapp1", "vapp2", silent_ms=3000, unsure_ms=500),
        (30.1, "fence.awaited", "vapp1", {"text": "it was not there when the cluster started"}),
        (30.2, "member.online", "vapp2", {}),
        (40.0, "service.stopped", DB, {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp1")}),
    )
    assert spans(RUNS, *lines, started(41, DB, "vapp2")) == [(10, 41, 0.5)]


def test_dead_node_that_a_new_cluster_waits_for_was_missed_by_those_who_had_no_quorum() -> None:
    missed = own(13, MISSED, "vapp1", "vapp2", silent_ms=3000, unsure_ms=500)
    again = own(20, DAEMON_STARTED, "vapp2", "vapp2", took_ms=1000)
    regained = own(30, "quorum.regained", "vapp2", "vapp2")
    awaited = (30.1, "fence.awaited", "vapp1", {"text": "it was not there when the cluster started"})
    found = (40.0, "service.stopped", DB, {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp1")})
    rest = (again, regained, awaited, found, started(41, DB, "vapp2"))
    assert spans(RUNS, missed, *rest) == [(10, 41, 0.5)]
    # Whom the cluster itself has lost, misses all others, and they are well.
    assert spans(RUNS, lost(13.1, "vapp2"), missed, *rest) == [(40, 41, 9.9)]


def test_node_that_is_back_was_not_dead_since_others_missed_it_earlier() -> None:
    def missed(at_s: float) -> Entry:
        return own(at_s, MISSED, "vapp1", "vapp2", silent_ms=3000, unsure_ms=500)

    lines = (
        missed(13),
        own(20, "quorum.regained", "vapp2", "vapp2"),
        (20.5, "member.away", "vapp1", {}),
        missed(30),
        own(35, "quorum.regained", "vapp2", "vapp2"),
        (60.0, "member.online", "vapp1", {}),
        started(61, DB, "vapp1"),
        lost(100),
        started(110, DB, "vapp2"),
    )
    assert spans(*lines) == [(97, 110, 0.5)]


def test_service_that_a_new_cluster_does_not_find_on_its_node_has_ended_before() -> None:
    lines = [
        of_log("1.1.9.0", 10, "service.started", DB, node="vapp1"),
        of_log("1.1.10.0", 50, "member.online", "vapp3"),
        of_log("2.4.2.0", 60, "member.online", "vapp1"),
        of_log("2.4.5.0", 70, "service.starting", DB, node="vapp1"),
        of_log("2.4.6.0", 71, "service.started", DB, node="vapp1"),
    ]
    (one,) = find_interruptions(lines)
    assert (one.from_ms, one.until_ms, one.unsure_ms) == (60_000, 71_000, 10_000 + MISSED_MS)
    found = of_log("2.4.2.1", 60, "service.started", DB, node="vapp1")
    assert find_interruptions([*lines[:3], found]) == ()


def test_service_that_nobody_has_seen_since_its_daemon_ended_may_have_ended_long_before_its_node() -> None:
    back = own(10, DAEMON_STARTED, "vapp1", "vapp1", took_ms=4000)
    off = own(60, DAEMON_STARTED, "vapp1", "vapp1", took_ms=20_000, silent_ms=10_000, unsure_ms=10_000)
    assert spans(RUNS, back, off, started(61, DB, "vapp1")) == [(50, 61, 44)]


def test_part_that_is_restarted_in_place_is_an_interruption() -> None:
    why = 'status on redis "db" returned 7 (not running): redis:db: redis does not run'
    lines = told(RUNS, own(10, PART_DOWN, DB, "vapp1", text=why), own(10.4, PARTS_RUN, DB, "vapp1"))
    (one,) = find_interruptions(lines)
    assert (one.compute_duration_ms(0), one.source, one.target) == (400, "vapp1", "vapp1")
    assert (
        describe_root_cause(trace_causes(one.first, lines))
        == "a resource failed on vapp1: redis does not run"
    )
    found = locate_service(lines, DB)
    assert found is not None
    assert [line.event for line in found.in_place] == [PART_DOWN, PARTS_RUN]


def test_part_is_not_down_for_ever_where_its_daemon_was_restarted_meanwhile() -> None:
    down, anew = own(10, PART_DOWN, DB, "vapp1"), own(12, DAEMON_STARTED, "vapp1", "vapp1")
    assert spans(RUNS, down, anew) == [(10, None, 0)]
    assert spans(RUNS, down, anew, (13, "member.online", "vapp1", {})) == [(10, 13, 0)]


def test_node_that_reboots_while_it_is_being_missed_delays_the_detection() -> None:
    """Its corosync restarts the consensus timeout. The power was lost at 20 s, before the timers' 6.6 s."""
    lines = (
        own(30.2, MISSED, "vapp1", "vapp3", silent_ms=6600, unsure_ms=300),
        own(30.2, MISSED, "vapp2", "vapp3", silent_ms=6600, unsure_ms=300),
        own(33.8, DAEMON_STARTED, "vapp1", "vapp1", took_ms=14_000, unsure_ms=14_000),
        own(33.9, "quorum.regained", "vapp3", "vapp3"),
    )
    assert spans(RUNS, *lines, started(35, DB, "vapp3")) == [(30.5, 35, 10.7)]


def test_node_that_reboots_delays_the_detection_of_another_one_too() -> None:
    lines = (
        own(30.2, MISSED, "vapp1", "vapp3", silent_ms=6600, unsure_ms=300),
        own(30.2, MISSED, "vapp2", "vapp3", silent_ms=6600, unsure_ms=300),
        own(33.8, DAEMON_STARTED, "vapp2", "vapp2", took_ms=14_000, unsure_ms=14_000),
        own(33.9, "quorum.regained", "vapp3", "vapp3"),
        lost(34),
        own(34, MISSED, "vapp1", "vapp3", silent_ms=10_400, unsure_ms=300),
    )
    ((from_s, _, unsure_s),) = spans(RUNS, *lines, started(36, DB, "vapp3"))
    assert from_s - unsure_s <= 20 <= from_s


def explain_last_outage(*entries: Entry) -> str:
    lines = told(*entries)
    return describe_root_cause(trace_causes(find_interruptions(lines)[-1].first, lines))


def test_wait_for_a_node_that_returns_unfenced_is_not_why_its_services_had_stopped() -> None:
    lines = (
        (30.0, "fence.awaited", "vapp1", {"text": "it was absent when the cluster started"}),
        own(31, DAEMON_STARTED, "vapp1", "vapp1", took_ms=12_000),
        (31.5, "member.online", "vapp1", {}),
        (32.0, "service.starting", DB, {"node": "vapp2"}),
    )
    assert explain_last_outage(RUNS, *lines, started(33, DB, "vapp2")) == "the daemon of vapp1 started"


def test_move_that_had_to_wait_for_a_start_is_traced_to_the_end_of_the_standby() -> None:
    lines = (
        (9.0, "service.starting", DB, {"node": "vapp1"}),
        (10.0, "node.undrained", "vapp2", {}),
        started(12, DB, "vapp1"),
        (12.1, "service.stopping", DB, {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp2")}),
    )
    assert explain_last_outage(*lines, started(13, DB, "vapp2")) == "vapp2 was taken out of standby"


def test_node_is_absent_from_the_loss_of_corosync_although_its_daemon_exits_later() -> None:
    lines = told(
        RUNS,
        own(20, "corosync.gone", "vapp1", "vapp1"),
        own(55, "daemon.ended", "vapp1", "vapp1"),
        own(80, DAEMON_STARTED, "vapp1", "vapp1", took_ms=25_000),
    )
    (absence,) = find_absences(lines, START_MS, START_MS + 90_000, ())
    assert absence.from_ms == START_MS + 20_000


def test_planned_stop_that_a_power_failure_of_all_nodes_interrupts_is_no_longer_planned() -> None:
    lines = told(
        RUNS,
        (10.0, "node.drained", "vapp1", {}),
        (10.1, "service.stopping", DB, {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp1")}),
        own(40, DAEMON_STARTED, "vapp1", "vapp1", took_ms=29_000, silent_ms=20_000, unsure_ms=9000),
        started(42, DB, "vapp2"),
    )
    (outage,) = build_report(lines, START_MS, START_MS + 60_000).outages
    assert [share.is_planned for share in outage.shares] == [True, False]
    assert outage.shares[1].why == "after the loss of vapp1"


def test_failure_that_a_new_daemon_finds_at_once_may_date_from_the_exit_of_the_old_one() -> None:
    restart = (
        RUNS,
        own(20, DAEMON_STARTED, "vapp1", "vapp1", took_ms=5000),
        (21, "member.online", "vapp1", {}),
    )
    failure = ("service.recoverable", DB, {"node": "vapp1", "cause": Cause(CauseKind.FAILURE, DB)})
    assert spans(*restart, (21.5, *failure)) == [(21.5, None, 6.5)]
    assert spans(*restart, (30, *failure)) == [(30, None, 0)]
