"""Short fault schedules for rare situations in clusters with clones."""

import pytest

from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.run import run_scenario
from standfast.devtools.simulation.scenario import Scenario, Scheduled


@pytest.mark.parametrize(
    ("seed", "nodes", "at_ms", "fault"),
    [
        pytest.param(547, 3, 14_392, faults.Crash(1, 3000), id="an evicted node stops without notifications"),
        pytest.param(
            623,
            2,
            20_000,
            faults.WrongName(2, ms=2000, of_cluster=True),
            id="a refused daemon demotes in order",
        ),
    ],
)
def test_schedule_violates_no_rule(seed, nodes, at_ms, fault):
    scenario = Scenario(
        seed=seed,
        nodes=nodes,
        services=5,
        two_node=nodes == 2,
        structural=True,
        policy=seed,
        schedule=(Scheduled(at_ms, fault),),
        faults_end_ms=at_ms + 4000,
    )
    assert run_scenario(scenario).violations == ()


def test_removed_clone_that_cannot_be_stopped_keeps_its_capacity():
    scenario = Scenario(
        seed=5138,
        nodes=3,
        services=3,
        structural=True,
        policy=5138,
        schedule=(Scheduled(5819, faults.Defect(service=2, nodeids=(1, 2, 3), action="stop")),),
        faults_end_ms=8000,
        operations=(faults.Restructure(nodeid=3, seed=690),),
    )
    assert run_scenario(scenario).violations == ()
