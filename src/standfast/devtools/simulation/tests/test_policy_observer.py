"""The final check of a cluster with clones."""

from standfast.devtools.simulation.faults.fault import Edit, EditService
from standfast.devtools.simulation.faults.fault_effects import inject_fault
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


def test_no_primary_is_expected_while_a_paused_change_keeps_standalone_copies():
    scenario = Scenario(
        seed=1, nodes=3, services=3, structural=True, policy=5138, schedule=(), faults_end_ms=0
    )
    world = World(scenario)
    with world:
        for machine in world.machines.values():
            world.power_on(machine)
        for edit, seed in ((Edit.PRIMARIES, 1), (Edit.BAD_CHANGE, 1), (Edit.PRIMARIES, 1)):
            assert world.time.advance(world.time.now_ms + 10_000, STEPS_MAX)
            inject_fault(world, EditService(1, 0, edit, seed))
        assert world.time.advance(world.time.now_ms + 10_000, STEPS_MAX)
        state = collect_final_states(world)[0].state
        placement = world.policy.read_placement(state, world.machines.values())
        violations = list(placement.iter_violations(lambda name, _: name.startswith("copy:")))

    assert state.service("primary:s1").last_owner is None
    assert violations == []
