"""`report` and `why` claim nothing that their node cannot know, and name services as the user created them."""

import os
from pathlib import Path

from msgspec.structs import replace

from standfast.cli.ledger.query_context import FactsAtTime, QueryContext, load_all_service_facts
from standfast.cli.ledger.report import build_report_document
from standfast.cli.ledger.tests.test_agreement_with_status import (
    COPY,
    DB,
    NODES,
    WEB,
    report_on,
    start_copies,
)
from standfast.cli.ledger.tests.test_report import keep
from standfast.cli.ledger.why import summarize_services
from standfast.cli.tests.daemon_double import Answers, seen
from standfast.console.pages.timeline import TimelineReport, build_chart
from standfast.errors import UnreachableError
from standfast.ledger.isolation import NO_DAEMON, NO_QUORUM, cut_rows, mark_unknown_without_quorum
from standfast.ledger.report import build_report
from standfast.ledger.sentences import describe_failure
from standfast.ledger.service_location import describe_state_cause, locate_service
from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.ledger.timeline_rows import build_rows
from standfast.messages.instance_names import replace_instance_names
from standfast.wire.ledger import HEARTBEAT_FILE, NODE_REMOVED, STOPPED_ALONE
from standfast.wire.paths import paths_under
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import ReasonCode

END_MS = START_MS + 100_000
OWN = {"node": "vapp1", "told_by": "vapp1"}
RUNNING = (
    *((0, "member.online", node, {}) for node in NODES),
    started(0, DB, "vapp2"),
    started(0, WEB, "vapp1"),
)
ISOLATED = ((40, "quorum.lost", "vapp1", OWN), (40, STOPPED_ALONE, WEB, OWN))
LEAVES = (
    (10, "service.stopping", COPY, {"node": "vapp3", "reason": encode_reason(ReasonCode.OWNER_LEAVING())}),
    (11, "service.stopped", COPY, {"node": "vapp3"}),
    (11, "member.left", "vapp3", {}),
)


def boot(at_s: int, node: str, *, alive_s: int) -> tuple[float, str, str, dict[str, object]]:
    """Return the line of a node that lost power within 30 s of `alive_s`."""
    times = {
        "took_ms": (at_s - alive_s) * 1000,
        "silent_ms": (at_s - alive_s - 30) * 1000,
        "unsure_ms": 30_000,
    }
    return at_s, "daemon.started", node, {"node": node, "told_by": node, **times}


def list_unknown(*entries, quorate: bool = False):
    lines, status = told(*entries), seen()
    nodes = tuple(replace(one, online=one.name == "vapp1", local=one.name == "vapp1") for one in status.nodes)
    report = build_report(lines, START_MS, END_MS)
    status = replace(status, quorate=quorate, nodes=nodes)
    report = mark_unknown_without_quorum(report, build_rows(lines, report), status)
    return report, lines, {one.service: (one.from_ms - START_MS, one.why) for one in report.unknown}


def test_everything_else_is_unknown_from_the_loss_of_quorum() -> None:
    report, lines, unknown = list_unknown(*RUNNING, *ISOLATED)
    assert unknown == dict.fromkeys((DB, WEB, "vapp2", "vapp3"), (40_000, NO_QUORUM))
    assert [(one.service, one.ms, one.is_end_unknown) for one in report.outages] == [(WEB, 0, True)]
    ends = {
        row.name: row.stretches[-1].until_ms - START_MS for row in cut_rows(build_rows(lines, report), report)
    }
    assert ends == {DB: 40_000, WEB: 40_000, "vapp1": 100_000, "vapp2": 40_000, "vapp3": 40_000}


def test_restart_of_the_isolated_daemon_reveals_nothing() -> None:
    restart = (60, "daemon.started", "vapp1", {**OWN, "took_ms": 2000})
    assert list_unknown(*RUNNING, *ISOLATED, restart)[2][DB] == (40_000, NO_QUORUM)


def test_nothing_is_unknown_with_quorum() -> None:
    assert list_unknown(*RUNNING, *ISOLATED, quorate=True)[2] == {}


