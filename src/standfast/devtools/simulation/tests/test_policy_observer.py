"""The final check of a cluster with clones."""

from standfast.devtools.simulation.policy_observer import STABLE_MS
from standfast.devtools.simulation.run import STEPS_MAX, collect_final_states
from standfast.devtools.simulation.scenario import SETTLED_MS, Scenario
from standfast.devtools.simulation.world import World


def test_placement_is_accepted_only_after_starts_have_ceased():
    scenario = Scenario(
        seed=1, nodes=3, services=2, structural=True, policy=800, schedule=(), faults_end_ms=0
    )
    world, found = World(scenario), []
    with world:
        for machine in world.machines.values():
            world.power_on(machine)
        for until_ms in (STABLE_MS, STABLE_MS + SETTLED_MS):
            assert world.time.advance(until_ms, STEPS_MAX)
            state = collect_final_states(world)[0].state
            violations = world.policy.list_convergence_violations(state, world.machines.values())
            found.append([line.split()[0] for line in violations])

    assert found == [["L6"], []]
