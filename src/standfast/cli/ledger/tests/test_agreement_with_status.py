"""`why` and `report` use the states, counts and remedies of `status`, and name what an operator did."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.alerting.conditions import add_conditions
from standfast.cli.ledger.query_context import FactsAtTime, QueryError, resolve_instances
from standfast.cli.ledger.tests.test_report import keep, run
from standfast.cli.ledger.why import explain_service, render_explanation
from standfast.cli.tests.daemon_double import Answers, seen, service
from standfast.ledger.report import Report, build_report
from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.wire import health
from standfast.wire.control.protocol import History
from standfast.wire.control.why_not_elsewhere import AlternativeNode, AlternativeNodes
from standfast.wire.ledger import Cause, CauseKind, LedgerLine
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import ReasonCode

DB, WEB, COPY = "service:db", "service:web", "copy:db@vapp3"
NODES = ("vapp1", "vapp2", "vapp3")
REQUEST = Cause(CauseKind.REQUEST, "r1")
Entry = tuple[float, str, str, dict[str, object]]


def ask(at_s: float, subject: str, text: str) -> Entry:
    return at_s, "operator.asked", subject, {"request": "r1", "text": text, "operator": "root"}


def start_copies(wanted: int) -> list[Entry]:
    return [
        *((0, "member.online", node, {}) for node in NODES),
        *(
            (0, "service.started", f"copy:db@{node}", {"node": node, "wanted": wanted})
            for node in NODES[-wanted:]
        ),
    ]


def wait_for_node(at_s: float) -> Entry:
    fields = {"wait": "node", "text": "for vapp3 to accept services", "cause": Cause(CauseKind.NODE, "vapp3")}
    return at_s, "wait.began", COPY, fields


def report_on(*entries: Entry) -> Report:
    return build_report(told(*entries), START_MS, START_MS + 60_000)


def load_facts(lines: list[LedgerLine], *services: str) -> FactsAtTime:
    return FactsAtTime(at_ms=START_MS + 60_000, is_past=True, lines=tuple(lines), services=services, notes=())


STANDBY = (
    (10, "node.drained", "vapp3", {}),
    (10, "service.stopping", COPY, {"node": "vapp3", "cause": Cause(CauseKind.NODE, "vapp3")}),
    (10, "service.stopped", COPY, {"node": "vapp3"}),
    wait_for_node(10),
    (20, "wait.began", COPY, {"wait": "maintenance", "text": "for the end of maintenance mode"}),
    wait_for_node(40),
)


def test_clone_for_all_nodes_wants_no_copy_on_a_node_in_standby() -> None:
    assert report_on(*start_copies(3), *STANDBY).degraded == ()


def test_missing_copy_waits_for_the_standby_even_during_maintenance() -> None:
    (period,) = report_on(*start_copies(2), *STANDBY).degraded
    assert [(one.why, one.ms) for one in period.later_shares] == [
        ("waiting for the standby of vapp3 to end", 50_000)
    ]


def test_copy_of_a_dead_node_waits_for_it_to_rejoin() -> None:
    (period,) = report_on(
        *start_copies(3),
        (10, "member.lost", "vapp3", {"reason": encode_reason(ReasonCode.UNRESPONSIVE())}),
        (12, "service.stopped", COPY, {"node": "vapp3", "cause": Cause(CauseKind.NODE, "vapp3")}),
        wait_for_node(12),
    ).degraded
    assert (period.wanted, period.shares[-1].why, period.planned_ms) == (3, "waiting for vapp3 to rejoin", 0)


def test_failed_stop_is_in_the_headline_and_its_history_follows_a_rename(tmp_path: Path) -> None:
    failure = encode_reason(ReasonCode.STOP_FAILED(text="busy"))
    refusal = "it failed on vapp1; it is recovered after a reboot; or repeat the stop"
    lines = told(
        started(0, WEB, "vapp1"),
        ask(9, WEB, f"relocate {WEB}"),
        (10, "service.stopping", WEB, {"node": "vapp1", "cause": REQUEST}),
        (11, "service.failed", WEB, {"node": "vapp1", "reason": failure}),
        (11, "operator.refused", WEB, {"request": "r1", "text": refusal}),
        started(31, WEB, "vapp1"),
        (40, "service.renamed", DB, {"source": WEB}),
        (40, "service.stopping", WEB, {"node": "vapp1"}),
        (41, "service.forgotten", WEB, {}),
        started(42, DB, "vapp1"),
    )
    node = keep(tmp_path, lines)
    for options in ((), ("--service", "db")):
        out = " ".join(run(node, *options)[1].split())
        assert f"{DB} (formerly {WEB}): interrupted 2 times" in out
        assert f"root asked to move {WEB}, but its stop failed on vapp1" in out
        assert "of which 20 s waiting for an operator after its stop failed on vapp1" in out
        assert "repeat the stop" not in out


@pytest.mark.parametrize(("event", "is_planned"), [("member.joined", True), ("member.lost", False)])
def test_requested_restart_of_a_daemon_is_planned_unless_the_node_is_lost(
    event: str, is_planned: bool
) -> None:
    (absence,) = report_on(
        ask(9, "vapp2", "restart the daemon of vapp2"),
        (10, "member.away", "vapp2", {}),
        (12, event, "vapp2", {}),
        (13, "member.online", "vapp2", {}),
    ).absences
    assert absence.is_planned is is_planned
    assert (absence.why == "root asked to restart the daemon of vapp2") is is_planned


def test_services_that_stop_in_turn_share_the_loss_of_quorum() -> None:
    report = report_on(
        started(0, DB, "vapp3"),
        started(0, WEB, "vapp3"),
        (10, "quorum.lost", "vapp3", {"text": "1 of 2 votes"}),
        (10, "stop.alone", WEB, {"node": "vapp3", "text": "no quorum"}),
        (13, "stop.alone", DB, {"node": "vapp3", "text": "no quorum"}),
    )
    assert [one.why for one in report.outages] == 2 * [
        "vapp3 lost quorum and stopped its services: 1 of 2 votes"
    ]


def test_drill_is_not_called_manual() -> None:
    (deed,) = report_on(ask(9, "vapp2", "record that vapp2 was fenced manually")).deeds
    assert deed.operation == "record that vapp2 was fenced"


def test_switchover_is_a_demotion_and_a_promotion(tmp_path: Path) -> None:
    role, asked = "primary:db", encode_reason(ReasonCode.REQUESTED(operation="relocate"))
    lines = told(
        started(0, role, "vapp1"),
        ask(9, DB, f"relocate {DB} to vapp2"),
        (10, "service.stopping", role, {"node": "vapp1", "cause": REQUEST, "reason": asked}),
        (11, "service.stopped", role, {"node": "vapp1", "cause": REQUEST}),
        (12, "service.started", role, {"node": "vapp2", "cause": REQUEST}),
    )
    known = load_facts(lines, role, COPY)
    assert [step.sentence for step in explain_service(Answers(), known, role).steps] == [
        f"root asked to move {DB} to vapp2",
        "the copy on vapp1 has to be demoted: an operator asked to move it",
        "there is no primary",
        "the copy on vapp2 is the primary",
    ]
    assert f"{DB}, primary role: interrupted once" in run(keep(tmp_path, lines))[1]
    with pytest.raises(QueryError, match=f"known services: {DB}$"):
        resolve_instances(known, WEB)


def test_why_has_the_state_and_the_remedy_of_the_status() -> None:
    failure = health.Cause(kind="failure", text="no memory", node="vapp1", action="start")
    dependency = health.Cause(kind="dependency", text="db is not running", service=DB)
    status = seen(
        replace(service(DB, "stopped", None, "the start failed"), cause=failure),
        replace(service(WEB, "stopped", None, f"{DB} is not started"), cause=dependency),
    )
    problem = health.Problem(
        severity=health.Severity.DOWN,
        text="",
        place=health.Place("services", DB),
        subject="db",
        subjects=(DB,),
        state="cannot start",
        affected=(WEB,),
        remedy=health.Remedy("service cleanup", (DB,)),
    )
    known = replace(load_facts([], DB, WEB), status=replace(add_conditions(status), problems=(problem,)))
    places = AlternativeNodes(tuple(AlternativeNode(node, "it has failed there") for node in NODES))
    db, web = (
        render_explanation(explain_service(Answers(History(()), places), known, one)) for one in (DB, WEB)
    )
    remedy = "fix the cause, then run: standfast service cleanup db"
    assert (
        db
        == f"{DB} is stopped: the start failed; {remedy}\n\n  not on vapp1, vapp2, vapp3: it has failed there\n"
    )
    assert web.startswith(f"{WEB} is waiting: {DB} is not started (db: cannot start); {remedy}\n")
