"""Planned work raises no false alarm, not even between two log entries."""

from standfast.devtools.simulation.faults.fault import ReplaceNode
from standfast.devtools.simulation.run import run_scenario
from standfast.devtools.simulation.scenario import Scenario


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
