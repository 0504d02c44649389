import pytest

from standfast.devtools.simulation.chronicle import (
    ActualState,
    ClaimedIdentity,
    ClockChanged,
    DaemonDown,
    DaemonUp,
    FenceBegan,
    InitialSetup,
    LinksChanged,
    OperatorRequestSent,
    ServiceActionBegan,
    ServiceActionEnded,
    ServiceStateChanged,
    Step,
)
from standfast.devtools.simulation.rules.daemon_restarts import check_restart_is_harmless
from standfast.devtools.simulation.rules.verdict import RuleOutcome
from standfast.ids import NodeId, ServiceName

A, B = NodeId(1), NodeId(2)
S = ServiceName("service:s")
CALM = (
    InitialSetup(0, two_node=False, disks=((A, 1), (B, 1))),
    DaemonUp(1_000, A),
    DaemonUp(1_000, B),
    ServiceStateChanged(2_000, A, S, ActualState.WHOLE),
)
DOWN, UP = DaemonDown(50_000, A), DaemonUp(52_000, A)
FENCED = FenceBegan(53_000, B, A)
STOPPED = ServiceActionBegan(53_000, A, S, start=False)


def judged(*steps: Step) -> RuleOutcome:
    return check_restart_is_harmless((*CALM, *steps)).judgement


def test_restart_without_effect_is_accepted() -> None:
    assert judged(DOWN, UP) is RuleOutcome.HELD


def test_fencing_of_a_node_whose_daemon_is_back_is_wrong() -> None:
    assert judged(DOWN, UP, FENCED) is RuleOutcome.BROKEN


def test_fencing_of_a_node_whose_daemon_was_away_for_a_moment_only_is_wrong() -> None:
    assert judged(DOWN, FenceBegan(51_000, B, A)) is RuleOutcome.BROKEN


def test_fencing_of_a_node_whose_daemon_stays_away_is_right() -> None:
    assert judged(DOWN, FenceBegan(70_000, B, A)) is RuleOutcome.HELD


def test_stop_of_what_ran_whole_is_wrong() -> None:
    assert judged(DOWN, UP, STOPPED) is RuleOutcome.BROKEN


def test_stop_of_what_did_not_run_whole_is_right() -> None:
    assert judged(ServiceStateChanged(20_000, A, S, ActualState.PART), DOWN, UP, STOPPED) is RuleOutcome.HELD


def test_stop_long_after_is_right() -> None:
    assert judged(DOWN, UP, ServiceActionBegan(90_000, A, S, start=False)) is RuleOutcome.HELD


@pytest.mark.parametrize(
    "step",
    [
        LinksChanged(40_000),
        ClockChanged(40_000, B),
        DaemonDown(40_000, B),
        OperatorRequestSent(40_000, B, "r1", "stop", S),
        DaemonUp(40_000, B, ClaimedIdentity.NOT_LISTED),
    ],
    ids=lambda step: type(step).__name__,
)
def test_rule_ignores_a_run_with_another_fault(step: Step) -> None:
    assert judged(step, DOWN, UP, FENCED) is RuleOutcome.HELD


def test_fault_after_the_restart_ends_the_quiet_period() -> None:
    assert judged(DOWN, UP, LinksChanged(52_500), FENCED) is RuleOutcome.HELD


def test_rule_ignores_a_run_with_a_failed_stop() -> None:
    assert (
        judged(ServiceActionEnded(9_000, A, S, start=False, ok=False), DOWN, UP, FENCED) is RuleOutcome.HELD
    )
