"""The torture test's rules for plans and needless interruptions, on written journals."""

import json

import pytest
from tests.torture.clones.policy import PRIMARY, Policy, Rules
from tests.torture.commands.judge import PlanJudge, list_stranded_followers
from tests.torture.commands.plans import Planned, read_plan
from tests.torture.judge import Event, Violation

POLICY = Policy(
    2,
    {
        "db": Rules(2, clone=""),
        PRIMARY: Rules(after="db", local=True),
        "vip": Rules(colocate=PRIMARY),
        "app": Rules(demand=1),
        "batch": Rules(demand=2),
        "report": Rules(options='on_fail="fence"'),
    },
)
SETTLED = "start db a, start db b, promote db a, start vip a, start app a, start report b"


def run_step(judge: PlanJudge, calls: str, plan: str = "") -> PlanJudge:
    """Judge one step. Calls and planned actions have the form "ACTION SERVICE NODE"."""
    judge.begin_step("a command").planned |= parse_plan(plan)
    for action, service, node in map(str.split, filter(None, calls.split(","))):
        is_change = action in ("start", "stop", "promote", "demote")
        for kind in (f"begin-{action}", f"end-{action}") if is_change else (action,):
            judge.check_event(Event("0", kind, node, *(() if action == "fence" else (service, f"{node}/0"))))
    judge.end_step()
    return judge


def parse_plan(text: str) -> set[Planned]:
    return {Planned(*(word.strip("-") for word in one.split())) for one in filter(None, text.split(","))}


def create_judge(persistent: str = "", calls: str = SETTLED) -> PlanJudge:
    judge = run_step(PlanJudge(POLICY), calls, calls.replace("promote db", f"start {PRIMARY}"))
    judge.persistent = set(persistent.split())
    return judge


@pytest.mark.parametrize(
    ("calls", "plan", "violation"),
    [
        ("stop app a", "stop app a", "needless interruption: app"),
        ("demote db a", "stop primary a", "needless interruption: primary"),
        ("start batch b", "start batch b", "unplanned start: batch"),
        ("fence - b", "fence - b", "needless fencing: b"),
    ],
)
def test_action_needs_a_plan(calls: str, plan: str, violation: str) -> None:
    assert run_step(create_judge(), calls, plan).list_missing() == []
    with pytest.raises(Violation, match=violation):
        run_step(create_judge(), calls)


def test_planned_action_must_happen_unless_a_failure_overtakes_it() -> None:
    plan = "stop db b, start db b"
    assert run_step(create_judge(), "stop db b", plan).list_missing() == ["start db on b"]
    assert run_step(create_judge(), "stop db b, rejected-start db b", plan).list_missing() == []


def test_crash_explains_only_the_services_that_it_affects() -> None:
    recovery = "crash db a, stop vip a, demote db a, stop db a, start db a, promote db b, start vip b"
    run_step(create_judge(), recovery)
    for bystander in ("app a", "db b"):
        with pytest.raises(Violation, match=f"needless interruption: {bystander.split()[0]}"):
            run_step(create_judge(), f"crash db a, stop {bystander}")


def test_persistent_fault_interrupts_as_part_of_a_command_but_not_at_a_retry() -> None:
    attempt = "stop app a, rejected-start batch a, start app a"
    judge = run_step(create_judge("batch"), attempt, "start batch b")
    run_step(judge, "rejected-start batch b")
    with pytest.raises(Violation, match="interrupted again: app"):
        run_step(judge, attempt)


def test_service_that_failed_while_it_had_room_displaces_once_on_each_node() -> None:
    attempt = "stop app a, rejected-start batch a, start app a"
    judge = run_step(create_judge("batch"), "rejected-start batch b")
    run_step(judge, attempt)
    with pytest.raises(Violation, match="interrupted again: app"):
        run_step(judge, attempt)


def test_loop_of_interruptions_is_found_before_the_cluster_settles() -> None:
    attempt = "stop app a, rejected-start batch a, start app a,"
    run_step(create_judge("batch"), attempt * 3, "start batch a")
    with pytest.raises(Violation, match="interrupted again: app keeps stopping"):
        run_step(create_judge("batch"), attempt * 4, "start batch a")


def test_only_some_failures_call_for_fencing() -> None:
    run_step(create_judge(), "crash report b, fence - b")
    for calls in (
        "crash app a, fence - a",
        "crash report b, fence - a",
        "rejected-start report a, fence - a",
    ):
        with pytest.raises(Violation, match="needless fencing: a"):
            run_step(create_judge(), calls)


def test_persistent_fault_fences_once() -> None:
    judge = run_step(create_judge("db"), "rejected-stop db b, fence - b")
    with pytest.raises(Violation, match="fenced again: a"):
        run_step(judge, "rejected-stop db a, fence - a")


def test_actions_by_hand_need_no_plan_but_count_as_instances() -> None:
    judge = create_judge()
    judge.is_manual = True
    run_step(judge, "demote db a, promote db b")
    judge.is_manual = False
    with pytest.raises(Violation, match="too many primaries"):
        run_step(judge, "promote db a, monitor db b", "start primary a")


def test_leader_must_move_to_a_node_where_its_follower_works() -> None:
    judge = create_judge(calls="start db a, start db b, promote db a")
    assert list_stranded_followers(judge, POLICY, "ab", {("vip", "a")}) == ["vip and primary could run on b"]
    assert list_stranded_followers(judge, POLICY, "ab", {("vip", "a"), ("vip", "b")}) == []


@pytest.mark.parametrize(
    ("document", "plan"),
    [
        (
            {"moves": [{"service": "primary2:db", "source": "a", "target": "b", "keeps_running": False}]},
            "stop primary a, start primary b",
        ),
        ({"moves": [{"service": "service:app", "source": "a", "target": "a", "keeps_running": True}]}, ""),
        (
            {
                "plan": {
                    "services": [
                        {"service": "copy:web-renamed@a", "what": "stop", "before": "a", "after": ""}
                    ]
                }
            },
            "stop web a",
        ),
        ({"actions": ["start service:app on b", "fence a"]}, "start app b, fence - a"),
        (
            {
                "differences": [
                    {
                        "subject": "service:app",
                        "text": "may run on a and b although it is disabled; it will be stopped there",
                    }
                ]
            },
            "stop app a, stop app b",
        ),
        ({"changes": ["stop service:app on b", "stop a, b"]}, "stop app b"),
        ({"actions": ["change service:app on b: stop x:extra; start x:extra, x:app"]}, "start app b"),
        ({"actions": ["change service:app on b: stop x:app"]}, "stop app b"),
    ],
)
def test_plans_are_read_from_each_kind_of_output(document: object, plan: str) -> None:
    assert read_plan(f"progress\n{json.dumps(document)}\n") == parse_plan(plan)


def test_failed_follower_may_move_its_leader_unless_its_definition_is_bad() -> None:
    calls = "rejected-start vip a, stop vip a, demote db a"
    run_step(create_judge(), calls)
    judge = create_judge()
    judge.pinned = {PRIMARY}
    with pytest.raises(Violation, match="leader moved: primary"):
        run_step(judge, calls)
