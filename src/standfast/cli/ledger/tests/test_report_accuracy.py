"""Reports show unknown time as unknown, group a crash loop, and attribute events to the right service."""

import random
from pathlib import Path

import msgspec
import pytest
from msgspec import json
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.cli.ledger.query_context import FactsAtTime
from standfast.cli.ledger.report import build_report_document
from standfast.cli.ledger.tests.test_report import keep, run
from standfast.cli.ledger.why import explain_service, summarize_services
from standfast.cli.tests.daemon_double import Answers, seen, service
from standfast.cluster.explanation.ledger_lines import build_initial_lines
from standfast.cluster.tests.test_request_forecast import known_after
from standfast.console.pages.timeline import TimelineReport, build_chart
from standfast.console.pages.timeline_events import list_events
from standfast.ledger.last_states import find_last_states
from standfast.ledger.report import build_report
from standfast.ledger.service_location import find_freeze_requester
from standfast.ledger.tests.small_ledgers import START_MS, night, started, told
from standfast.monitoring.history_metrics import build_history_samples, compute_history_statistics
from standfast.wire.control.protocol import encode_answer
from standfast.wire.endpoints import EndpointStatus
from standfast.wire.ledger import Cause, CauseKind, LedgerLine, encode_line

DB, WEB = "service:db", "service:web"
FROZEN = told(
    started(0, DB, "vapp1"),
    started(0, WEB, "vapp1"),
    (1, "member.online", "vapp2", {}),
    (1, "member.online", "vapp3", {}),
    (10, "service.frozen", DB, {}),
    (47, "service.unfrozen", DB, {}),
    (48, "service.recoverable", DB, {"node": "vapp1", "unsure_ms": 40_000}),
    started(48.1, DB, "vapp1"),
)


def test_frozen_window_is_unknown(tmp_path: Path) -> None:
    _, out, _ = run(keep(tmp_path, FROZEN), "--since", "20s", "--until", "20s")
    assert f"{DB}: no interruption recorded; state unknown for 20 s" in out
    assert "20 s unknown: frozen, so not monitored" in out
    assert f"not interrupted: {WEB}\n" in out


def test_unknown_time_reaches_totals_html_console_and_metrics(tmp_path: Path) -> None:
    assert "interrupted once, 0.1 s; state unknown for 40 s" in run(keep(tmp_path, FROZEN))[1]
    assert "<td>37 s</td><td>frozen" in run(tmp_path, "--html", "-")[1]
    story = msgspec.json.decode(run(tmp_path, "--json")[1], type=TimelineReport)
    assert build_chart(story).lanes[0].word == "down 0.1 s, unknown 40 s"
    assert "was in an unknown state for 37 s" in [event.text for event in list_events(story)]
    for lines, seconds in ((FROZEN, 40), (FROZEN[:5], 50)):
        samples = build_history_samples(
            compute_history_statistics(lines), seen(service(DB, "started", "vapp1")), START_MS + 60_000
        )
        assert {value for name, _, value in samples if name.endswith("unknown_seconds")} == {seconds}


def test_time_without_a_daemon_is_unknown() -> None:
    lines = told(started(0, DB, "vapp1"), (5, "member.away", "vapp1", {}), (25, "member.online", "vapp1", {}))
    assert [one.ms for one in build_report(lines, START_MS, START_MS + 60_000).unknown] == [20_000]


@pytest.mark.parametrize("seed", range(20))
def test_unknown_time_is_counted_once(seed: int) -> None:
    rng = random.Random(seed)
    entries, unsure, down = [started(0, DB, "vapp1")], set(), set()
    for at in range(10, 100, 10):
        back, length = rng.randrange(25), rng.randrange(1, 9)
        entries += [
            (at, "service.recoverable", DB, {"unsure_ms": back * 1000}),
            started(at + length, DB, "vapp1"),
        ]
        unsure.update(range(at - back, at))
        down.update(range(at, at + length))
    found = build_report(told(*entries), START_MS + 15_000, START_MS + 75_000).unknown
    assert sum(one.ms for one in found) == 1000 * len((unsure - down) & set(range(15, 75)))


def test_past_window_uses_what_was_learned_later(tmp_path: Path) -> None:
    _, out, _ = run(keep(tmp_path, list(night())), "--since", "4s", "--until", "35s")
    assert f"{DB}: interrupted once, 5.0 s up to the end of this period" in out
    assert "still down" not in out
    assert "waiting to be fenced" not in run(tmp_path, "--until", "30s")[1]


def test_crash_loop_is_one_incident(tmp_path: Path) -> None:
    entries = [started(0, DB, "vapp1")]
    for at in (*range(1, 12), 55):
        words = "no memory" if at == 5 else "bad setting"
        entries += [(at, "service.recoverable", DB, {"words": words}), started(at + 0.5, DB, "vapp1")]
    _, out, _ = run(keep(tmp_path, told(*entries)))
    assert "failed 11 times in 10 s, down for 5.5 s: bad setting" in out
    assert (out.count("bad setting"), out.count("no memory")) == (2, 1)
    page = json.decode(run(tmp_path, "--json")[1])
    assert (len(page["outages"]), [one["count"] for one in page["incidents"]]) == (12, [11, 1])


def test_report_of_one_service_omits_problems_of_others(tmp_path: Path) -> None:
    status = seen(service(DB, "stopped", None, "no node"), service(WEB, "stopped", None, "no disk"))
    answer = encode_answer(status)
    past = build_report_document(
        str(tmp_path), lambda _: answer, (FROZEN, None), (START_MS, START_MS + 60_000), WEB
    )
    assert [note for note in past.now if note.startswith("service:")] == [f"{WEB}: no disk"]
    assert past.page.unknown == ()


