"""Short schedules in which `on_fail="block"` leaves a failed service in place."""

from standfast.devtools.simulation.faults.fault import Edit, EditService, InstanceDies, RestartDaemons
from standfast.devtools.simulation.run import run_scenario
from standfast.devtools.simulation.scenario import Scenario
from standfast.ids import NodeId


def test_blocked_service_is_not_monitored() -> None:
    scenario = Scenario(
        seed=5040,
        nodes=4,
        services=7,
        structural=True,
        policy=5040,
        faults_end_ms=8000,
        operations=(
            EditService(nodeid=NodeId(1), service=6, edit=Edit.BAD_CHANGE, seed=856),
            RestartDaemons(
                nodeids=tuple(map(NodeId, (1, 2, 3, 4))), away_ms=(300,) * 4, is_skipped=False, variant=0
            ),
        ),
    )
    assert run_scenario(scenario).violations == ()


def test_blocked_copy_is_notified_after_a_restart_of_all_daemons() -> None:
    scenario = Scenario(
        seed=5012,
        nodes=2,
        services=2,
        two_node=True,
        structural=True,
        policy=5012,
        faults_end_ms=8000,
        operations=(
            EditService(nodeid=NodeId(2), service=1, edit=Edit.ON_FAIL, seed=628),
            InstanceDies(nodeid=NodeId(1), number=59),
            RestartDaemons(nodeids=(NodeId(1), NodeId(2)), away_ms=(300, 800), is_skipped=False, variant=0),
        ),
    )
    assert run_scenario(scenario).violations == ()
