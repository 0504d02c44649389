"""A crash loop is folded when the event log is full, and displaces no other event."""

import pytest
from msgspec.structs import replace

from standfast.ledger.repeated_failures import fold_repeated_failures
from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, night, started, told
from standfast.node.files.ledger import LEDGER_BYTES_MAX, EventLogFiles
from standfast.node.ledger.tests.test_bookkeeper import Book, machine
from standfast.wire.ledger import DAY_MS, FOLDED, encode_line, merge_log_lines, read_lines

WEB = "service:web"


def fold_lines(lines):
    return merge_log_lines(read_lines(fold_repeated_failures(b"".join(map(encode_line, lines)))))


def build_crash_loop(seconds, events=("service.recoverable", "service.starting", "service.started")):
    return [(at_s + n, event, WEB, {"node": "vapp2"}) for at_s in seconds for n, event in enumerate(events)]


def test_report_counts_the_folded_failures_and_calls_their_time_unknown(tmp_path):
    lines = Book(tmp_path, machine("begin", *["check web failed", "time 40000"] * 20)).write()
    lines = [line for line in lines if not line.event.endswith(".alone")]  # written only on a slow machine
    lines = [replace(line, at_ms=START_MS + 1000 * n) for n, line in enumerate(lines)]
    full, folded = (build_report(one, START_MS, START_MS + DAY_MS) for one in (lines, fold_lines(lines)))
    assert folded.outages == (full.outages[0], full.outages[-1])
    (period,) = (one for one in folded.unknown if "it failed 18 more times" in one.why)
    assert (period.from_ms, period.until_ms) == (full.outages[1].from_ms, full.outages[-2].until_ms)


def test_failure_with_a_delayed_report_counts_once():
    cycle = ("fail.alone", "service.recoverable", "service.starting", "service.started")
    folded = fold_lines(told(*build_crash_loop(range(0, 200, 10), cycle)))
    (summary,) = (line for line in folded if line.event == FOLDED)
    kept = sum(line.event == "service.recoverable" for line in folded)
    assert summary.text.startswith(f"it failed {20 - kept} more times")


@pytest.mark.parametrize("event", ["operator.asked", "operator.called", "service.frozen", "member.lost"])
def test_audit_event_within_a_loop_is_kept(event):
    lines = told(
        *build_crash_loop(range(0, 200, 10)), (205, event, WEB, {}), *build_crash_loop(range(210, 400, 10))
    )
    assert [line.event for line in fold_lines(lines) if line.event in (event, FOLDED)] == [
        FOLDED,
        event,
        FOLDED,
    ]


def test_service_that_never_recovers_keeps_its_one_outage():
    lines = told(
        started(0, WEB, "vapp2"),
        *build_crash_loop(range(10, 400, 10), ("service.recoverable", "service.starting")),
    )
    folded = fold_lines(lines)
    (outage,) = build_report(folded, START_MS, START_MS + DAY_MS).outages
    assert (len(folded), outage.from_ms, outage.until_ms) == (8, START_MS + 10_000, None)


def test_restarts_of_a_resource_are_folded_once_and_unreadable_lines_stay():
    lines = told(*build_crash_loop(range(0, 400, 10), ("part.down", "parts.started")))
    folded = fold_repeated_failures(b"later format\n" + b"".join(map(encode_line, lines)))
    assert (folded.splitlines()[0], len(read_lines(folded))) == (b"later format", 7)
    assert fold_repeated_failures(folded) == folded


@pytest.mark.system
def test_loop_that_exceeds_the_size_limit_erases_no_earlier_event(tmp_path):
    ledger = EventLogFiles(tmp_path)
    ledger.add(night())
    for number, line in enumerate(told(*build_crash_loop(range(100, 300_000, 300))), 100):
        ledger.add([replace(line, id=f"1.1.{number}.0", words="x" * (LEDGER_BYTES_MAX // 2000))])
    assert ledger.read(0, START_MS + 99_000) == night()
    assert sum(file.stat().st_size for file in tmp_path.iterdir()) <= LEDGER_BYTES_MAX


def test_crash_loop_of_a_daemon_is_folded_around_an_audit_event():
    cycle = ("daemon.started", "member.online", "daemon.ended", "member.away")
    loop = [(at_s + n, event, "vapp2", {}) for at_s in range(0, 400, 10) for n, event in enumerate(cycle)]
    folded = fold_lines(told(*loop[:80], (195, "operator.called", "vapp2", {}), *loop[80:]))
    half = [*cycle, FOLDED, *cycle]
    assert [line.event for line in folded] == [*half, "operator.called", *half]
    report = build_report(folded, START_MS, START_MS + DAY_MS)
    assert any("its daemon was restarted 18 more times" in one.why for one in report.unknown)
