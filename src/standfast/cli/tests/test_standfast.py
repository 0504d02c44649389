"""The words of `standfast`: status with its notes, history, leave, check, and the way to the lab."""

import io
import json
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from msgspec import structs

from standfast.alerting.tests.assessment import assess_status
from standfast.cli import standfast, version
from standfast.cli.ledger import history
from standfast.cli.ledger.query_context import QueryContext
from standfast.cli.rhcs import clustat
from standfast.cli.services import status
from standfast.cli.services.status_summary import PROBLEMS_MAX
from standfast.cli.tests.daemon_double import STATUS
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.operations.daemon_client import DaemonRequestSender
from standfast.wire.control.daemon import DaemonReport
from standfast.wire.control.protocol import (
    Acknowledged,
    Answer,
    Call,
    Failure,
    GetHistory,
    History,
    HistoryLine,
    Status,
    encode_answer,
)
from standfast.wire.health import Place, Problem, Severity

HISTORY = History(
    (
        HistoryLine(at_ms=1274770240007, event="member.lost", subject="vapp1", text="left without notice"),
        HistoryLine(at_ms=1274770241500, event="fence.done", subject="vapp1"),
        HistoryLine(at_ms=1274770241650, event="service.started", subject="service:VirtualHTTP", text="a\nb"),
    )
)
CONF = """<?xml version="1.0"?>
<cluster name="VMCluster" config_version="1">
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"/>
    <clusternode name="vapp2" nodeid="2"/>
  </clusternodes>
  <cman two_node="1" expected_votes="1"/>
</cluster>
"""


