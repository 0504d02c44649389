"""fence_tool, fence_node and standfast fence against a daemon that answers as the test says: output and exit status."""

import io
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.golden.transcript import difference, title_of, transcript

from standfast.cli.fencing.standfast_fence import fetch_node_fencing, render_fencing_explanation
from standfast.cli.rhcs import fence_node, fence_tool
from standfast.cli.tests.daemon_double import STATUS
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.ids import NodeId, ServiceName
from standfast.wire.control.fencing import (
    AgentRun,
    CheckFencing,
    Fenced,
    FenceNode,
    FencePath,
    FenceRecord,
    FenceReport,
    FenceRow,
    GetFencing,
    MethodReport,
    PathReport,
    Proof,
    Result,
    VictimReport,
)
from standfast.wire.control.protocol import (
    Acknowledged,
    Answer,
    Call,
    Failure,
    GetHistory,
    GetStatus,
    History,
    HistoryLine,
)

GOLDEN = Path(__file__).resolve().parents[5] / "tests" / "golden" / "fence"
GONE = UnreachableError("/run/standfast/control.sock: the daemon is not running", code="daemon-down")
AT_S = 1274771640

OFF = AgentRun(
    method=0,
    step=0,
    device="pdu",
    agent="fence_apc",
    action="off",
    result=Result.SUCCESS,
    said="Success: Powered OFF",
    ms=1840,
)
JAMMED = replace(OFF, result=Result.AGENT, said='fence_apc for device "pdu" returned 1: locked', ms=900)
FENCED = FenceRecord(
    victim="vapp2",
    nodeid=NodeId(2),
    how="agent",
    reason="its machine does not answer",
    reason_code="UNRESPONSIVE",
    view_id=8,
    heard_s=AT_S,
    since_s=AT_S,
    ended_s=AT_S + 9,
    took_ms=9_120,
    by="vapp1",
    text="method power, agent fence_apc",
    attempts=2,
    last_failure='method "power": fence_apc for device "pdu" returned 1: locked',
    runs=(OFF, replace(OFF, action="on", said="Success: Powered ON", ms=600)),
    waited=(ServiceName("service:VirtualHTTP"),),
    told="service:VirtualHTTP had started there",
)
RETURNED = replace(
    FENCED,
    victim="vapp3",
    nodeid=NodeId(3),
    how="member",
    by="",
    text="",
    attempts=0,
    last_failure="",
    runs=(),
    waited=(),
    heard_s=0,
    told="",
)
ROWS = (
    FenceRow(name="vapp1", nodeid=NodeId(1), member=True, victim=False),
    FenceRow(name="vapp2", nodeid=NodeId(2), member=True, victim=False, last_master=NodeId(1), how="agent"),
    FenceRow(name="vapp3", nodeid=NodeId(3), member=False, victim=True, has_methods=False),
)
WELL = FenceReport(
    members=(NodeId(1), NodeId(2)),
    victims=(),
    victim_now=NodeId(0),
    master=NodeId(1),
    wait_state="none",
    nodes=ROWS[:2],
    history=(FENCED, RETURNED),
)
VICTIM = VictimReport(
    name="vapp3",
    nodeid=NodeId(3),
    since_s=AT_S,
    attempts=4,
    by="vapp1",
    text="vapp3 is being fenced by vapp1, attempt 1: its machine does not answer",
    reason="its machine does not answer",
    view_id=12,
    heard_s=AT_S - 1,
    told="service:VirtualHTTP had started there",
)
BY_HAND = replace(
    FENCED,
    how="external",
    reason="an operator ran a fencing drill from vapp1",
    reason_code="FENCE_DRILL",
    attempts=0,
    last_failure="",
)
DRILLED = replace(WELL, history=(FENCED, RETURNED, BY_HAND))
FENCING = replace(WELL, victims=(VICTIM,), victim_now=NodeId(3), wait_state="fencing", nodes=ROWS)


def path(by: str, victim: int, proof: Proof, text: str = "", **more: int) -> PathReport:
    found = FencePath(
        victim=NodeId(victim), method="power", device="pdu", agent="fence_apc", proof=proof, text=text, ms=700
    )
    return PathReport(by=by, victim=f"vapp{victim}", at_s=AT_S, path=found, cut_s=more.get("cut_s", 0))


