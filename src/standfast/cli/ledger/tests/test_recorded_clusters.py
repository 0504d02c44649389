"""The views of a running cluster and of its own event log agree about probations, holds and absent nodes."""

import io

import pytest
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.cli.fencing.fence_text import explain_fencing, render_device_check_results
from standfast.cli.ledger.query_context import QueryContext
from standfast.cli.ledger.tests.test_report import keep
from standfast.cli.ledger.tests.test_terminal_answers import Terminal, ask_report, clock
from standfast.cli.tests.daemon_double import Answers
from standfast.cluster.explanation.fence_status import build_fence_record, build_fence_report
from standfast.cluster.participant_events import FenceAttemptEnded
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_endpoints import write_service
from standfast.cluster.tests.test_offline_nodes import read_status
from standfast.cluster.tests.test_probation import PLAIN, crash
from standfast.cluster.tests.test_requires_quorum import FENCED_VIP, UnfencedCluster
from standfast.command_line.dispatch import dispatch_command
from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, started, told
from standfast.node.ledger.tests.test_bookkeeper import Book
from standfast.wire.control.fencing import NO_METHOD_TEXT, AgentRun, FenceReport, FenceRow, Result


def record_events(cluster, folder):
    """Return the event log of node 1, with one event every 0.1 s."""
    folder.mkdir(exist_ok=True)
    lines = Book(folder, cluster.world.machines[1]).write()
    return [replace(line, at_ms=START_MS + 100 * number) for number, line in enumerate(lines)]


def read_fence_report(cluster):
    history = tuple(build_fence_record(cluster.state, done) for done in cluster.state.fence.history)
    return build_fence_report(cluster.world.machines[1].daemon, history, cluster.state.wall_s)


def ask_about_node(folder, node, fencing, out):
    here = QueryContext(str(folder), lambda: START_MS + 60_000)
    assert dispatch_command("standfast why", ["--node", node], out, out, ask=Answers(fencing), here=here) == 0
    return out.getvalue()


@pytest.mark.parametrize(("service", "condition"), [(PLAIN, "running"), (write_service(), "starting")])
def test_outage_after_a_crash_loop_is_open_unless_the_status_says_running(tmp_path, service, condition):
    cluster = ConstrainedCluster(service)
    crash(cluster, 3)
    (outage,) = build_report(record_events(cluster, tmp_path), START_MS, START_MS + 60_000).outages
    assert read_status(cluster).services[0].condition == condition
    assert (outage.until_ms is None, outage.recovered_ms) == (condition != "running", None)


@pytest.mark.parametrize(
    ("wait", "planned_ms"),
    [("to be unfrozen", 0), ("for the services to be unlocked", 0), ("to be enabled", 20_000)],
)
def test_freeze_or_lock_does_not_make_an_outage_planned(wait, planned_ms):
    lines = told(
        started(0, "service:web", "vapp1"),
        (10, "service.recoverable", "service:web", {"node": "vapp1"}),
        (12, "wait.began", "service:web", {"wait": "operator", "text": wait}),
        started(32, "service:web", "vapp1"),
    )
    (outage,) = build_report(lines, START_MS, START_MS + 60_000).outages
    assert (outage.planned_ms, outage.shares[1].why) == (planned_ms, f"waiting {wait}")


def fail_attempts(cluster, count):
    """End the attempts on node 2 as the daemon does if it finds no fence method."""
    machine = cluster.world.machines[1]
    run = AgentRun(method=0, step=0, result=Result.NO_METHOD, said=NO_METHOD_TEXT)
    for _ in range(count):
        cluster.world.feed(machine, FenceAttemptEnded(machine.attempts.pop(), False, NO_METHOD_TEXT, (run,)))
        cluster.tell("settle", "time 20000")


@pytest.mark.parametrize("count", [0, 4])
def test_node_without_a_fence_method_has_no_attempts_in_any_view(tmp_path, count):
    cluster = UnfencedCluster(FENCED_VIP)
    cluster.tell("dies 2")
    fail_attempts(cluster, count)
    status, fencing = assess_status(read_status(cluster)), read_fence_report(cluster)
    lines = record_events(cluster, tmp_path / "log")
    node = keep(tmp_path, lines)
    views = (
        *status.fencing,
        *(f"{problem.text} {problem.state} {problem.advice}" for problem in status.problems),
        *(line.text for line in lines),
        ask_report(node, "--incident", "last"),
        ask_about_node(node, "node2", fencing, io.StringIO()),
        ask_about_node(node, "node2", fencing, Terminal()),
    )
    assert [view for view in views if "attempt" in view or "retried" in view] == []
    assert status.fencing[0].startswith(
        f"node2 cannot be fenced: {NO_METHOD_TEXT}; this blocks service:vip; "
    )
    assert (fencing.victims[0].attempts, status.nodes[1].fencing.failures) == (0, 0)
    assert [line.event for line in lines if line.event.startswith("fence.")] == [
        "fence.victim",
        "fence.failed",
    ]


