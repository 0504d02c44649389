"""standfast why: what it asks, and what it says of one night, with and without a daemon."""

import io
import json
import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.cli.ledger import why
from standfast.cli.ledger.query_context import QueryContext
from standfast.cli.tests.daemon_double import STATUS, Answers, seen, service
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.ids import ServiceName
from standfast.wire.control.maintenance import Maintenance
from standfast.wire.control.protocol import (
    Failure,
    GetHistory,
    GetStatus,
    History,
    HistoryLine,
)
from standfast.wire.control.why_not_elsewhere import AlternativeNode, AlternativeNodes, GetAlternativeNodes
from standfast.wire.ledger import Cause, CauseKind, LedgerLine, RejectedNode, encode_line, make_log_file_name

HTTP = ServiceName("service:VirtualHTTP")
MAIL = ServiceName("service:mail")
DOWN = UnreachableError("/x: nobody answers", code="daemon-down")


def at(clock: str) -> int:
    hours, minutes, seconds = map(int, clock.split(":"))
    return ((hours * 60 + minutes) * 60 + seconds) * 1000


def happened(clock: str, event: str, subject: str, text: str = "", **fields: object) -> LedgerLine:
    return LedgerLine(id=clock, at_ms=at(clock), event=event, subject=subject, text=text, **fields)


LOST = "its machine does not answer"
BEST = "it is to run, and this is the best node"  # as earlier releases wrote it, without a reason code
NIGHT = (
    happened("01:00:00", "member.online", "vapp1"),
    happened("01:00:01", "member.online", "vapp2"),
    happened("01:00:02", "member.online", "vapp3"),
    happened(
        "02:00:00",
        "operator.asked",
        HTTP,
        "relocate service:VirtualHTTP to vapp1",
        node="vapp3",
        request="r1",
        operator="anna as root from 10.0.0.9: clusvcadm -r VirtualHTTP -m vapp1",
    ),
    happened(
        "02:00:01",
        "service.starting",
        HTTP,
        "on vapp1: relocate: an operator asked to relocate it",
        node="vapp1",
        cause=Cause(CauseKind.REQUEST, "r1"),
        passed=(RejectedNode("vapp2", "vapp1 was asked for"), RejectedNode("vapp3", "vapp1 was asked for")),
    ),
    happened("02:00:02", "service.started", HTTP, "on vapp1: relocate", node="vapp1"),
    happened("03:12:04", "member.lost", "vapp1", LOST),
    happened("03:12:04", "fence.victim", "vapp1", LOST, cause=Cause(CauseKind.NODE, "vapp1")),
    happened(
        "03:12:09",
        "fence.done",
        "vapp1",
        "agent method ipmi, agent fence_ipmilan",
        node="vapp2",
        took_ms=4100,
        cause=Cause(CauseKind.NODE, "vapp1"),
    ),
    happened(
        "03:12:10",
        "service.stopped",
        HTTP,
        "its node was fenced",
        node="vapp1",
        cause=Cause(CauseKind.NODE, "vapp1"),
    ),
    happened(
        "03:12:11",
        "service.starting",
        HTTP,
        f"on vapp2: {BEST}",
        node="vapp2",
        passed=(
            RejectedNode("vapp1", "it is not in the cluster"),
            RejectedNode("vapp3", "it has more services"),
        ),
    ),
    happened("03:12:12", "service.started", HTTP, f"on vapp2: {BEST}", node="vapp2", took_ms=700),
)


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> QueryContext:
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    folder = tmp_path / "var/lib/standfast/ledger"
    folder.mkdir(parents=True)
    lines = (replace(line, id=f"1.{number}") for number, line in enumerate(NIGHT))
    (folder / make_log_file_name(0, 1)).write_bytes(b"".join(map(encode_line, lines)))
    return QueryContext(str(tmp_path), lambda: at("09:00:00"))


def asked(
    here: QueryContext, *argv: str, daemon: Answers | None = None, word: str = "why"
) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    status = dispatch_command(f"standfast {word}", argv, out, err, ask=daemon or Answers(DOWN), here=here)
    return status, out.getvalue(), err.getvalue()


