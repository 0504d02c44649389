"""On a terminal, `standfast why` and `standfast report` answer from the incidents, and agree with each other."""

import io
from pathlib import Path

import pytest

from standfast.cli.ledger.query_context import DeletedServiceError, QueryContext
from standfast.cli.ledger.tests.test_incident_report import CHANGE, FAILURE, WEB, list_records
from standfast.cli.ledger.tests.test_report import keep, no_daemon, run
from standfast.cli.ledger.why_incidents import read_last_definition
from standfast.cli.times import format_local_time
from standfast.command_line.dispatch import dispatch_command
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, night, started, told
from standfast.node.files.conf_versions import archive_version
from standfast.wire.ledger import Cause, CauseKind
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import ReasonCode


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def clock(at_s: int) -> str:
    return format_local_time(START_MS + at_s * 1000).split()[1]


def ask_why(node: Path, at_s: int, *words: str) -> str:
    out, here = Terminal(), QueryContext(str(node), lambda: START_MS + 60_000)
    assert (
        dispatch_command("standfast why", [*words, "--at", clock(at_s)], out, out, ask=no_daemon, here=here)
        == 0
    )
    return " ".join(out.getvalue().split())


def ask_report(node: Path, *words: str) -> str:
    return " ".join(run(node, "--summary", *words)[1].split())


def test_service_was_down_before_its_failure_was_detected(tmp_path: Path) -> None:
    answer = ask_why(keep(tmp_path, list(night())), 23, "db")
    assert answer.startswith(
        f"db was down at {clock(23)}, from {clock(20)} until {clock(32)}. Cause: vapp1 stopped answering"
    )
    assert "service:" not in answer


def test_all_services_are_followed_by_the_open_incident(tmp_path: Path) -> None:
    answer = ask_why(keep(tmp_path, list(night())), 30)
    assert "web was running on vapp2" in answer
    assert "vapp1 was fenced after 1 failed attempt; down: db 12 s" in answer


def test_verbose_answer_is_the_piped_one(tmp_path: Path) -> None:
    assert ask_why(keep(tmp_path, list(night())), 40, "db", "--verbose").startswith(
        "service:db was running on vapp2"
    )


def test_retry_changes_neither_the_start_nor_the_cause(tmp_path: Path) -> None:
    retry = (30, "service.starting", WEB, {"node": "vapp1"}), (31, "service.recoverable", WEB, FAILURE)
    failure = (10, "parts.stopping", WEB, {"node": "vapp1"}), (11, "service.recoverable", WEB, FAILURE)
    answer = ask_why(keep(tmp_path, told(started(0, WEB, "vapp1"), *CHANGE, *failure, *retry)), 40, "web")
    assert answer.startswith(
        f"web was down at {clock(40)}, from {clock(10)}. Cause: version 35 by deploy as root"
    )
    assert "\x1b" not in answer


@pytest.mark.parametrize(("downtime_ms", "cause"), [(12_000, "was cut off"), (20_000, "stopped answering")])
def test_node_is_explained_with_its_fate_and_who_confirmed_it(
    tmp_path: Path, downtime_ms: int, cause: str
) -> None:
    lines = told(
        (28, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 8000}),
        (28, "fence.victim", "vapp1", {"text": UNANSWERED}),
        (35, "operator.asked", "vapp1", {"request": "r", "operator": "oncall", "text": "acknowledge"}),
        (35, "fence.done", "vapp1", {"text": "override", "cause": Cause(CauseKind.REQUEST, "r")}),
        (40, "daemon.started", "vapp1", {"took_ms": downtime_ms}),
        (41, "member.online", "vapp1", {}),
    )
    answer = ask_why(keep(tmp_path, lines), 50, "vapp1")
    assert answer.startswith(
        f"At {clock(50)}, vapp1 was online (since {clock(41)}). "
        f"vapp1 had to be fenced at {clock(28)}; it was confirmed off by oncall."
    )
    assert f"Cause: vapp1 {cause}" in answer


def test_node_that_an_operator_fenced_has_that_cause(tmp_path: Path) -> None:
    lines = told(
        (19, "operator.asked", "vapp1", {"request": "r", "operator": "anna", "text": "fence vapp1"}),
        (28, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 8000}),
    )
    assert [one["cause"] for one in list_records(keep(tmp_path, lines))] == ["anna asked to fence vapp1"]


