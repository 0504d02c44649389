"""Planned work neither raises a false alarm nor clears a true one."""

import pytest
from msgspec.structs import replace

from standfast.devtools.simulation.chronicle import ProblemsShown
from standfast.devtools.simulation.faults.fault import Ask, KillAllDaemons, ReplaceNode, ServiceDies
from standfast.devtools.simulation.run import ScenarioFamily, draw_family_scenario, run_scenario, run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.wire.health import ProblemKind, Severity
from standfast.wire.operations import Operation


def test_copy_of_a_removed_node_is_not_reported_as_down():
    removal = ReplaceNode(1, by_restore=False)
    scenario = Scenario(
        seed=900517,
        nodes=4,
        services=3,
        structural=True,
        policy=900517,
        operations=(removal,),
        faults_end_ms=10_000,
    )

    assert run_scenario(scenario).violations == ()


@pytest.mark.parametrize(
    "event", [KillAllDaemons((50, 50, 50)), Ask(1, Operation.FREEZE, 1, None)], ids=["restart", "freeze"]
)
def test_service_that_a_failure_has_disabled_stays_an_outage(event):
    schedule = (Scheduled(20_000, ServiceDies(1)), Scheduled(30_000, event), Scheduled(35_000, event))
    scenario = draw_family_scenario(1, ScenarioFamily.STRUCTURE)  # s1 has recovery="disable"
    world = World(replace(scenario, schedule=schedule, faults_end_ms=40_000))

    assert run_world(world).violations == ()

    last = next(step for step in reversed(world.chronicle) if isinstance(step, ProblemsShown))
    assert last.at_ms > 35_000
    assert [one.severity for one in last.problems if one.kind == ProblemKind.SERVICE_DISABLED] == [
        Severity.DOWN
    ]