def test_failover_is_explained_from_the_loss_of_the_node(here: QueryContext) -> None:
    places = AlternativeNodes(
        (
            AlternativeNode("vapp1", "it was fenced, and it is not back yet"),
            AlternativeNode("vapp3", "it is as good", True),
        )
    )
    daemon = Answers(seen(service(HTTP, "started", "vapp2", BEST)), History(()), places)
    assert asked(here, "VirtualHTTP", daemon=daemon) == (
        0,
        """\
service:VirtualHTTP has been running on vapp2 since 1970-01-01 03:12:12, because vapp1 was lost: its machine does not answer

  1970-01-01 03:12:04  vapp1 was lost: its machine does not answer
  1970-01-01 03:12:09  vapp1 was fenced by vapp2 in 4.1 s (method ipmi, agent fence_ipmilan)
  1970-01-01 03:12:10  it is stopped
  1970-01-01 03:12:11  it starts on vapp2
  1970-01-01 03:12:12  it runs on vapp2, its start took 0.7 s

  not on vapp1: it was fenced, and it is not back yet
  not on vapp3: it is as good; when it started: it has more services
""",
        "",
    )
    assert daemon.asked == [GetStatus(), GetHistory(2000), GetAlternativeNodes(HTTP)]


def test_past_state_is_explained_without_the_daemon(here: QueryContext) -> None:
    assert asked(here, "VirtualHTTP", "--at", "03:00") == (
        0,
        """\
service:VirtualHTTP was running on vapp1 at 1970-01-01 03:00:00 (since 1970-01-01 02:00:02), because anna as root from \
10.0.0.9 asked for it with: clusvcadm -r VirtualHTTP -m vapp1

  1970-01-01 02:00:00  anna as root from 10.0.0.9 asked to move service:VirtualHTTP to vapp1, on vapp3 with: clusvcadm \
-r VirtualHTTP -m vapp1
  1970-01-01 02:00:01  it starts on vapp1
  1970-01-01 02:00:02  it runs on vapp1

  not on vapp2: when it started, 1970-01-01 02:00:01: vapp1 was asked for
  not on vapp3: when it started, 1970-01-01 02:00:01: vapp1 was asked for
""",
        "",
    )


def test_state_between_loss_and_fencing_is_unknown(here: QueryContext) -> None:
    _, out, _ = asked(here, "VirtualHTTP", "--at", "03:12:05")
    assert out.startswith(
        "service:VirtualHTTP was perhaps still on vapp1 at 1970-01-01 03:12:05: vapp1 was lost: its machine does not answer"
    )


def test_without_a_daemon_now_is_what_was_known_last(here: QueryContext) -> None:
    status, out, err = asked(here, "VirtualHTTP")
    assert (status, err) == (1, "standfast why: /x: nobody answers; showing the last known state\n")
    assert out.startswith("service:VirtualHTTP was running on vapp2 at 1970-01-01 03:12:12")


@pytest.mark.parametrize("words", [(), ("VirtualHTTP",)])
def test_in_maintenance_mode_the_answer_is_the_last_known_state(here: QueryContext, words) -> None:
    daemon = Answers(replace(STATUS, maintenance=Maintenance()), History(()), AlternativeNodes(()))
    status, _, err = asked(here, *words, daemon=daemon)
    assert status == 0
    assert err.startswith("standfast why: this is the last known state; maintenance mode: ")


def test_without_quorum_the_reason_is_reported_and_the_rest_of_the_answer(here: QueryContext) -> None:
    daemon = Answers(replace(STATUS, quorate=False, services=None, unavailable="Operation requires quorum"))
    status, out, err = asked(here, "VirtualHTTP", daemon=daemon)
    assert (status, "Operation requires quorum" in err) == (1, True)
    assert "was running on vapp2" in out


@pytest.mark.parametrize(
    ("argv", "said"),
    [
        (("vapp3", "--at", "04:00"), "when it started, 1970-01-01 03:12:11: it has more services"),
        (("VAPP1", "--at", "04:00"), "it was fenced, and it had not rejoined yet"),
        (("vapp2", "--at", "03:00"), "when it started, 1970-01-01 02:00:01: vapp1 was asked for"),
    ],
)
def test_why_not_is_one_line(here: QueryContext, argv: tuple[str, ...], said: str) -> None:
    status, out, err = asked(here, "VirtualHTTP", *argv)
    assert (status, out, err) == (0, f"service:VirtualHTTP was not on {argv[0].lower()}: {said}\n", "")


def test_why_not_where_it_is_says_that(here: QueryContext) -> None:
    _, out, _ = asked(here, "VirtualHTTP", "vapp2", "--at", "04:00")
    assert out.startswith("service:VirtualHTTP was running on vapp2 at")


def test_json_keeps_its_keys_and_has_more(here: QueryContext) -> None:
    daemon = Answers(seen(service(HTTP, "started", "vapp2")), History(HISTORY), AlternativeNodes(()))
    _, out, _ = asked(here, "--json", "VirtualHTTP", daemon=daemon)
    now = json.loads(out)
    assert (now["service"]["owner"], len(now["causes"])) == ("vapp2", 5)
    then = json.loads(asked(here, "--json", "VirtualHTTP", "--at", "03:00")[1])
    assert (then["service"]["owner"], [step["event"] for step in then["steps"]]) == (
        "vapp1",
        ["operator.asked", "service.starting", "service.started"],
    )