OUTSIDE = replace(WELL, members=(NodeId(1),))
PROVEN = replace(WELL, paths=(path("vapp1", 2, Proof.PROVEN, cut_s=AT_S), path("vapp2", 1, Proof.PROVEN)))
SWAPPED = replace(
    FENCING,
    paths=(
        path(
            "vapp1",
            2,
            Proof.FAILED,
            'device "pdu" labels plug 2 "vapp1", not "vapp2", so it was not switched',
        ),
        replace(
            path("vapp2", 1, Proof.UNPROVEN, "it answers, but cannot say whose power it switches"),
            shares_power=True,
        ),
    ),
    missing=("vapp3",),
)
HISTORY = History(
    (
        HistoryLine(
            at_ms=AT_S * 1000, event="member.lost", subject="vapp2", text="its machine does not answer"
        ),
        HistoryLine(at_ms=AT_S * 1000 + 5, event="service.started", subject="service:web"),
        HistoryLine(at_ms=AT_S * 1000 + 9120, event="fence.done", subject="vapp2", text="agent"),
    )
)


class Daemon:
    """Answers each kind of call with one thing; remembers what it was asked."""

    def __init__(self, *answers: Answer | UnreachableError) -> None:
        self._answers = list(answers)
        self.asked: list[Call] = []

    def __call__(
        self, call: Call, *, timeout_s: float | None = None, progress: Callable[[str], None] | None = None
    ) -> Answer:
        self.asked.append(call)
        if isinstance(call, CheckFencing) and progress is not None:
            progress("every node asks its fence devices")
        answer = self._answers[0] if len(self._answers) == 1 else self._answers.pop(0)
        if isinstance(answer, UnreachableError):
            raise answer
        return answer


