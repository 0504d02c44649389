"""What `standfast why` and `standfast report` say on a terminal about the effects of an operator's commands."""

import pytest

from standfast.cli.ledger.tests.test_incident_report import CHANGE, FAILURE, WEB
from standfast.cli.ledger.tests.test_report import keep
from standfast.cli.ledger.tests.test_terminal_answers import ask_report, ask_why
from standfast.ledger.tests.small_ledgers import night, started, told
from standfast.wire.ledger import Cause, CauseKind

COPY = "copy:web@vapp1"


def test_drill_is_one_request_without_a_delay(tmp_path):
    by = {"operator": "anna: standfast fence drill vapp1"}
    lines = told(
        (19, "operator.asked", "vapp1", {"request": "r", "text": "fence vapp1 as a drill", **by}),
        (20, "member.lost", "vapp1", {}),
        (20, "fence.victim", "vapp1", {}),
        (
            22,
            "operator.asked",
            "vapp1",
            {"request": "s", "text": "record that vapp1 was fenced manually", **by},
        ),
        (22, "fence.done", "vapp1", {"text": "external"}),
    )
    answer = ask_why(keep(tmp_path, lines), 50, "vapp1")
    assert (answer.count("fence drill"), "without an attempt" in answer) == (1, False)


def test_question_about_the_present_node_has_the_usual_answer(tmp_path):
    assert "Cause: vapp1 stopped answering" in ask_why(keep(tmp_path, list(night())), 40, "db", "vapp2")


@pytest.mark.parametrize(
    ("old", "new", "is_down"), [(WEB, COPY, True), (COPY, WEB, True), (WEB, "service:other", False)]
)
def test_conversion_is_an_interruption_but_a_deletion_is_not(tmp_path, old, new, is_down):
    lines = told(
        started(0, old, "vapp1"),
        *CHANGE,
        (10, "service.stopped", new, {}),
        (10, "service.stopping", old, {"node": "vapp1", "cause": Cause(CauseKind.CONFIG, "35")}),
        (11, "service.stopped", old, {}),
        (11, "service.forgotten", old, {}),
        started(13, new, "vapp1"),
    )
    assert ("web: interrupted once, 3.0 s (planned)" in ask_report(keep(tmp_path, lines))) == is_down


@pytest.mark.parametrize(("failed_s", "is_partly_planned"), [(11, False), (30, True)])
def test_move_that_fails_at_once_is_not_planned_downtime(tmp_path, failed_s, is_partly_planned):
    request = {"request": "r", "operator": "anna", "text": f"relocate {WEB}", "previous": "started on vapp1"}
    lines = told(
        started(0, WEB, "vapp1"),
        (10, "operator.asked", WEB, request),
        (10, "service.stopping", WEB, {"node": "vapp1", "cause": Cause(CauseKind.REQUEST, "r")}),
        (failed_s, "service.recoverable", WEB, FAILURE),
        started(40, WEB, "vapp2"),
    )
    text = ask_report(keep(tmp_path, lines))
    assert ("planned)" in text, "was started" in text) == (is_partly_planned, False)


@pytest.mark.parametrize(("earlier_s", "is_listed"), [(1, False), (6, True)])
def test_change_that_its_command_planned_again_has_not_failed(tmp_path, earlier_s, is_listed):
    at_s, event, subject, fields = CHANGE[0]
    first = (at_s - earlier_s, event, subject, {**fields, "request": "q"})
    refusal = (at_s - earlier_s, "operator.refused", subject, {"request": "q", "text": "make a new plan"})
    assert ("failed" in ask_report(keep(tmp_path, told(first, refusal, *CHANGE)))) == is_listed


def test_step_of_a_command_is_shown_as_its_request(tmp_path):
    request = {"request": "r", "operator": "lena: standfast node step", "text": "stop the cluster"}
    text = ask_report(keep(tmp_path, told((10, "operator.asked", "shop", request))))
    assert ("lena asked to stop the cluster" in text, "node step" in text) == (True, False)


@pytest.mark.parametrize("has_failed", [False, True])
@pytest.mark.parametrize(
    "refusal",
    [{"text": f"{WEB} is being started or stopped here"}, {"text": "busy", "outcome": "daemon-at-work"}],
)
def test_restart_that_waits_for_a_service_is_one_request(tmp_path, has_failed, refusal):
    request = {"operator": "lena: standfast node restart-daemon", "text": "restart the daemon of vapp1"}
    events = [
        (at_s, event, "vapp1", {**fields, "request": f"r{at_s}"})
        for at_s in (10, 11, 30)
        for event, fields in (("operator.asked", request), ("operator.refused", refusal))
    ]
    text = ask_report(keep(tmp_path, told(*(events if has_failed else events[:-1]))))
    assert (text.count("restart-daemon"), "failed" in text) == (1, has_failed)