@pytest.mark.parametrize(
    ("argv", "word", "said"),
    [
        (("ftp", "--at", "4:00"), "why", 'no service "service:ftp"; known services: service:VirtualHTTP'),
        (
            ("VirtualHTTP", "v9", "--at", "4:00"),
            "why",
            'there is no node "v9"; choose one of: vapp1, vapp2, vapp3',
        ),
        (("VirtualHTTP", "--at", "0:30"), "why", "this node's event log begins at 1970-01-01 01:00:00"),
        (("VirtualHTTP", "--at", "1:30"), "why", "does not record where service:VirtualHTTP was"),
        (("VirtualHTTP", "--at", "noon"), "why", '"noon" is not a valid time'),
    ],
)
def test_question_without_an_answer_is_reported(
    here: QueryContext, argv: tuple[str, ...], word: str, said: str
) -> None:
    status, out, err = asked(here, *argv, word=word)
    assert (status, out) == (1, "")
    assert err.startswith(f"standfast {word}: ")
    assert said in err


def test_each_service_is_explained_in_one_sentence(here: QueryContext) -> None:
    status, out, err = asked(here, "--at", "03:12:05")
    assert (status, len(out.splitlines()), err) == (0, 1, "")
    assert out.startswith(
        "service:VirtualHTTP was perhaps still on vapp1 at 1970-01-01 03:12:05: vapp1 was lost"
    )
    now = seen(service(HTTP, "started", "vapp2", BEST), service(MAIL, "disabled", None, "an operator asked"))
    status, out, _ = asked(here, daemon=Answers(now))
    http, mail = out.splitlines()
    assert (status, mail) == (0, "service:mail is disabled: an operator asked")
    assert http.startswith(
        "service:VirtualHTTP has been running on vapp2 since 1970-01-01 03:12:12, because vapp1 was lost"
    )
    status, out, err = asked(here, "--json")
    assert (status, list(json.loads(out)), "showing the last known state" in err) == (1, [HTTP], True)
    assert "this node's event log begins at" in asked(here, "--at", "0:30")[2]


def test_operator_who_froze_a_service_is_named(here: QueryContext) -> None:
    asks = {"request": "r9", "operator": "bert from 10.0.0.2: clusvcadm -Z VirtualHTTP"}
    lines = (
        happened("04:00:00", "operator.asked", HTTP, "freeze service:VirtualHTTP", **asks),
        happened("04:00:01", "service.frozen", HTTP, node="vapp2", cause=Cause(CauseKind.REQUEST, "r9")),
        happened("05:00:00", "service.unfrozen", HTTP, node="vapp2"),
    )
    _append(here, *lines[:2])
    frozen = replace(service(HTTP, "started", "vapp2", BEST), frozen=True)
    _, out, _ = asked(here, daemon=Answers(seen(frozen)))
    assert out.endswith("; bert from 10.0.0.2 has frozen it\n")
    _append(here, lines[2])
    assert asked(here, "--at", "04:30")[1].endswith("; bert from 10.0.0.2 had frozen it\n")
    assert "frozen" not in asked(here, "--at", "05:30")[1]


def _append(here: QueryContext, *lines: LedgerLine) -> None:
    with Path(here.prefix, "var/lib/standfast/ledger", make_log_file_name(0, 1)).open("ab") as file:
        file.writelines(encode_line(line) for line in lines)


def test_failed_service_is_reported_step_by_step_and_its_reason_once(here: QueryContext) -> None:
    stuck = (
        happened(
            "04:00:00", "service.stopping", HTTP, "on vapp2: an operator asked to relocate it", node="vapp2"
        ),
        happened(
            "04:00:01", "service.failed", HTTP, "stop failed", node="vapp2", words="the index is damaged"
        ),
    )
    _append(here, *stuck)
    because = "it failed on vapp2; stop it there once more"
    places = AlternativeNodes((AlternativeNode("vapp1", because), AlternativeNode("vapp2", because)))
    failed = Answers(seen(service(HTTP, "failed", None, because)), History(()), places)
    _, out, _ = asked(here, "VirtualHTTP", daemon=failed)
    assert out.count(because) == 1
    assert "04:00:01  it failed on vapp2, and may still run there: the index is damaged" in out


@pytest.mark.parametrize("argv", [("a", "b", "c"), ("-y",), ("a", "--at")])
def test_wrong_command_lines_are_answered_with_the_usage(here: QueryContext, argv: tuple[str, ...]) -> None:
    status, _, err = asked(here, *argv)
    assert (status, "usage: standfast why" in err) == (1, True)


