"""At a cold start, the votes decide which of two clusters on one engine is refused."""

from standfast.devtools.simulation.chronicle import DaemonRejected
from standfast.devtools.simulation.faults.fault import WrongName
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.world import World


def list_refused_nodes(foreign_ms):
    """Nodes 2 and 3 wait for quorum. Node 1, with half of the votes, starts with another cluster's name for a moment."""
    world = World(
        Scenario(
            seed=1,
            nodes=3,
            votes=(2, 1, 1),
            late_starts_ms=(8000, 0, 0),
            delivery_ms=(60, 120),
            schedule=(Scheduled(8001, WrongName(nodeid=1, ms=foreign_ms, of_cluster=True)),),
            faults_end_ms=10_000,
        )
    )
    assert run_world(world).violations == ()
    return {step.nodeid for step in world.chronicle if isinstance(step, DaemonRejected)}


def test_foreign_daemon_counts_although_it_exits_before_the_view_opens():
    assert {2, 3} in [list_refused_nodes(ms) for ms in range(100, 400, 50)]
