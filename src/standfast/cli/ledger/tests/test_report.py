import io
import re
from pathlib import Path

import pytest
from msgspec import json

from standfast.cli.ledger.query_context import QueryContext
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, night, started, told
from standfast.wire.ledger import (
    DAEMON_STARTED,
    DAY_MS,
    STATES_FILE,
    LedgerLine,
    encode_line,
    make_log_file_name,
)
from standfast.wire.paths import paths_under


def no_daemon(_local: bool) -> bytes:
    raise UnreachableError("the daemon of this node does not run", code="no-daemon")


def run(prefix: Path, *argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    now_ms = START_MS + 60_000
    status = dispatch_command(
        "standfast report",
        argv,
        out,
        err,
        ask=no_daemon,
        here=QueryContext(str(prefix), lambda: now_ms),
        width=100,
    )
    return status, out.getvalue(), err.getvalue()


def keep(prefix: Path, lines: list[LedgerLine]) -> Path:
    folder = Path(paths_under(str(prefix)).ledger)
    folder.mkdir(parents=True)
    (folder / make_log_file_name(START_MS // DAY_MS, 1)).write_bytes(
        b"".join(encode_line(line) for line in lines)
    )
    return prefix


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("TZ", "UTC")
    return keep(tmp_path, list(night()))


def test_page_reports_interruptions_fencings_and_operators(node: Path) -> None:
    status, out, err = run(node, "--since", "1m")
    page = Path(__file__).with_name("report.txt")
    assert (status, err) == (0, "")
    assert out == page.read_text(encoding="utf-8")


@pytest.mark.parametrize("file", [make_log_file_name(START_MS // DAY_MS - 400, 1), STATES_FILE])
def test_service_that_has_run_for_a_year_is_interrupted_when_its_node_dies(tmp_path: Path, file: str) -> None:
    lost = (13.0, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 3000})
    keep(tmp_path, list(told(lost, started(15, "service:db", "vapp2"))))
    long_ago = LedgerLine(
        id="0.1.1.0",
        at_ms=START_MS - 400 * DAY_MS,
        event="service.started",
        subject="service:db",
        node="vapp1",
    )
    (Path(paths_under(str(tmp_path)).ledger) / file).write_bytes(encode_line(long_ago))

    _, out, _ = run(tmp_path, "--json")
    assert [(one["service"], one["ms"]) for one in json.decode(out)["outages"]] == [("service:db", 5000)]


def test_service_that_has_been_down_for_months_is_interrupted_since_that_day(tmp_path: Path) -> None:
    days_s = 40 * DAY_MS / 1000
    stops = (-days_s, "service.stopping", "service:db", {"node": "vapp1"})
    lines = told(
        started(-2 * days_s, "service:db", "vapp1"), stops, (1 - days_s, "service.stopped", "service:db", {})
    )
    folder = Path(paths_under(str(keep(tmp_path, []))).ledger)
    (folder / STATES_FILE).write_bytes(b"".join(map(encode_line, lines)))

    _, out, _ = run(tmp_path)
    assert re.search(r"interrupted once, 40 d, and still down\n +\d\d \w+ \d\d:", out), out


def test_json_has_everything(node: Path) -> None:
    _, out, _ = run(node, "--json")
    page = json.decode(out)
    assert [(one["service"], one["ms"]) for one in page["outages"]] == [
        ("service:db", 500),
        ("service:db", 12000),
        ("service:web", 1000),
    ]
    assert (page["gap"], len(page["now"])) == (None, 1)
    rows = {row["name"]: row["stretches"] for row in page["timeline"]}
    assert {"service:db", "service:web", "vapp1"} <= rows.keys()
    assert [one["until_ms"] - one["from_ms"] for one in rows["service:web"] if not one["is_up"]] == [1000]


def test_page_says_what_is_unsure_and_what_nobody_watched(tmp_path: Path) -> None:
    back = {"told_by": "vapp2", "took_ms": 3000}
    away = {"told_by": "vapp1", "took_ms": 12_000}
    lines = told(
        started(0, "service:db", "vapp1"),
        started(0, "service:web", "vapp1"),
        (10, "service.recoverable", "service:db", {"node": "vapp1", "words": "no answer", "unsure_ms": 4000}),
        (11, "service.starting", "service:db", {"node": "vapp2"}),
        (15, "daemon.started", "vapp2", back),
        started(16, "service:db", "vapp2"),
        (40, "daemon.started", "vapp1", away),
        (41, "member.online", "vapp1", {}),
    )
    node = keep(tmp_path, lines)
    _, text, _ = run(node)
    _, page, _ = run(node, "--html", "-")
    unsure = "6.0 s (or up to 4.0 s more or 5.0 s less)"
    assert (unsure in text, unsure in page) == (True, True)
    assert "it is unknown whether service:web ran all that time" in " ".join(text.split())


def test_html_is_one_file_in_which_text_stays_text(tmp_path: Path) -> None:
    name = "service:<script>alert(1)</script>"
    lines = told(
        started(0, name, "vapp1"), (5, "service.failed", name, {"node": "vapp1", "words": "<b>'&\""})
    )
    file = tmp_path / "report.html"
    status, _, err = run(keep(tmp_path, lines), "--html", str(file))
    page = file.read_text(encoding="utf-8")

    assert (status, err) == (0, "")
    assert "<script>" not in page
    assert "<b>" not in page
    assert "src=" not in page
    assert "&lt;script&gt;alert(1)&lt;/script&gt;" in page


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--since", "lately"], '"lately" is not a valid time'),
        (
            ["--service", "www"],
            'no service "service:www" is recorded in that period; known services: service:db, service:web',
        ),
        (["--since", "23:00", "--until", "23:00"], "--since must be earlier"),
        (["--json", "--html", "x"], "--json cannot be combined with --html"),
        (["all"], 'unexpected argument "all"'),
        (["--html", "/nowhere/x.html"], "/nowhere/x.html: No such file or directory"),
    ],
)
def test_bad_input_gives_a_clear_error(node: Path, words: list[str], said: str) -> None:
    status, out, err = run(node, *words)
    assert (status, out) == (1, "")
    assert said in err


def test_node_without_an_event_log_reports_it(tmp_path: Path) -> None:
    status, out, _ = run(tmp_path)
    assert status == 0
    assert "is empty" in out


def test_timeline_continues_after_a_stall(tmp_path: Path) -> None:
    lines = told(started(0, "service:db", "vapp1"), (20, "daemon.woke", "vapp1", {"silent_ms": 1000}))
    report = json.decode(run(keep(tmp_path, lines), "--json")[1])
    assert len(report["outages"]) == 1
    last = report["timeline"][0]["stretches"][-1]
    assert (last["is_up"], last["until_ms"]) == (True, report["until_ms"])


def test_only_the_requested_move_is_planned(tmp_path: Path) -> None:
    report = json.decode(run(keep(tmp_path, list(night())), "--json")[1])
    assert [outage["is_planned"] for outage in report["outages"]] == [True, False, False]
    assert list(report["times"].values()) == [START_MS]


def test_timeline_shows_a_power_loss_that_no_other_node_logged(tmp_path: Path) -> None:
    lines = told(
        (0, "member.online", "vapp1", {}),
        (40, DAEMON_STARTED, "vapp1", {"node": "vapp1", "silent_ms": 20_000, "unsure_ms": 5000}),
        (41, "member.online", "vapp1", {}),
    )
    (row,) = json.decode(run(keep(tmp_path, lines), "--json")[1])["timeline"]
    assert [one["is_up"] for one in row["stretches"]] == [True, False, True]