def test_move_for_a_failed_follower_belongs_to_its_incident(tmp_path: Path) -> None:
    reason = encode_reason(ReasonCode.PREFERRED_NODE(node="vapp2", text=f"a node on which {WEB} can run"))
    move = {"node": "vapp1", "reason": reason, "cause": Cause(CauseKind.PREFERENCE, "vapp2")}
    lines = told(
        started(0, "service:db", "vapp1"),
        started(0, WEB, "vapp1"),
        (10, "service.recoverable", WEB, FAILURE),
        (11, "service.stopping", "service:db", move),
        started(12, "service:db", "vapp2"),
        started(13, WEB, "vapp2"),
    )
    assert "Cause: web failed on vapp1" in ask_why(keep(tmp_path, lines), 20, "db")
    assert [one["origin"] for one in list_records(tmp_path)] == [WEB]


def test_report_has_the_moves_the_worst_outage_and_the_availability(tmp_path: Path) -> None:
    text = ask_report(keep(tmp_path, list(night())))
    assert "2 incidents. Longest outage: db, 12 s" in text
    assert f"db: vapp2, then vapp1 at {clock(10)}, vapp2 at {clock(32)}" in text
    assert "db: available for at most 79.166 % of 1 min" in ask_report(tmp_path, "--service", "db")


def test_report_has_what_interrupted_nothing(tmp_path: Path) -> None:
    lines = told(
        started(0, WEB, "vapp1"),
        (5, "link.down", "vapp2", {"text": "link 1 is down"}),
        (10, "service.partial", WEB, {"node": "vapp1", "text": "spam failed"}),
        (22, "service.whole", WEB, {"node": "vapp1"}),
    )
    text = ask_report(keep(tmp_path, lines))
    assert f"{clock(10)} 12 s web lost a resource on vapp1: spam failed" in text
    assert f"{clock(5)} vapp2: link 1 is down" in text


def test_definition_of_a_deleted_service_is_masked(tmp_path: Path) -> None:
    service = '<service name="web"><netfs name="n" options="password=hunter2"/></service>'
    versions = Path(paths_under(str(tmp_path)).versions)
    versions.mkdir(parents=True)
    archive_version(versions, 34, f'<cluster name="shop" config_version="34"><rm>{service}</rm></cluster>')
    text = read_last_definition({PREFIX_VARIABLE: str(tmp_path)}, DeletedServiceError("", WEB, 34))
    assert ('<netfs name="n"' in text, "hunter2" in text) == (True, False)


def test_fencing_counts_even_if_the_node_was_never_missed(tmp_path: Path) -> None:
    lines = told(
        (19, "operator.asked", "vapp1", {"request": "r", "operator": "anna", "text": "fence vapp1"}),
        (22, "member.away", "vapp1", {}),
        (23, "fence.done", "vapp1", {"text": "external"}),
        (24, "member.online", "vapp1", {}),
    )
    assert ask_why(keep(tmp_path, lines), 50, "vapp1").startswith(
        f"At {clock(50)}, vapp1 was online (since {clock(24)}). "
        f"anna asked to fence vapp1 at {clock(19)}; it was fenced."
    )


@pytest.mark.parametrize(
    ("unsure_ms", "cause"), [(0, "the daemon of vapp1 exited"), (4000, "lost power or was reset")]
)
def test_fast_reboot_is_distinguished_from_a_crash_of_the_daemon(
    tmp_path: Path, unsure_ms: int, cause: str
) -> None:
    start = (23, "daemon.started", "vapp1", {"took_ms": 4000, "unsure_ms": unsure_ms})
    lines = told((22, "member.away", "vapp1", {}), start, (24, "member.online", "vapp1", {}))
    assert cause in list_records(keep(tmp_path, lines))[0]["cause"]


@pytest.mark.parametrize(("changed", "requests"), [("web", ["r"]), ("web2", [])])
def test_change_belongs_only_to_the_incident_of_its_service(
    tmp_path: Path, changed: str, requests: list[str]
) -> None:
    request, (*activation, fields) = CHANGE
    change = (*activation, {**fields, "words": f"rm/service {changed}/ip 10.0.0.1 is added"})
    lines = told(
        started(0, WEB, "vapp1"),
        (5, "service.recoverable", WEB, FAILURE),
        request,
        change,
        started(10, WEB, "vapp1"),
    )
    assert list_records(keep(tmp_path, lines))[0]["requests"] == requests


def test_nodes_that_fail_together_are_both_named_with_that_time(tmp_path: Path) -> None:
    lines = told(
        (18, "member.lost", "vapp3", {"text": UNANSWERED, "silent_ms": 8000}),
        (19, "member.missed", "vapp2", {"node": "vapp1", "told_by": "vapp1", "silent_ms": 8000}),
        (40, "daemon.started", "vapp2", {"took_ms": 30_000, "unsure_ms": 30_000}),
    )
    assert "vapp3 stopped answering; vapp2 went offline too" in ask_report(keep(tmp_path, lines))
    assert f"vapp2, from {clock(11)}" in run(tmp_path, "--incident", "last")[1]
