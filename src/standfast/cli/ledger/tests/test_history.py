"""standfast report --events on a node that was away: what its daemon remembers, and what the others have told since."""

import io
from pathlib import Path

from standfast.cli.ledger.query_context import QueryContext
from standfast.cli.tests.daemon_double import Answers
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.ledger.tests.small_ledgers import START_MS, told
from standfast.node.agents.output import save_failure_output
from standfast.node.files.node_paths import build_node_paths
from standfast.wire.control.protocol import Answer, History, HistoryLine
from standfast.wire.ledger import DAY_MS, encode_line, make_log_file_name

LINES = told(
    (0, "service.started", "service:db", {"node": "vapp1", "text": "on vapp1: it is to run"}),
    (10, "member.lost", "vapp1", {"text": "its machine does not answer"}),
    (
        20,
        "operator.asked",
        "service:db",
        {"text": "relocate service:db", "operator": "anna: clusvcadm -r db"},
    ),
    (30, "member.online", "vapp1", {}),
)
OWN = History(
    (
        HistoryLine(
            at_ms=START_MS + 40, event="service.started", subject="service:db", text="on vapp1: it is to run"
        ),
        HistoryLine(at_ms=START_MS + 31_000, event="member.online", subject="vapp1"),
        HistoryLine(at_ms=START_MS + 50_000, event="node.synced", subject="vapp1"),
    )
)


def events(folder: Path, answer: Answer | BaseException, *argv: str) -> tuple[int, list[str]]:
    ledger = folder / "var/lib/standfast/ledger"
    ledger.mkdir(parents=True, exist_ok=True)
    (ledger / make_log_file_name(START_MS // DAY_MS, 1)).write_bytes(b"".join(map(encode_line, LINES)))
    out = io.StringIO()
    here = QueryContext(str(folder), lambda: START_MS + 60_000)
    status = dispatch_command(
        "standfast report --events", argv, out, io.StringIO(), ask=Answers(answer), here=here
    )
    return status, [" ".join(line.split()[2:]) for line in out.getvalue().splitlines()]


def test_events_from_an_absence_are_merged_in_order(tmp_path: Path) -> None:
    assert events(tmp_path, OWN) == (
        0,
        [
            "service.started service:db on vapp1: it is to run",
            "member.lost vapp1 its machine does not answer",
            "operator.asked service:db relocate service:db, by anna: clusvcadm -r db",
            "member.online vapp1",
            "node.synced vapp1",
        ],
    )
    assert [line.partition(" ")[0] for line in events(tmp_path, OWN, "-n", "2")[1]] == [
        "member.online",
        "node.synced",
    ]


def test_without_a_daemon_it_is_what_all_have_told(tmp_path: Path) -> None:
    status, lines = events(tmp_path, UnreachableError("/x: nobody answers", code="daemon-down"), "-n", "1")
    assert (status, lines) == (1, ["member.online vapp1"])


def test_output_of_a_failed_agent_has_all_lines_and_no_colour_codes(tmp_path: Path) -> None:
    directory = build_node_paths(str(tmp_path)).output
    directory.mkdir(parents=True)
    save_failure_output(
        directory, "service:a/b", "start failed\nERROR: the \x1b[31mlicence has expired\x1b[0m\n"
    )
    assert events(tmp_path, OWN, "--output", "a/b") == (0, ["start failed", "licence has expired"])