@pytest.fixture(autouse=True)
def _utc(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def told(words: Sequence[str], daemon: Daemon, answers: str = "") -> tuple[str, str, int]:
    """Run a command and return what it printed, and its status."""
    out, err = io.StringIO(), io.StringIO()
    match words[0]:
        case "fence_tool":
            status = fence_tool.main(words[1:], daemon, out, err, lambda _: None)
        case "fence_node":
            status = fence_node.main(words[1:], daemon, out, err)
        case "standfast" if words[1] == "why":  # only the daemon's part of the answer, without the event log
            out.write(render_fencing_explanation(fetch_node_fencing(daemon, words[3])))
            status = 0
        case _:
            clock = {"sleep": lambda _: None} if "drill" in words else {}
            status = dispatch_command(
                "standfast fence", words[2:], out, err, ask=daemon, stdin=io.StringIO(answers), **clock
            )
    return out.getvalue(), err.getvalue(), status


SUCCESS = Fenced(nodename="vapp2", result="success", text="method power, agent fence_apc", runs=(OFF,))
FAILED = Fenced(nodename="vapp2", result="failed", text=FENCED.last_failure, runs=(JAMMED,))
CASES: dict[str, tuple[str, tuple[Answer | UnreachableError, ...]]] = {
    "ls": ("fence_tool ls", (STATUS, WELL)),
    "ls-all-nodes": ("fence_tool ls -n", (STATUS, FENCING)),
    "ls-no-daemon": ("fence_tool ls", (GONE,)),
    "ls-no-domain": ("fence_tool ls", (STATUS, replace(WELL, members=()))),
    "dump": ("fence_tool dump", (STATUS, HISTORY)),
    "join": ("fence_tool join -w", (STATUS, STATUS, STATUS, WELL)),
    "join-without-quorum": ("fence_tool join -q 12", (replace(STATUS, quorate=False),)),
    "join-late": (
        "fence_tool join -w 2",
        (*[STATUS] * 3, OUTSIDE, STATUS, OUTSIDE, STATUS, OUTSIDE),
    ),
    "leave-busy": ("fence_tool leave", (STATUS,)),
    "leave": ("fence_tool leave", (replace(STATUS, services=()),)),
    "no-operation": ("fence_tool", (STATUS,)),
    "unknown-operation": ("fence_tool dance", (STATUS,)),
    "wrong-number": ("fence_tool join -q soon", (STATUS,)),
    "node": ("fence_node vapp2", (SUCCESS,)),
    "node-loud": ("fence_node -vv vapp2", (SUCCESS,)),
    "node-failed": ("fence_node -v vapp2", (FAILED,)),
    "node-undefined": ("fence_node vapp2", (Fenced(nodename="vapp2", result="undefined"),)),
    "node-unfenced": ("fence_node -U", (replace(SUCCESS, text="", runs=()),)),
    "node-no-daemon": ("fence_node vapp2", (GONE,)),
    "node-itself": ("fence_node vapp1", (Failure(code="fence-refused", text="vapp1 is this node"),)),
    "node-nobody": ("fence_node", (SUCCESS,)),
    "history": ("standfast fence history", (WELL,)),
    "history-of-one": ("standfast fence history VAPP3", (WELL,)),
    "history-empty": ("standfast fence history", (replace(WELL, history=()),)),
    "check": ("standfast fence check", (PROVEN,)),
    "check-swapped": ("standfast fence check --last", (SWAPPED,)),
    "check-unknown-node": ("standfast fence check vapp9", (PROVEN,)),
    "why": ("standfast why --node vapp2", (WELL,)),
    "why-came-back": ("standfast why --node vapp3", (FENCING,)),
    "why-not-yet": ("standfast why --node vapp3", (replace(FENCING, history=()),)),
    "why-declared-off": (
        "standfast why --node vapp2",
        (replace(WELL, history=(replace(FENCED, how="override", text="", runs=()),)),),
    ),
    "why-by-hand": ("standfast why --node vapp2", (DRILLED,)),
    "why-never": ("standfast why --node vapp1", (WELL,)),
    "drill-aborted": ("standfast fence drill vapp2", (Acknowledged(),)),
    "drill-refused": (
        "standfast fence drill vapp2",
        (Failure(code="fence-refused", text="service:web may run on vapp2; drain it first"),),
    ),
    "drill-undefined": ("standfast fence drill vapp2", (Fenced(nodename="vapp2", result="undefined"),)),
    "drill-failed": ("standfast fence drill vapp2 --yes", (WELL, FAILED, WELL)),
    "drill": (
        "standfast fence drill vapp2 --yes",
        (WELL, SUCCESS, WELL, replace(DRILLED, nodes=ROWS[:1]), DRILLED),
    ),
    "no-word": ("standfast fence", (WELL,)),
}


@pytest.mark.parametrize("name", CASES)
def test_command_prints_and_ends_as_the_golden_file_says(name: str) -> None:
    command, answers = CASES[name]
    out, err, status = told(command.split(), Daemon(*answers))
    golden = GOLDEN / f"{name}.txt"
    title = title_of(golden) if golden.exists() else name
    assert difference(golden, transcript(title, command.split(), out=out, err=err, status=status)) == ""


def test_every_golden_file_has_its_case() -> None:
    assert {file.stem for file in GOLDEN.glob("*.txt")} == set(CASES)


def test_late_result_is_a_failure_where_that_is_asked_for() -> None:
    blocked = replace(STATUS, quorate=False)
    assert told(["fence_tool", "join", "-q", "1", "--strict"], Daemon(blocked))[2] == 1
    assert told(["fence_tool", "join", "-Q"], Daemon(blocked)) == ("", "fence_tool: no quorum\n", 1)


def test_drill_asks_the_daemon_only_after_consent() -> None:
    daemon, drill = Daemon(Acknowledged(), WELL, FAILED, WELL), FenceNode(nodename="vapp2", drill=True)
    assert told(["standfast", "fence", "drill", "vapp2"], daemon, "absolutely\n")[2] == 1
    assert daemon.asked == [replace(drill, ask_only=True), GetFencing(), drill, GetFencing()]


@pytest.mark.parametrize(
    ("options", "members", "tested"), [((), None, [0, 2]), (("--method", "pdu"), None, [2]), ((), (), [0])]
)
def test_drill_continues_after_a_failed_method_unless_a_node_is_down(options, members, tested) -> None:
    methods = (MethodReport(number=0, name="bmc"), MethodReport(number=2, name="pdu"))
    before = replace(WELL, nodes=tuple(replace(row, methods=methods) for row in WELL.nodes))
    after = before if members is None else replace(before, members=members)
    daemon = Daemon(before, FAILED, after, FAILED, after)
    assert told(["standfast", "fence", "drill", "vapp2", "--yes", *options], daemon)[2] == 1
    assert [call.method for call in daemon.asked if isinstance(call, FenceNode)] == tested


@pytest.mark.parametrize(
    "words", ["fence_tool ls --json", "fence_node --json vapp2", "standfast fence check --json"]
)
def test_json_is_the_daemons_answer(words: str) -> None:
    answers = {"fence_tool": (STATUS, WELL), "fence_node": (SUCCESS,), "standfast": (PROVEN,)}
    out, _, status = told(words.split(), Daemon(*answers[words.split(maxsplit=1)[0]]))
    assert (out.startswith("{"), status) == (True, 0)


def test_pending_fencing_is_reported_apart_from_the_last_one() -> None:
    found = fetch_node_fencing(Daemon(FENCING), "vapp3")
    assert (found.now.view_id, found.last.how) == (12, "member")


def test_dump_asks_for_the_history() -> None:
    daemon = Daemon(STATUS, HISTORY)
    told(["fence_tool", "dump"], daemon)
    assert [type(call) for call in daemon.asked] == [GetStatus, GetHistory]
