"""The torture test's rules for clones and constraints, on written journals."""

import pytest
from tests.torture.clones.judge import CloneJudge, list_differences
from tests.torture.clones.policy import PRIMARY, UPLINK, Policy, Rules
from tests.torture.judge import Event, Violation

POLICY = Policy(
    1,
    {
        "db": Rules(2),
        PRIMARY: Rules(after="db", local=True),
        "web": Rules(demand=1, attribute=UPLINK),
        "app": Rules(after="web", demand=1),
        "sidecar": Rules(colocate="web"),
        "report": Rules(separate="web"),
    },
)


def judge_calls(calls: str, *, is_calm: bool = False, other: Policy = POLICY) -> CloneJudge:
    """Judge calls of the form "ACTION SERVICE NODE". A ' after the node stands for its next boot."""
    judge = CloneJudge(POLICY)
    judge.policies.append(other)
    judge.is_calm, judge.lacking = is_calm, {(UPLINK, "c")}
    for action, service, boot in map(str.split, calls.split(",")):
        is_change = action in ("start", "stop", "promote", "demote")
        for kind in (f"begin-{action}", f"end-{action}") if is_change else (action,):
            judge.check_event(Event("0", kind, boot[0], service, f"{boot}/0"))
    return judge


@pytest.mark.parametrize(
    ("calls", "violation"),
    [
        ("start db a, start db b, start db c, monitor db a, stop db b", "too many copies"),
        ("start db a, start db b, promote db a, promote db b, monitor db a", "too many primaries"),
        ("start db a, promote db a, stop db a", "wrong order"),
        ("start sidecar a, start web b, stop sidecar a", "not colocated"),
        ("start report a, start web a", "not separate"),
        ("start web a, start app a", "over capacity"),
        ("start web a, start web c", "attribute ignored"),
    ],
)
def test_last_call_proves_a_violation(calls: str, violation: str) -> None:
    judge_calls(calls.rpartition(",")[0])
    with pytest.raises(Violation, match=violation):
        judge_calls(calls)


@pytest.mark.parametrize(
    ("calls", "violation"),
    [
        ("begin-start web a, start app b", "wrong order"),
        ("start web a, start app b, stop web a, stop app b", "wrong order"),
        ("start db a, start db b, pre-promote db a, promote db a", "not notified"),
    ],
)
def test_some_rules_apply_only_without_node_faults(calls: str, violation: str) -> None:
    judge_calls(calls)
    with pytest.raises(Violation, match=violation):
        judge_calls(calls, is_calm=True)


def test_instances_end_with_the_boot_of_their_node() -> None:
    assert judge_calls("start web a, start web b, start db a'").up == {("web", "b"), ("db", "a")}


def test_either_configuration_may_apply_during_a_change() -> None:
    assert len(judge_calls("start web a, start app a", other=POLICY._replace(capacity=2)).up) == 2


def test_settled_cluster_runs_all_that_it_can_and_nothing_else() -> None:
    judge = judge_calls("start db a, start web a, start sidecar a")
    assert list_differences(judge, POLICY, ["a"], {("sidecar", "a")}) == [
        "sidecar runs on a although it is not allowed there",
        "primary could run on a",
    ]