@pytest.fixture(autouse=True)
def utc(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with monkeypatch.context() as patched:
        patched.setenv("TZ", "UTC")
        time.tzset()
        yield
    time.tzset()


def asking(
    answer: Answer | BaseException, asked: list[Call] | None = None, *says: str
) -> DaemonRequestSender:
    def ask(
        call: Call, *, timeout_s: float | None = None, progress: Callable[[str], None] | None = None
    ) -> Answer:
        if asked is not None:
            asked.append(call)
        if progress is not None:
            for text in says:
                progress(text)
        if isinstance(answer, BaseException):
            raise answer
        return answer

    return ask


def run_word(*argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return standfast.main(argv, out, err), out.getvalue(), err.getvalue()


def run_status(answer: Status, *argv: str) -> tuple[int, str]:
    out = io.StringIO()
    line = encode_answer(assess_status(answer))
    screen = clustat.DisplayEnvironment(now_s=lambda: 1274770240)
    return status.main(argv, lambda _local: line, out, io.StringIO(), screen), out.getvalue()


def plain_clustat(answer: Status) -> str:
    out = io.StringIO()
    clustat.main(
        [],
        lambda _local: encode_answer(answer),
        out,
        out,
        clustat.DisplayEnvironment(now_s=lambda: 1274770240),
    )
    return out.getvalue()


def render_above_verdict(answer: Status) -> tuple[int, str]:
    exit_status, text = run_status(answer)
    return exit_status, text.rpartition("\nCluster VMCluster: ")[0]


def test_status_of_a_healthy_cluster_is_clustat_and_the_health() -> None:
    health = "\nCluster VMCluster: healthy (2 of 2 nodes online, 1 of 1 services running)\n"
    assert run_status(STATUS) == (0, plain_clustat(STATUS) + health)


def test_status_adds_what_is_waited_for_and_why() -> None:
    vapp2, vapp1 = STATUS.nodes
    assert STATUS.services
    (http,) = STATUS.services
    waiting = structs.replace(
        STATUS,
        nodes=(structs.replace(vapp2, online=False, note="being fenced, attempt 3"), vapp1),
        services=(
            structs.replace(http, state="stopped", owner=None, because="waits for the fencing of vapp2"),
        ),
        fencing=("vapp2 is fenced by vapp1: agent failed; attempt 3",),
    )
    assert render_above_verdict(waiting) == (
        0,
        plain_clustat(waiting) + "\nvapp2 is fenced by vapp1: agent failed; attempt 3\n"
        "vapp2: being fenced, attempt 3\n"
        "service:VirtualHTTP: waits for the fencing of vapp2\n",
    )


def test_status_reports_a_lock_and_services_that_are_frozen_partial_or_slow() -> None:
    assert STATUS.services
    (http,) = STATUS.services
    services = (
        structs.replace(http, name="service:a", partial=True, because="a part of it is stopped"),
        structs.replace(http, name="service:b", frozen=True),
        structs.replace(http, name="service:c", state="starting", transition_s=1000, because="why"),
    )
    odd = structs.replace(STATUS, services=services, locked=True, time_s=1062)
    assert render_above_verdict(odd) == (
        0,
        plain_clustat(odd)
        + "\nthe services are locked until the whole cluster is stopped, so none will start; "
        + "unlock them with: standfast service unlock\n"
        + "service:a: a part of it is stopped\n"
        + "service:b: frozen: not managed until standfast service unfreeze\n"
        + "service:c: starting for 62 s: why\n",
    )


def test_status_without_services_has_one_blank_line_before_the_notes() -> None:
    bare = structs.replace(STATUS, services=(), fencing=("vapp2 is fenced",))
    assert (
        render_above_verdict(bare)[1]
        == plain_clustat(structs.replace(bare, fencing=())) + "vapp2 is fenced\n"
    )


def test_status_ends_with_every_problem_and_wraps_no_line() -> None:
    problems = tuple(
        Problem(
            severity=Severity.DANGER,
            text=f"risk {number}",
            place=Place("nodes"),
            advice="wait " * 40 + "here",
        )
        for number in range(PROBLEMS_MAX + 1)
    )
    health, *lines = (
        run_status(structs.replace(STATUS, problems=problems))[1].rpartition("\n\n")[2].splitlines()
    )
    assert health.startswith("Cluster VMCluster: at risk (")
    assert lines[::2] == [f"AT RISK  {problem.text}" for problem in problems]
    assert lines[1::2] == [f"         Remedy: {problem.advice}" for problem in problems]


def test_status_with_options_is_clustat_with_them() -> None:
    assert run_status(STATUS, "-I") == (0, "0x00000002\n")


def test_status_of_a_daemon_that_refuses_has_no_notes() -> None:
    out, err = io.StringIO(), io.StringIO()
    line = encode_answer(Failure(code="starting", text="not yet"))
    assert status.main([], lambda _local: line, out, err, clustat.DisplayEnvironment()) == 1
    assert (out.getvalue(), err.getvalue()) == ("", "standfast status: not yet\n")


HERE = QueryContext("/nonexistent", lambda: 0)


def test_history_is_a_table() -> None:
    out = io.StringIO()
    assert (
        dispatch_command("standfast report --events", [], out, io.StringIO(), ask=asking(HISTORY), here=HERE)
        == 0
    )
    assert out.getvalue() == (
        "2010-05-25 06:50:40.007  member.lost      vapp1                left without notice\n"
        "2010-05-25 06:50:41.500  fence.done       vapp1\n"
        "2010-05-25 06:50:41.650  service.started  service:VirtualHTTP  a?b\n"
    )


def test_history_as_json_is_the_wires_record() -> None:
    out = io.StringIO()
    assert (
        dispatch_command(
            "standfast report --events", ["--json"], out, io.StringIO(), ask=asking(HISTORY), here=HERE
        )
        == 0
    )
    assert json.loads(out.getvalue())["lines"][0]["at_ms"] == 1274770240007


def test_history_asks_for_as_many_lines_as_wanted() -> None:
    asked: list[Call] = []
    dispatch_command(
        "standfast report --events",
        ["-n", "5"],
        io.StringIO(),
        io.StringIO(),
        ask=asking(History(()), asked),
        here=HERE,
    )
    assert asked == [GetHistory(5)]


def test_history_beyond_the_calendar_keeps_the_number() -> None:
    far = History((HistoryLine(at_ms=2**80, event="x", subject="y"),))
    assert history.render_history(far) == f"{2**80} ms  x  y\n"


@pytest.mark.parametrize(
    "argv", [("-n", "0"), ("-n", "-1"), ("-n", "many"), ("-n", "9" * 9), ("x",), ("-z",)]
)
def test_history_with_a_wrong_option_is_refused(argv: tuple[str, ...]) -> None:
    err = io.StringIO()
    assert (
        dispatch_command(
            "standfast report --events", argv, io.StringIO(), err, ask=asking(HISTORY), here=HERE
        )
        == 1
    )
    assert "usage: standfast report --events [<options>]" in err.getvalue()


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (UnreachableError("/x: nobody", code="daemon-down"), "standfast report --events: /x: nobody\n"),
        (Failure(code="starting", text="not yet"), "standfast report --events: not yet\n"),
        (Acknowledged(), "standfast report --events: unexpected answer Acknowledged\n"),
    ],
)
def test_history_that_is_not_given_is_reported(answer: Answer | BaseException, text: str) -> None:
    err = io.StringIO()
    assert (
        dispatch_command("standfast report --events", [], io.StringIO(), err, ask=asking(answer), here=HERE),
        err.getvalue(),
    ) == (1, text)


