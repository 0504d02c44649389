"""One of two nodes survives a split, whenever the link breaks and however far apart the machines boot."""

import pytest

from standfast.devtools.simulation.chronicle import FenceBegan
from standfast.devtools.simulation.client_network import NetworkTopology
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World
from standfast.ids import NodeId
from standfast.wire.operations import Operation

FIRST, SECOND = NodeId(1), NodeId(2)
SLOW_BMCS = NetworkTopology(
    router=FIRST, is_shared=False, in_band=False, cut_ms=(8_000, 8_000), bmc_dies=False, has_virtual_ips=True
)
BEGIN_MS = 100_000


def list_fencing_nodes(*schedule: Scheduled) -> list[NodeId]:
    """Run a pair through the faults, and return the node that began each fencing."""
    scenario = Scenario(
        seed=0,
        nodes=2,
        services=1,
        two_node=True,
        post_join_delay_s=45,
        wires=SLOW_BMCS,
        boot_ms=(45_000, 45_000),
        schedule=schedule,
        faults_end_ms=schedule[-1].at_ms + schedule[-1].fault.ms,
    )
    world = World(scenario)
    run_world(world)
    return [step.nodeid for step in world.chronicle if isinstance(step, FenceBegan)]


@pytest.mark.parametrize("late_s", [0, 40, 49, 55, 61, 70, 85])
def test_machines_that_boot_into_a_split_do_not_fence_each_other(late_s: int) -> None:
    fencing = list_fencing_nodes(
        Scheduled(BEGIN_MS, faults.PowerCut((5_000 + 1000 * late_s, 5_000))),
        Scheduled(BEGIN_MS + 1_000, faults.CutLink(FIRST, SECOND, 250_000)),
    )
    assert len(fencing) == 1


def test_nodes_that_lose_each_other_during_a_move_do_not_fence_each_other() -> None:
    move = Scheduled(BEGIN_MS, faults.Ask(FIRST, Operation.RELOCATE, 0, SECOND))
    cut = faults.CutLink(FIRST, SECOND, 60_000)
    fencings = {
        ms: len(list_fencing_nodes(move, Scheduled(BEGIN_MS + ms, cut))) for ms in range(104, 560, 24)
    }
    assert fencings == dict.fromkeys(fencings, 1)
