import pytest
from msgspec.structs import replace

from standfast.devtools.simulation.chronicle import (
    ActualState,
    DaemonDown,
    DaemonUp,
    MachineResumed,
    MachineSuspended,
    PowerOff,
    ServiceActionBegan,
    ServiceActionEnded,
    ServiceReconfigBegan,
    ServiceStateChanged,
    Step,
)
from standfast.devtools.simulation.rules.outage_reporting import check_outages_reported
from standfast.devtools.simulation.rules.verdict import RuleOutcome
from standfast.ids import NodeId, ServiceName
from standfast.wire.ledger import DAEMON_STARTED, WOKE, LedgerLine

A = NodeId(1)
S = ServiceName("service:s")
WHOLE = (DaemonUp(1000, A), ServiceStateChanged(2000, A, S, ActualState.WHOLE))
RUNS = LedgerLine(id="1.1.5.0", at_ms=2010, event="service.started", subject=S, node="node1")
END_MS = 60_000


def line(at_ms: int, event: str, **fields: int) -> LedgerLine:
    return LedgerLine(id=f"1.1.{at_ms}.0", at_ms=at_ms, event=event, subject=S, node="node1", **fields)


def judged(steps: tuple[Step, ...], *lines: LedgerLine) -> RuleOutcome:
    return check_outages_reported((*WHOLE, *steps), (RUNS, *lines), END_MS).judgement


BACK = ServiceStateChanged(14_000, A, S, ActualState.WHOLE)
RESTART = (
    ServiceActionBegan(10_000, A, S, start=False),
    BACK,
    ServiceActionEnded(14_000, A, S, start=True, ok=True),
)


def test_reported_interruption_is_accepted() -> None:
    told = line(10_010, "service.stopping"), line(14_010, "service.started")
    assert judged(RESTART, *told) is RuleOutcome.HELD


def test_interruption_that_is_not_told_is_found() -> None:
    assert judged(RESTART) is RuleOutcome.BROKEN


def test_interruption_that_is_reported_as_too_short_is_found_unless_that_is_stated_as_unsure() -> None:
    back = line(14_010, "service.started")
    assert judged(RESTART, line(12_000, "service.stopping"), back) is RuleOutcome.BROKEN
    assert judged(RESTART, line(12_000, "service.stopping", unsure_ms=2000), back) is RuleOutcome.HELD


def test_interruption_that_was_none_is_found() -> None:
    told = line(10_010, "service.stopping"), line(14_010, "service.started")
    assert judged((), *told) is RuleOutcome.BROKEN


@pytest.mark.parametrize("event", ["service.frozen", "service.forgotten"])
def test_service_after_which_nobody_has_to_look_is_not_missed(event: str) -> None:
    assert (
        judged((ServiceStateChanged(20_000, A, S, ActualState.DEAD),), line(19_000, event))
        is RuleOutcome.HELD
    )


def test_parts_that_are_replaced_while_the_rest_runs_are_no_interruption() -> None:
    steps = (ServiceReconfigBegan(10_000, A, S), ServiceStateChanged(10_000, A, S, ActualState.PART), BACK)
    assert judged(steps) is RuleOutcome.HELD


def test_standstill_has_to_be_told_or_that_nobody_watched_the_service_then() -> None:
    woke = LedgerLine(id="life.1", at_ms=14_000, event=WOKE, subject="node1", silent_ms=4000, told_by="node1")
    assert judged((MachineSuspended(10_000, A), MachineResumed(14_000, A))) is RuleOutcome.BROKEN
    assert judged((MachineSuspended(10_000, A), MachineResumed(14_000, A)), woke) is RuleOutcome.HELD
    unseen = DaemonDown(9000, A), MachineSuspended(10_000, A), MachineResumed(14_000, A)
    away = replace(woke, id="life.2", event=DAEMON_STARTED, at_ms=15_000, silent_ms=0, took_ms=6000)
    assert judged(unseen) is RuleOutcome.BROKEN
    assert judged(unseen, away, replace(away, id="1.1.9.0", event="member.online")) is RuleOutcome.HELD


def test_death_of_a_machine_has_to_be_told() -> None:
    assert judged((MachineSuspended(9000, A), PowerOff(10_000, A))) is RuleOutcome.BROKEN
