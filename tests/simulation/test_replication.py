"""The cluster promotes a replica without waiting whenever that is safe. Rule S6 checks only the converse."""

import pytest

from standfast.conf.policy_model import Replication, ReplicationPolicy
from standfast.simulation.chronicle import DaemonUp, ReplicaPromoted
from standfast.simulation.fault import Crash, EraseDisk, KillAllDaemons, PowerCut
from standfast.simulation.run import run_world
from standfast.simulation.scenario import Scenario, Scheduled
from standfast.simulation.world import World

FAULT_MS = 40_000
LATE = 60_000


def list_steps_after_faults(nodes, *schedule):
    """Inject faults at times relative to FAULT_MS. With this seed, node 1 has the initial data."""
    scenario = Scenario(
        seed=1,
        nodes=nodes,
        two_node=nodes == 2,
        post_join_delay_s=1,
        boot_ms=(10_000, 10_000),
        replication=Replication(policy=ReplicationPolicy.DEGRADE),
        schedule=tuple(Scheduled(FAULT_MS + ms, fault) for ms, fault in schedule),
    )
    world = World(scenario)
    assert run_world(world).violations == ()
    assert next(s for s in world.chronicle if isinstance(s, ReplicaPromoted)).nodeid == 1
    assert not world.counts["replicas: force requested"]
    return [s for s in world.chronicle if isinstance(s, DaemonUp | ReplicaPromoted) and s.at_ms > FAULT_MS]


CASES = {
    "the primary of two is lost": (2, [(0, Crash(1, LATE))], 1, False),
    "the primary of three is lost": (3, [(0, Crash(1, LATE))], 1, False),
    "a majority boots without the primary": (3, [(0, PowerCut((LATE, 50, 50)))], 1, False),
    "a majority boots with the primary": (3, [(0, PowerCut((50, 50, LATE)))], 3, False),
    "a degraded primary boots alone": (2, [(-5_000, Crash(2, LATE)), (0, PowerCut((50, LATE)))], 2, False),
    "a synchronous primary boots alone": (2, [(0, PowerCut((50, LATE)))], 2, True),
    "a standby boots alone": (2, [(0, PowerCut((LATE, 50)))], 1, True),
    "the majority has lost a record": (
        3,
        [(0, PowerCut((50, 50, LATE))), (1, EraseDisk(2, 50, data=False, records=True))],
        3,
        True,
    ),
}


@pytest.mark.parametrize(("nodes", "schedule", "absent", "waits"), CASES.values(), ids=CASES)
def test_promotion_waits_only_if_the_absent_node_may_be_ahead(nodes, schedule, absent, waits):
    steps = list_steps_after_faults(nodes, *schedule)
    first = next(step for step in steps if isinstance(step, ReplicaPromoted) or step.nodeid == absent)
    assert isinstance(first, DaemonUp) == waits


@pytest.mark.parametrize("nodes", [2, 3])
def test_restarted_daemons_adopt_the_primary(nodes):
    steps = list_steps_after_faults(nodes, (0, KillAllDaemons(nodes * (100,))))
    assert not any(isinstance(step, ReplicaPromoted) for step in steps)
