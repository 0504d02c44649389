"""Machines without a disk that boot slowly, and far apart: the cluster comes back by itself, and does not hinder them."""

from collections import Counter
from random import Random

import pytest

from standfast.devtools.simulation.chronicle import FenceEnded
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.ids import NodeId

CUT_MS = 200_000  # all are there by then


def cold_start(seed: int) -> Scenario:
    """All machines lose their power, and are switched on again up to two minutes apart."""
    rng = Random(seed)
    nodes = rng.choice((2, 3, 4))
    off_ms = tuple(rng.choice((50, 5_000, 20_000, 60_000, 120_000)) for _ in range(nodes))
    return Scenario(
        seed=seed,
        nodes=nodes,
        services=2,
        two_node=nodes == 2,
        post_join_delay_s=rng.choice((3, 6, 20)),
        diskless=tuple(NodeId(n) for n in range(1, nodes + 1)),
        boot_ms=rng.choice(((20_000, 30_000), (10_000, 60_000), (40_000, 90_000))),
        schedule=(Scheduled(CUT_MS, faults.PowerCut(off_ms)),),
        faults_end_ms=3 * CUT_MS,
    )


@pytest.mark.parametrize("seed", range(10))
def test_machine_that_is_merely_booting_is_fenced_once_at_most(seed: int) -> None:
    world = World(cold_start(seed))
    assert run_world(world).violations == ()
    fenced = Counter(s.victim for s in world.chronicle if isinstance(s, FenceEnded) and s.at_ms > CUT_MS)
    assert max(fenced.values(), default=0) <= 1
