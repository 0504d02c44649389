"""A resource that survives a daemon's initial stop is not forgotten."""

from standfast.devtools.simulation.faults.fault import (
    BanService,
    Defect,
    Edit,
    EditService,
    KillDaemon,
    NotesLost,
)
from standfast.devtools.simulation.run import run_scenario
from standfast.devtools.simulation.scenario import Scenario, Scheduled


def test_stop_of_a_changed_definition_does_not_count_for_the_old_resource():
    scenario = Scenario(
        seed=79003013,
        nodes=2,
        two_node=True,
        post_join_delay_s=0,
        late_starts_ms=(0, 0),
        first_versions=(1, 2),
        schedule=(
            Scheduled(at_ms=16391, fault=Defect(service=0, nodeids=(1,), action="stop")),
            Scheduled(at_ms=141455, fault=KillDaemon(nodeid=1, away_ms=50)),
            Scheduled(at_ms=141455, fault=NotesLost(nodeid=1)),
        ),
        faults_end_ms=160000,
        operations=(
            BanService(nodeid=1, service=0, target=1, is_for_primary=False),
            EditService(nodeid=1, service=0, edit=Edit.BAD_CHANGE, seed=135),
        ),
    )
    assert run_scenario(scenario).violations == ()