def test_report_without_a_daemon_ends_at_its_last_heartbeat(tmp_path: Path) -> None:
    def ask(_local: bool) -> bytes:
        raise UnreachableError("no daemon runs", code="daemon-down")

    lines = told(*RUNNING)
    keep(tmp_path, lines)
    heartbeat = Path(paths_under(str(tmp_path)).ledger, HEARTBEAT_FILE)
    heartbeat.touch()
    os.utime(heartbeat, (START_MS / 1000 + 30,) * 2)
    document = build_report_document(str(tmp_path), ask, (lines, None), (START_MS, END_MS))
    assert {(one.from_ms - START_MS, one.why) for one in document.page.unknown} == {(30_000, NO_DAEMON)}
    assert "no interruption recorded until " in document.as_text(200)


def test_why_without_quorum_answers_for_the_last_shared_event() -> None:
    lines = told(*RUNNING, (5, "service.forgotten", WEB, {}), boot(90, "vapp1", alive_s=10))
    facts = FactsAtTime(at_ms=END_MS, is_past=False, lines=tuple(lines), services=(DB, WEB), notes=())
    then = replace(facts, at_ms=START_MS + 5000, is_past=True, lines=facts.lines[:-1])
    assert summarize_services(facts) == summarize_services(then)
    assert list(summarize_services(facts)) == [DB]


def test_why_for_a_time_without_power_does_not_say_running(tmp_path: Path) -> None:
    keep(tmp_path, told(*RUNNING, boot(90, "vapp2", alive_s=10)))
    here = QueryContext(str(tmp_path), lambda: END_MS)
    answers = [
        summarize_services(load_all_service_facts(Answers(), here, at))[DB] for at in ("95s", "80s", "20s")
    ]
    assert [text.split(" on vapp2")[0] for text in answers] == [
        f"{DB} was {state}" for state in ("running", "perhaps still", "stopped")
    ]


def test_cold_start_is_not_blamed_on_an_earlier_restart_of_the_daemon() -> None:
    lines = told(
        *RUNNING,
        (5, "daemon.started", "vapp2", {"told_by": "vapp2", "took_ms": 2000}),
        (6, "member.online", "vapp2", {}),
        boot(90, "vapp2", alive_s=10),
        (91, "service.starting", DB, {"node": "vapp1"}),
    )
    assert describe_state_cause(locate_service(lines, DB)) == "vapp2 lost power or was reset"


def test_clone_is_not_degraded_while_all_nodes_may_be_off() -> None:
    boots = (boot(at_s, node, alive_s=5) for at_s, node in zip((20, 50, 50), NODES, strict=True))
    first, *others = boots
    first[3].update(silent_ms=0, unsure_ms=15_000)
    assert report_on(*start_copies(3), first, *others).degraded == ()


def test_clone_for_all_nodes_wants_no_copy_on_a_stopped_node() -> None:
    assert report_on(*start_copies(3), *LEAVES).degraded == ()
    assert len(report_on(*start_copies(2), *LEAVES).degraded) == 1


def test_absence_and_timeline_end_with_the_removal_of_the_node() -> None:
    lines = told(*start_copies(3), *LEAVES, (30, NODE_REMOVED, "vapp3", {}))
    report = build_report(lines, START_MS, END_MS)
    assert [(one.until_ms, one.is_planned, one.is_removed) for one in report.absences] == [
        (START_MS + 30_000, True, True)
    ]
    assert build_rows(lines, report)[-1].stretches[-1].until_ms == START_MS + 30_000


def test_failed_start_of_a_primary_is_a_promotion() -> None:
    fields = {"node": "vapp1", "reason": encode_reason(ReasonCode.START_FAILED(text="no"))}
    (line,) = told((0, "service.recoverable", "primary:db", fields))
    assert describe_failure(line) == "its promotion failed on vapp1"


def test_internal_names_remain_only_in_commands() -> None:
    text = "copy:db@a runs on a; copy:db@b and primary2:db wait for primary:db; run: standfast service cleanup primary:db"
    assert replace_instance_names(text) == (
        "a copy of service:db runs on a; the copy of service:db on b and primary 2 of service:db wait for the primary "
        "of service:db; run: standfast service cleanup primary:db"
    )


def test_chart_counts_the_unknown_time_of_a_clone_once() -> None:
    lines = told(*start_copies(3), (10, "maintenance.on", "shop", {}), (40, "maintenance.off", "shop", {}))
    report = build_report(lines, START_MS, END_MS)
    shown = TimelineReport(
        since_ms=START_MS, until_ms=END_MS, unknown=report.unknown, timeline=build_rows(lines, report)
    )
    assert build_chart(shown).lanes[0].word == "unknown 30 s"