def test_history_of_a_node_without_a_fence_method_has_no_attempts():
    cluster = UnfencedCluster(FENCED_VIP)
    cluster.tell("dies 2")
    fail_attempts(cluster, 3)
    cluster.tell("boots 2")
    fencing = read_fence_report(cluster)
    (record,) = fencing.history
    assert (record.attempts, record.runs) == (0, ())
    assert "  method   none was configured\n" in explain_fencing(record)
    assert "attempt" not in render_device_check_results(fencing, None, with_times=False)


def make_idle_report(node):
    row = FenceRow(name=node, nodeid=1, member=False, victim=False)
    return FenceReport(
        members=(), victims=(), victim_now=0, master=2, wait_state="none", nodes=(row,), history=()
    )


def test_attempts_that_an_earlier_release_logged_without_a_method_are_not_shown(tmp_path):
    events = [(18, "member.lost", "vapp1", {"text": UNANSWERED}), (18, "fence.victim", "vapp1", {})]
    for number in (1, 2, 3):
        events += [
            (20 + number, "fence.began", "vapp1", {"text": f"attempt {number} by vapp2"}),
            (20 + number, "fence.failed", "vapp1", {"text": f"attempt {number}: {NO_METHOD_TEXT}"}),
        ]
    node = keep(tmp_path, told(*events))
    incident = ask_report(node, "--incident", "last")
    answer = ask_about_node(node, "vapp1", make_idle_report("vapp1"), io.StringIO())
    assert "attempt" not in (incident + answer).lower()
    assert incident.count(NO_METHOD_TEXT) == 1
    assert "42.0 s  waiting for an operator (no fence method)" in answer


def test_node_that_joined_late_at_startup_is_no_fencing(tmp_path):
    cluster = UnfencedCluster(FENCED_VIP, size=3, has_devices=True, begin="begin 1 2")
    cluster.tell("boots 3")
    fencing, out = read_fence_report(cluster), io.StringIO()
    assert [record.how for record in fencing.history] == ["member"]  # the JSON keeps it
    assert dispatch_command("standfast fence", ["history"], out, out, ask=Answers(fencing)) == 0
    assert out.getvalue() == "No fencing is recorded on this node.\n"
    answer = ask_about_node(
        keep(tmp_path, record_events(cluster, tmp_path / "log")), "node3", fencing, io.StringIO()
    )
    assert (answer.startswith("node3 is online"), "absent" in answer) == (True, False)


CLEAN_STOP = (
    (0, "member.online", "vapp2", {}),
    (2, "member.lost", "vapp2", {"text": UNANSWERED}),
    (2, "fence.victim", "vapp2", {"text": UNANSWERED}),
    (3, "fence.done", "vapp2", {"text": "agent"}),
    (9, "member.online", "vapp2", {}),
    (29, "operator.asked", "vapp2", {"request": "r1", "text": "let vapp2 leave", "operator": "root"}),
    (30, "member.left", "vapp2", {}),
)


@pytest.mark.parametrize("later", [(), ((40, "member.online", "vapp2", {}),)], ids=["offline", "online"])
def test_piped_answer_begins_with_the_state_of_the_node(tmp_path, later):
    node = keep(tmp_path, told(*CLEAN_STOP, *later))
    answer = ask_about_node(node, "vapp2", make_idle_report("vapp2"), io.StringIO())
    state = [f"vapp2 is offline (since {clock(30)})."]
    if later:
        state = [f"vapp2 is online (since {clock(40)}).", f"  offline  from {clock(30)} to {clock(40)}"]
    assert answer.partition("\n\n")[0].splitlines() == [
        *state,
        "  why      left the cluster (planned)",
        "  request  root asked to let vapp2 leave",
    ]


def test_terminal_answer_shows_the_present_absence_instead_of_an_earlier_fencing(tmp_path):
    answer = ask_about_node(keep(tmp_path, told(*CLEAN_STOP)), "vapp2", make_idle_report("vapp2"), Terminal())
    assert f"{clock(30)}  vapp2 left the cluster" in answer
