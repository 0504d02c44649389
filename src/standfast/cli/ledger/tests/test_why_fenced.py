"""standfast why --node: the last fencing, the one before a moment, and what is told without a daemon."""

import io
import json
from pathlib import Path

import pytest

from standfast.cli.ledger.query_context import QueryContext
from standfast.cli.tests.daemon_double import Answers
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, night, told
from standfast.wire.control.fencing import FenceRecord, FenceReport
from standfast.wire.ledger import DAY_MS, encode_line, make_log_file_name

DOWN = UnreachableError("/x: nobody answers", code="daemon-down")
AGAIN = told(
    (3000, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 8000}),
    (3000, "fence.victim", "vapp1", {"text": UNANSWERED}),
    (3000.1, "fence.began", "vapp1", {"text": "attempt 1 by vapp2"}),
    (3002, "fence.done", "vapp1", {"text": "agent", "node": "vapp2", "words": "Success: Powered OFF"}),
)


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> QueryContext:
    monkeypatch.setenv("TZ", "UTC")
    folder = tmp_path / "var/lib/standfast/ledger"
    folder.mkdir(parents=True)
    for number, lines in enumerate((night(), AGAIN), 1):
        day = lines[0].at_ms // DAY_MS
        data = b"".join(encode_line(line).replace(b'"1.1.', f'"1.{number}.'.encode()) for line in lines)
        (folder / make_log_file_name(day, number)).write_bytes(data)
    return QueryContext(str(tmp_path), lambda: START_MS + 3_400_000)


def asked(here: QueryContext, *argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return (
        dispatch_command("standfast why --node", argv, out, err, ask=Answers(DOWN), here=here),
        out.getvalue(),
        err.getvalue(),
    )


def test_fencing_before_a_moment_is_reported_by_the_event_log_alone(here: QueryContext) -> None:
    status, out, err = asked(here, "VAPP1", "--at", "23:30")
    assert (status, err) == (0, "")
    assert out.startswith(
        "At 23:30:00, vapp1 was offline (since 23:00:20).\n  why      its machine does not answer\n\n"
        "vapp1 was lost at 2026-12-22 23:00:28, and this was resolved at 2026-12-22 23:00:31.\n"
    )
    assert "Powered OFF" not in out


def test_without_a_daemon_the_last_fencing_is_what_the_event_log_knows(here: QueryContext) -> None:
    status, out, err = asked(here, "vapp1")
    assert (status, err) == (1, "standfast why --node: /x: nobody answers\n")
    assert out.startswith("vapp1 was last known to be offline")
    assert "\nvapp1 was lost at 2026-12-22 23:50:00" in out
    assert "Success: Powered OFF" in out
    assert json.loads(asked(here, "vapp1", "--json")[1])["ledger"]["node"] == "vapp1"


@pytest.mark.parametrize(
    ("argv", "status", "said"),
    [
        (("vapp1", "--at", "23:00:05"), 0, "vapp1 was never fenced before 2026-12-22 23:00:05"),
        (("vapp2", "--at", "23:30"), 0, "vapp2 was never fenced before"),
        (("vapp9", "--at", "23:30"), 1, 'no node "vapp9"; choose one of: vapp1'),
        (("vapp1", "--at", "soon"), 1, '"soon" is not a valid time'),
        ((), 1, "usage: "),
    ],
)
def test_question_without_a_fencing_gives_a_clear_error(
    here: QueryContext, argv: tuple[str, ...], status: int, said: str
) -> None:
    found, out, err = asked(here, *argv)
    assert (found, said in out + err) == (status, True)


def test_last_contact_is_before_the_detection_of_the_loss(here: QueryContext) -> None:
    lost_s = START_MS // 1000 + 3000
    record = FenceRecord(
        victim="vapp1",
        nodeid=1,
        how="agent",
        reason=UNANSWERED,
        reason_code="UNRESPONSIVE",
        view_id=8,
        heard_s=lost_s,
        since_s=lost_s,
        ended_s=lost_s + 2,
        took_ms=1800,
    )
    daemon = Answers(
        FenceReport(
            members=(), victims=(), victim_now=0, master=2, wait_state="none", nodes=(), history=(record,)
        )
    )
    out = io.StringIO()
    assert dispatch_command("standfast why --node", ["vapp1"], out, out, ask=daemon, here=here) == 0
    assert "contact  last at 2026-12-22 23:49:52\n" in out.getvalue()
    assert "took     2.0 s from node loss" in out.getvalue()  # not less than the 1.9 s of its attempt