def test_steps_of_a_dependency_name_it() -> None:
    lines = told(
        started(0, DB, "vapp1"),
        started(0, WEB, "vapp2"),
        (5, "service.recoverable", DB, {"node": "vapp1", "words": "no memory"}),
        (6, "service.starting", DB, {"node": "vapp3"}),
        (6, "service.stopping", WEB, {"node": "vapp2", "cause": Cause(CauseKind.SERVICE, DB)}),
        started(8, WEB, "vapp2"),
    )
    known = FactsAtTime(at_ms=START_MS + 9000, is_past=True, lines=tuple(lines), services=(DB, WEB), notes=())
    found = explain_service(Answers(), known, WEB)
    cause = f"{DB} failed on vapp1: no memory"
    assert [step.text for step in found.steps[:3]] == [
        cause,
        f"{DB} starts on vapp3",
        "it has to stop on vapp2",
    ]
    assert found.sentence.endswith(cause)
    assert build_report(lines, START_MS, known.at_ms, WEB).outages[0].why == cause


@pytest.mark.parametrize("index", [1, 3])
def test_freeze_ends_at_a_cold_start_unless_it_is_restored(index: int) -> None:
    cold = LedgerLine(id=f"2.9.{index}.0", at_ms=START_MS + 20_000, event="member.joined", subject="vapp1")
    restored = replace(FROZEN[4], id="2.9.5.0", at_ms=START_MS + 21_000)
    for later, is_frozen in (([], True), ([cold], False), ([cold, restored], True)):
        lines = [*FROZEN[:5], *later]
        compacted = find_last_states([], b"".join(map(encode_line, lines)), START_MS + 60_000)
        assert (
            bool(find_freeze_requester(lines, DB)) is bool(find_freeze_requester(compacted, DB)) is is_frozen
        )


def test_service_that_stays_frozen_after_a_power_loss_is_reported_as_stopped() -> None:
    state = known_after(f"service {DB}", "begin", f"ask -Z {DB} by=1")
    boot = LedgerLine(
        id="b", at_ms=START_MS + 20_000, event="daemon.started", subject="vapp1", unsure_ms=9, told_by="vapp1"
    )
    lines = (*FROZEN[:5], boot, *build_initial_lines(replace(state, index=1), START_MS + 21_000))
    known = FactsAtTime(at_ms=START_MS + 30_000, is_past=True, lines=lines, services=(DB,), notes=())
    sentence = explain_service(Answers(), known, DB).sentence
    assert sentence.startswith(f"{DB} was stopped")
    assert sentence.endswith("had frozen it")


def test_service_with_a_stopped_resource_runs_only_partly() -> None:
    row = replace(service(DB, "started", "vapp1"), partial=True, because="a resource is stopped")
    status = assess_status(seen(row))
    known = FactsAtTime(
        at_ms=START_MS, is_past=False, lines=tuple(FROZEN), services=(DB,), notes=(), status=status
    )
    assert summarize_services(known)[DB].endswith("; it runs only partly: a resource is stopped")


@pytest.mark.parametrize(
    ("endpoints", "note"),
    [
        (
            (EndpointStatus(name="sql", target="db:5432", condition="checking", checks=()),),
            "it is still starting",
        ),
        ((), "it was restarted after repeated failures"),
    ],
)
def test_unconfirmed_start_has_a_note(endpoints: tuple[EndpointStatus, ...], note: str) -> None:
    row = replace(service(DB, "started", "vapp1"), is_warming_up=True, endpoints=endpoints)
    status = assess_status(seen(row))
    known = FactsAtTime(
        at_ms=START_MS, is_past=False, lines=tuple(FROZEN), services=(DB,), notes=(), status=status
    )
    assert note in summarize_services(known)[DB]


def test_configuration_change_is_listed_once_and_its_move_is_planned(tmp_path: Path) -> None:
    lines = told(
        started(0, DB, "vapp1"),
        (
            9,
            "operator.asked",
            "c",
            {"request": "r1", "text": "use version 2", "operator": "anna: ccs_tool update"},
        ),
        (10, "config.activated", "c", {"text": "version 1 to 2", "cause": Cause(CauseKind.REQUEST, "r1")}),
        (11, "service.stopping", DB, {"node": "vapp1", "cause": Cause(CauseKind.PREFERENCE, "vapp2")}),
        started(14, DB, "vapp2"),
    )
    node = keep(tmp_path, lines)
    assert run(node)[1].count("ccs_tool update") == run(node, "--html", "-")[1].count("ccs_tool update") == 1
    report = json.decode(run(node, "--json")[1], type=TimelineReport)
    assert [event.badge.word for event in list_events(report)] == ["Planned", "Configuration"]


def test_missing_copy_is_shown_under_its_clone(tmp_path: Path) -> None:
    lines = told(
        *(started(0, f"copy:db@vapp{number}", f"vapp{number}") for number in (1, 2)),
        (10, "service.recoverable", "copy:db@vapp2", {"node": "vapp2", "words": "it crashed"}),
        started(31, "copy:db@vapp2", "vapp2"),
    )
    node = keep(tmp_path, lines)
    out = run(node)[1]
    assert f"{DB}: degraded once, 21 s\n" in out
    assert "21 s with 1 of 2 copies: it crashed (the copy on vapp2)" in out
    assert "interrupted" not in out
    (event,) = list_events(json.decode(run(node, "--json")[1], type=TimelineReport))
    assert (event.subject, event.text, event.badge.word) == ("db", "ran 1 of 2 copies for 21 s", "Degraded")
