"""`standfast report` lists incidents, filters them, and opens one as a timeline."""

import io
from pathlib import Path

import pytest
from msgspec import json

from standfast.cli.ledger.query_context import FactsAtTime, QueryContext, QueryError, resolve_instances
from standfast.cli.ledger.tests.test_report import keep, run
from standfast.command_line.dispatch import dispatch_command
from standfast.ledger.service_location import describe_state_cause, locate_service
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, night, started, told
from standfast.node.daemon import exit_reason
from standfast.wire.control.protocol import History
from standfast.wire.ledger import Cause, CauseKind
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import OWNER_LOST, ReasonCode

WEB = "service:web"
CHANGE = (
    (9, "operator.asked", "shop", {"request": "r", "text": "use version 35", "operator": "deploy as root"}),
    (9, "config.activated", "shop", {"text": "version 34 to 35", "cause": Cause(CauseKind.REQUEST, "r")}),
)
FAILURE = {"node": "vapp1", "words": "\x1b[2Jgone", "cause": Cause(CauseKind.FAILURE, "")}


@pytest.fixture
def node(tmp_path: Path) -> Path:
    return keep(tmp_path, list(night()))


def list_records(node: Path, *options: str) -> list[dict]:
    return json.decode(run(node, "--json", *options)[1])["incident_records"]


def test_summary_begins_with_one_entry_for_each_incident(node: Path) -> None:
    title, *entries = run(node, "--summary")[1].split("\n\n")[1].splitlines()
    assert (title, sum(entry[4] == ":" for entry in entries)) == ("Incidents", 2)
    assert [one["summary"] for one in list_records(node)] == [
        "anna asked to move db to vapp1; down: db 0.5 s",
        "vapp1 stopped answering; vapp1 was fenced after 1 failed attempt; down: db 12 s",
        "web failed on vapp2: web.sh status returned 1: no answer on port 80; down: web 1.0 s",
    ]


@pytest.mark.parametrize(
    ("options", "origins"),
    [
        ("--node vapp1", ["vapp1"]),
        ("--service db", ["", "vapp1"]),
        ("--user anna", [""]),
        ("--user ann", []),
        ("--node vapp2 --service web", [WEB]),
        ("--u 45s", [""]),
        ("--incident last", [WEB]),
        ("--incident 35s", ["vapp1"]),
    ],
)
def test_options_select_incidents(node: Path, options: str, origins: list[str]) -> None:
    assert [one["origin"] for one in list_records(node, *options.split())] == origins


def test_timeline_has_only_the_events_of_its_incident(node: Path) -> None:
    assert [line[12:] for line in run(node, "--incident", "35s")[1].split("\n\n")[1].splitlines()] == [
        "vapp1 stopped answering",
        f"vapp1 was lost: {UNANSWERED}",
        "vapp1 could not be fenced: no answer",
        "vapp1 was fenced (method single, agent fence_ipmilan)",
        "db runs on vapp2",
    ]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--incident 2h", "no incident is recorded at"),
        ("--incident 3", '"3" is not a valid time'),
        ("--node vapp9", "vapp1, vapp2"),
        ("--user anna --html -", "cannot be combined"),
    ],
)
def test_bad_input_is_refused(node: Path, options: str, message: str) -> None:
    status, out, err = run(node, *options.split())
    assert (status, out, message in err) == (1, "", True)


def test_events_are_limited_to_a_period(node: Path) -> None:
    out, here = io.StringIO(), QueryContext(str(node), lambda: START_MS + 60_000)
    options = ["--since", "2s", "--until", "31s", "--json"]
    dispatch_command(
        "standfast report --events", options, out, out, ask=lambda *_, **__: History(()), here=here
    )
    events = [one["event"] for one in json.decode(out.getvalue())["lines"]]
    assert events == ["member.lost", "fence.victim", "fence.failed"]


def test_node_that_rejoined_before_the_result_arrived_was_fenced(tmp_path: Path) -> None:
    lines = told(
        (1, "fence.victim", "vapp2", {"text": UNANSWERED}),
        (9, "fence.done", "vapp2", {"text": "member"}),
        (10, "fence.learned", "vapp2", {"text": "agent method pdu", "node": "vapp1"}),
    )
    assert "vapp2 was fenced by vapp1 (method pdu)" in run(keep(tmp_path, lines))[1]