def line(at_ms: int, event: str, subject: str, text: str = "") -> HistoryLine:
    return HistoryLine(at_ms=at_ms, event=event, subject=subject, text=text)


HISTORY = (
    line(1, "service.started", HTTP, "on vapp3: it is to run"),
    line(2, "service.started", HTTP, "on vapp1: an operator asked to relocate it"),
    line(3, "member.lost", "vapp3", LOST),
    line(4, "member.lost", "vapp1", LOST),
    line(5, "service.started", MAIL, "on vapp2: it is to run"),
    line(6, "fence.done", "vapp1", "agent"),
    line(7, "service.stopped", HTTP, "its node was fenced"),
    line(8, "service.started", HTTP, "on vapp2: it is enabled, and this is the best node"),
)


def test_causes_go_back_to_where_the_service_was_before() -> None:
    causes = why.list_events_since_prior_start(service(HTTP, "started", "vapp2"), HISTORY)
    assert [cause.at_ms for cause in causes] == [2, 4, 6, 7, 8]
    stopped = why.list_events_since_prior_start(
        service(HTTP, "disabled", None), (*HISTORY, line(9, "service.disabled", HTTP))
    )
    assert [cause.at_ms for cause in stopped] == [8, 9]
    assert (
        why.list_events_since_prior_start(service(ServiceName("service:new"), "disabled", None), HISTORY)
        == ()
    )


def test_service_older_than_the_event_log_is_explained_from_the_history(tmp_path: Path) -> None:
    too_old = Failure(code="call-unreadable", text="the call cannot be read")
    daemon = Answers(
        assess_status(seen(service(HTTP, "started", "vapp2", "its node was fenced"))),
        History(HISTORY),
        too_old,
    )
    status, out, err = asked(QueryContext(str(tmp_path), lambda: 0), "VirtualHTTP", daemon=daemon)
    first, *rest = out.splitlines()
    assert (status, first, len(rest)) == (
        0,
        "service:VirtualHTTP is running on vapp2: its node was fenced",
        5,
    )
    assert "the daemon creates the event log" in err


def test_service_and_node_ask_why_it_is_not_there(here: QueryContext) -> None:
    words = ("VirtualHTTP", "vapp3", "--at", "02:30")
    assert "not on vapp3" in asked(here, *words)[1]


def test_node_asks_why_it_was_fenced(here: QueryContext) -> None:
    answer = asked(here, "vapp1", "--at", "04:00")
    assert answer == asked(here, "vapp1", "--at", "04:00", word="why --node")
    assert "vapp1 was lost at 1970-01-01 03:12:04" in answer[1]


def test_service_wins_over_a_node_of_the_same_name(here: QueryContext) -> None:
    started = happened("03:30:00", "service.started", "service:vapp1", "on vapp2", node="vapp2")
    with Path(here.prefix, "var/lib/standfast/ledger", make_log_file_name(0, 1)).open("ab") as file:
        file.write(encode_line(replace(started, id="1.999")))
    assert "service:vapp1" in asked(here, "vapp1", "--at", "04:00")[1]
    assert "vapp1 was lost at 1970-01-01 03:12:04" in asked(here, "--node", "vapp1", "--at", "04:00")[1]


def test_request_is_also_given_as_fields(here: QueryContext) -> None:
    found = json.loads(asked(here, "VirtualHTTP", "--at", "03:00", "--json")[1])
    assert found["cause"] == found["steps"][0]["summary"] == f"anna as root asked to move {HTTP} to vapp1"
    assert found["request"] == {
        "at_ms": found["steps"][0]["at_ms"],
        "user": "anna as root",
        "origin": "from 10.0.0.9",
        "node": "vapp3",
        "operation": f"move {HTTP} to vapp1",
        "command": "clusvcadm -r VirtualHTTP -m vapp1",
    }


def test_unknown_name_may_be_a_mistyped_node(here: QueryContext) -> None:
    assert asked(here, "vapp", "--at", "4:00")[2].endswith("; known nodes: vapp1, vapp2, vapp3\n")


def test_failback_delay_is_the_only_reason_given_for_its_node(here: QueryContext) -> None:
    places = AlternativeNodes(
        (AlternativeNode("vapp3", "it moves there later", could=True, is_delayed=True),)
    )
    daemon = Answers(seen(service(HTTP, "started", "vapp2", BEST)), History(()), places)
    assert asked(here, "VirtualHTTP", daemon=daemon)[1].endswith("not on vapp3: it moves there later\n")
