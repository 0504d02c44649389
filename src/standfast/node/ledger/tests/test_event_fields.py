"""The readers of the event log use fields, which the lines of earlier releases get when they are loaded."""

import ast
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from types import FrameType

import pytest
from msgspec import json, to_builtins
from msgspec.structs import replace

import standfast
from standfast.cli.ledger import why
from standfast.cli.ledger.query_context import FactsAtTime
from standfast.cli.ledger.report_text import render_report_text
from standfast.cli.tests.daemon_double import Answers
from standfast.cluster.entry import Request
from standfast.cluster.participant_events import CheckFailed, EntryDelivered
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.console.pages.timeline import TimelineReport
from standfast.console.pages.timeline_events import list_events
from standfast.ids import NodeId, ServiceName
from standfast.ledger import frozen_texts, migration
from standfast.ledger.fencing_timeline import find_last_fencing
from standfast.ledger.report import build_report
from standfast.ledger.sentences import describe_event, describe_step
from standfast.node.ledger.tests.test_bookkeeper import Book
from standfast.wire import reason_encoding
from standfast.wire.health import AgentFailure
from standfast.wire.ledger import PART_DOWN, LedgerLine, Requester, encode_line

WEB = ServiceName("web")
ANNA = Requester("anna", "from 10.1.4.9", "standfast service move web node2")
FAILURE = AgentFailure(
    text='status on fs "data" returned 7 (not running): fs:data: disk is gone',
    action="status",
    resource_type="fs",
    resource="data",
    result="returned 7 (not running)",
    agent_message="disk is gone",
)
KEPT_FIELDS = LedgerLine.__struct_fields__[: LedgerLine.__struct_fields__.index("wanted")]
READERS = ("ledger", "cli/ledger")
SPLITTERS = {
    "partition",
    "rpartition",
    "split",
    "rsplit",
    "removeprefix",
    "removesuffix",
    "startswith",
    "endswith",
}


@pytest.fixture(name="lines", scope="module")
def _lines(tmp_path_factory: pytest.TempPathFactory) -> list[LedgerLine]:
    """The event log of a node that sees requests, a failure, a fencing, storage problems and a loss of quorum."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(command)
    first = story.world.machines[NodeId(1)]
    story.world.feed(first, CheckFailed(WEB, FAILURE.text, agent_failure=FAILURE))
    for command in (
        "time 1000",
        "ask -r web by=1 on=2",
        "drain 3 by=1",
        "fencing by hand",
        "dies 2",
        "time 9000",
        "fenced 2 failed by=1",
        "time 9000",
        "fenced 2 ok by=3",
        "dies 3",
    ):
        story.narrator(command)
    book = Book(tmp_path_factory.mktemp("ledger"), first)
    for before, event, after in book.steps():
        delivered = event
        if isinstance(event, EntryDelivered) and isinstance(event.entry, Request):  # as the daemon sends it
            delivered = replace(event, entry=replace(event.entry, operator=ANNA.text, requester=ANNA))
        book.keeper.record_step(before, delivered, after)
    record = book.keeper.record_history_entry
    record(PART_DOWN, WEB, FAILURE.text, detail=FAILURE.agent_message)
    record("storage.failed", "quorum disk qd", "on node1: read: I/O error", detail="read: I/O error")
    record("storage.blocked", "lockspace a", "on node1")
    record("daemon.ended", "node1", "node1: corosync hangs; restart it", detail="corosync hangs")
    return [replace(line, at_ms=1000 * number) for number, line in enumerate(book.lines(), 1)]


def read_everything(lines: Sequence[LedgerLine]) -> object:
    """Return what `report`, `why`, `why NODE` and the console's History make of the lines."""
    end_ms = lines[-1].at_ms
    report = build_report(lines, 0, end_ms)
    facts = FactsAtTime(at_ms=end_ms, is_past=True, lines=tuple(lines), services=(WEB,), notes=())
    return to_builtins(
        (
            report,
            render_report_text(report, heading="", now=(), remarks=(), width=200),
            list_events(json.decode(json.encode(report), type=TimelineReport)),
            why.explain_service(Answers(), facts, WEB),
            find_last_fencing(lines, "node2", ("node1", "node2", "node3"), end_ms),
            [(describe_event(line), describe_step(line, WEB)) for line in lines],
        )
    )


def list_parsers_called(read: Callable[[], object]) -> set[str]:
    called: set[str] = set()

    def note(frame: FrameType, event: str, _: object) -> None:
        code = frame.f_code
        if event == "call" and (
            code.co_filename == frozen_texts.__file__ or code.co_name == "parse_legacy_text"
        ):
            called.add(code.co_name)

    reason_encoding.decode_reason.cache_clear()
    reason_encoding.parse_legacy_text.cache_clear()
    previous = sys.getprofile()
    sys.setprofile(note)
    try:
        read()
    finally:
        sys.setprofile(previous)
    return called


def strip_fields(line: LedgerLine) -> LedgerLine:
    """Return a line without the fields that repeat a part of its text. Reasons have a frozen table of their own."""
    return LedgerLine(**{name: getattr(line, name) for name in KEPT_FIELDS})


def test_no_text_of_this_release_is_parsed(lines: list[LedgerLine]) -> None:
    assert {"operator.asked", "service.recoverable", "fence.failed", "fence.done", "quorum.lost"} <= {
        line.event for line in lines
    }
    assert list_parsers_called(lambda: read_everything(lines)) == set()


def test_texts_without_the_fields_give_the_same_answers(lines: list[LedgerLine]) -> None:
    stored = b"".join(encode_line(strip_fields(line)) for line in lines)
    assert read_everything(migration.read_events(stored)) == read_everything(lines)


def test_lines_of_this_release_are_read_unchanged(lines: list[LedgerLine]) -> None:
    assert migration.read_events(b"".join(map(encode_line, lines))) == lines


def test_only_the_migration_splits_the_text_of_an_event() -> None:
    root = Path(standfast.__file__).parent
    files = [path for name in READERS for path in (root / name).glob("*.py") if path.name != "migration.py"]
    found = [
        f"{path.name}:{node.lineno}"
        for path in files
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Attribute)
        and node.attr in SPLITTERS
        and isinstance(node.value, ast.Attribute)
        and node.value.attr in ("text", "words", "operator", "previous", "refusal")
    ]
    assert files
    assert found == []
