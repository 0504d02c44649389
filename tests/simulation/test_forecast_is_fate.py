"""What a forecast says of a node's death is what a simulated cluster then does, one death after the other."""

from functools import partial
from random import Random

import pytest
from msgspec.structs import replace
from tests.simulation.random_files import pair_of
from tests.simulation.test_plan_is_deed import advance
from tests.support.tiers import mark_long_after

from standfast.cluster.forecast.failure_forecast import forecast_node_failure
from standfast.cluster.replication.replica import has_epoch_begun
from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster
from standfast.devtools.simulation.config.configs import build_initial_config
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import ServiceState

RUNS = 15  # for each test, so that several processes share the work
TESTS = 5
BOOT_MS = 200_000  # so long that nobody who was fenced comes back meanwhile
REST_MS = 45_000  # virtual time in which a cluster comes to rest after a death

Places = dict[ServiceName, str | None]


def known(world: World) -> tuple[ClusterState, bool]:
    """What the lowest node that is left knows, and whether it is quorate."""
    nodes = [m.daemon.participant for m in world.machines.values() if m.powered and m.daemon is not None]
    session = nodes[0].session
    assert session.state is not None
    return session.state, has_epoch_begun(session) and session.quorate is True


def places(state: ClusterState) -> Places:
    """Where each service runs."""
    return {
        r.name: None if r.owner is None or r.state is not ServiceState.STARTED else state.name_of(r.owner)
        for r in state.services
    }


def foretold(state: ClusterState, lost: NodeId) -> Places:
    """Where each service is to run after a node's death."""
    (failure,) = forecast_node_failure(state, lost, missed_ms=0).failures
    return places(state) | {fate.service: fate.target for fate in failure.fates}


def scenario_and_file(seed: int) -> tuple[Scenario, Cluster]:
    """A cluster whose services depend on each other and exclude each other, or have domains of all kinds."""
    rng = Random(seed)
    nodes = rng.randint(2, 5)
    scenario = Scenario(
        seed=seed,
        nodes=nodes,
        services=rng.randint(1, 6),
        two_node=nodes == 2,
        post_fail_delay_s=rng.choice((0, 2)),
    )
    return scenario, build_initial_config(scenario, 1) if rng.random() < 0.5 else pair_of(rng, scenario)[0]


def differences(seed: int) -> list[str]:
    """Let nodes die until no quorum is left, and say where that went otherwise than it was foretold."""
    scenario, cluster = scenario_and_file(seed)
    with World(scenario) as world:
        return lose_nodes(world, cluster)


def lose_nodes(world: World, cluster: Cluster) -> list[str]:
    scenario, seed = world.scenario, world.scenario.seed
    rng, found = Random(seed), []
    for machine in world.machines.values():
        machine.disk = cluster
        world.time.call_at(0, partial(world.power_on, machine))
    advance(world, 2 * REST_MS)
    world.scenario = replace(scenario, boot_ms=(BOOT_MS, BOOT_MS))
    state, quorate = known(world)
    while quorate and len(state.members) > 1:
        lost = rng.choice([m.nodeid for m in state.members])
        told = foretold(state, lost)
        world.power_off(world.machines[lost])
        advance(world, REST_MS)
        before = state
        state, quorate = known(world)
        came = places(state) if quorate else dict.fromkeys(places(before))
        if came != told:
            found.append(f"seed {seed}, node {lost} dies: {told} was foretold, and {came} came")
            break
    return found


@pytest.mark.parametrize("first", mark_long_after(1, range(0, RUNS * TESTS, RUNS)))
def test_forecast_matches_the_outcome(first: int) -> None:
    assert [line for seed in range(first, first + RUNS) for line in differences(seed)] == []