def test_moves_of_a_primary_state_only_what_the_log_shows(tmp_path: Path) -> None:
    loss = {"node": "vapp1", "reason": encode_reason(OWNER_LOST)}
    lines = told(
        started(0, "primary:db", "vapp1"),
        (10, "service.stopped", "primary:db", loss),
        started(11, "primary:db", "vapp2"),
    )
    moves = run(keep(tmp_path, lines), "--summary")[1].partition("Moves")[2]
    assert "vapp1, then vapp2" in moves
    assert "fenced" not in moves


def test_failure_during_a_change_names_that_change(tmp_path: Path) -> None:
    stop = (10, "parts.stopping", WEB, {"node": "vapp1"})
    lines = told(started(0, WEB, "vapp1"), *CHANGE, stop, (11, "service.recoverable", WEB, FAILURE))
    assert describe_state_cause(locate_service(lines, WEB)).endswith("deploy as root asked to use version 35")
    assert [one["version"] for one in list_records(keep(tmp_path, lines), "--user", "deploy")] == [35]
    assert "\x1b" not in run(tmp_path, "--summary")[1] + run(tmp_path, "--incident", "last")[1]


def test_deleted_service_keeps_its_history(tmp_path: Path) -> None:
    removal = (10, "service.forgotten", WEB, {"cause": Cause(CauseKind.CONFIG, "35")})
    crash = (2, "service.recoverable", WEB, FAILURE), started(3, WEB, "vapp1")
    lines = told(started(0, WEB, "vapp1"), *crash, *CHANGE, removal)
    (row,) = json.decode(run(keep(tmp_path, lines), "--json")[1])["timeline"]
    assert (row["name"], row["stretches"][-1]["until_ms"]) == (WEB, START_MS + 10_000)
    with pytest.raises(QueryError, match=r"removed by deploy as root at .* \(version 34 to 35\)"):
        resolve_instances(FactsAtTime(at_ms=0, is_past=False, lines=tuple(lines), services=(), notes=()), WEB)


@pytest.mark.parametrize(
    "reason",
    [exit_reason.Left(), exit_reason.Detached(), *(exit_reason.Told(at_once=one) for one in (False, True))],
)
def test_orderly_stop_of_the_last_node_is_planned(tmp_path: Path, reason: exit_reason.ExitReason) -> None:
    lines = told(
        (10, "daemon.ended", "vapp1", {"text": exit_reason.describe_exit_reason(reason)}),
        (30, "daemon.started", "vapp1", {"took_ms": 20_000}),
    )
    (record,) = list_records(keep(tmp_path, lines))
    assert record["is_planned"] == exit_reason.is_planned_exit(reason)


def test_piped_cause_of_a_failed_change_begins_with_the_error() -> None:
    failure = (11, "service.recoverable", WEB, {**FAILURE, "words": "/srv is missing"})
    lines = told(started(0, WEB, "vapp1"), *CHANGE, (10, "parts.stopping", WEB, {"node": "vapp1"}), failure)
    assert (
        describe_state_cause(locate_service(lines, WEB))
        == "/srv is missing, after deploy as root asked to use version 35"
    )


def test_piped_cause_of_killed_services_is_the_exit_of_the_daemon(tmp_path: Path) -> None:
    reason = ReasonCode.HARD_RECOVERY(service="service:files")
    lines = told(
        started(0, WEB, "vapp1"),
        (10, "member.lost", "vapp1", {"text": str(reason), "reason": encode_reason(reason)}),
        (11, "daemon.ended", "vapp1", {"text": str(reason), "node": "vapp1", "told_by": "vapp1"}),
        (20, "service.stopped", WEB, {"cause": Cause(CauseKind.NODE, "vapp1")}),
        started(22, WEB, "vapp2"),
    )
    assert f"12 s: the daemon of vapp1 exited: {reason}" in " ".join(run(keep(tmp_path, lines))[1].split())
    assert len(list_records(tmp_path)) == 1