def test_check_of_a_valid_file_with_warnings_exits_1(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text(CONF, encoding="utf-8")
    code, out, err = run_word("config", "check", str(file))
    assert (code, out.splitlines()[-1], err) == (1, "Configuration validates", "")


def test_check_names_file_line_and_remedy_and_exits_2(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text(CONF.replace(' nodeid="2"', ""), encoding="utf-8")
    code, out, _ = run_word("config", "check", str(file))
    assert (code, out.splitlines()[-1]) == (2, "Configuration fails to validate")
    assert f"{file}:5:5: error: no node id for vapp2; add a nodeid attribute [I17]\n    Add a unique" in out


def test_check_of_what_is_no_xml_exits_2(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text("<cluster", encoding="utf-8")
    assert run_word("config", "check", str(file))[0] == 2


@pytest.mark.parametrize("name", ["missing", "."])
def test_check_without_a_readable_file_exits_2(tmp_path: Path, name: str) -> None:
    code, out, err = run_word("config", "check", str(tmp_path / name))
    assert (code, out) == (2, "")
    assert err.startswith(f"{tmp_path / name}: ")
    assert err.endswith("; specify a readable file\nUnable to get the configuration\n")


def test_check_without_a_name_reads_this_nodes_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))
    assert f"{tmp_path}/etc/cluster/cluster.conf: No such file" in run_word("config", "check")[2]


def test_check_as_json_is_the_list_of_findings(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text("<cluster", encoding="utf-8")
    code, out, _ = run_word("config", "check", "--json", str(file))
    assert (code, json.loads(out)[0]["level"], json.loads(out)[0]["cure"] != "") == (2, "F", True)


@pytest.mark.parametrize("argv", [("a", "b"), ("-z",)])
def test_check_of_two_files_is_refused(argv: tuple[str, ...]) -> None:
    code, out, err = run_word("config", "check", *argv)
    assert (code, out) == (3, "")
    assert "usage: standfast config check [--json] [--programs] [<file>]" in err


@pytest.mark.parametrize("word", ["report --events", "config check", "status"])
def test_each_word_has_its_help(word: str) -> None:
    code, out, err = run_word(*word.split(), "--help")
    assert (code, out.startswith("usage: "), err) == (0, True, "")


@pytest.mark.parametrize("word", ["--help", "-h", "help"])
def test_help_lists_the_words(word: str) -> None:
    code, out, err = run_word(word)
    assert (code, err) == (0, "")
    assert "\nServices:\n    service            Create, change, move and control services\n" in out


def test_no_word_is_answered_with_the_list_and_exits_1() -> None:
    assert run_word() == (1, "", run_word("--help")[1])


def test_unknown_subcommand_is_reported() -> None:
    assert run_word("staus") == (
        2,
        "",
        (
            'standfast: unknown command "staus"; did you mean "status"?\n'
            'usage: standfast <command> [<options>]\nRun "standfast --help" for details.\n'
        ),
    )


def test_version_is_printed() -> None:
    code, out, _ = run_word("--version")
    assert (code, out.startswith("standfast ")) == (0, True)


def test_version_names_a_daemon_that_has_not_restarted_since_an_upgrade() -> None:
    report = DaemonReport(
        pid=7,
        engine="corosync",
        standing="synced",
        memory_refusal="",
        oom_score_adj=0,
        watchdog="",
        watchdog_ms=0,
        is_petted=False,
        version="0.1.20250101.0.1",
    )
    out = io.StringIO()
    assert version.print_versions(asking(report), out) == 0
    first, second = out.getvalue().splitlines()
    assert re.fullmatch(r"standfast [0-9.]+", first)
    assert second == "the daemon still runs 0.1.20250101.0.1; restart it with: standfast node restart-daemon"
