"""One thing after the other goes wrong in a simulated cluster: each interruption is dated to a fraction of a second."""

import pytest

from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.rules.outage_reporting import (
    OutageSpan,
    RunningCriterion,
    find_actual_outages,
)
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.ids import NodeId
from standfast.ledger.causes import trace_causes
from standfast.ledger.interruptions import find_interruptions
from standfast.ledger.service_state import Interruption
from standfast.wire.operations import Operation

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
WEEK = (
    faults.ServiceDies(0),
    faults.Crash(ONE, 15_000),
    faults.Crash(TWO, 15_000),
    faults.Crash(THREE, 15_000),
    faults.Ask(ONE, Operation.RESTART, 0, None),
    faults.KillDaemon(ONE, 500),
    faults.KillDaemon(TWO, 500),
    faults.KillDaemon(THREE, 500),
    faults.Cut((ONE,), 15_000),
    faults.Cut((TWO,), 15_000),
    faults.Cut((THREE,), 15_000),
    faults.Freeze(ONE, 900),
    faults.Freeze(TWO, 900),
    faults.Freeze(THREE, 900),
    faults.LeaveOrderly(ONE, 10_000),
    faults.LeaveOrderly(TWO, 10_000),
    faults.PowerCut((20_000, 20_000, 20_000)),
)
APART_MS = 50_000
SLACK_MS = 250  # until it stands in the ledger


def week(seed: int) -> Scenario:
    schedule = tuple(Scheduled(30_000 + APART_MS * n, fault) for n, fault in enumerate(WEEK))
    return Scenario(
        seed=seed, nodes=3, services=2, schedule=schedule, faults_end_ms=schedule[-1].at_ms + APART_MS
    )


def is_told(real: OutageSpan, told: Interruption) -> bool:
    """Whether the ledger says the same of an interruption, within what it states as unsure."""
    earliest_ms = told.from_ms - told.unsure_ms - SLACK_MS
    is_same_end = told.until_ms is not None and abs(told.until_ms - real.until_ms) <= SLACK_MS
    return is_same_end and earliest_ms <= real.from_ms <= told.from_ms + SLACK_MS


@pytest.mark.parametrize("seed", range(1, 7))
def test_week_is_reported_accurately(seed: int) -> None:
    world = World(week(seed))
    world.ledgers.is_kept = True
    assert run_world(world).violations == ()
    lines = world.ledgers.merged_log()
    told = find_interruptions(lines)
    real = [
        (service, span)
        for service, spans in find_actual_outages(
            world.chronicle, world.time.now_ms, RunningCriterion.TRUTH
        ).items()
        for span in spans
    ]
    assert len(real) > 5
    missing = [one for one in real if not any(t.service == one[0] and is_told(one[1], t) for t in told)]
    invented = [t for t in told if not any(t.service == name and is_told(span, t) for name, span in real)]
    assert missing == []
    assert invented == []
    causes = {trace_causes(one.first, lines)[0].event for one in told}
    assert {"operator.asked", "member.lost"} <= causes
    assert causes.isdisjoint({"service.starting", "service.stopped"})
