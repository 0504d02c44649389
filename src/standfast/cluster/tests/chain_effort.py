"""What it costs one node until a chain of services runs, each of which waits for the one before."""

from tests.support.call_counts import calls_in

from standfast.cluster import participant as core
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.services.state.record import ServiceState


def calls_of_chain(length: int) -> int:
    """Return how many functions its daemon's core calls for so many services."""
    story = ClusterStory()
    chain = ["service s000", *(f"service s{n:03} depend=s{n - 1:03}" for n in range(1, length))]
    for command in ("nodes 1", *chain, "begin"):
        story.narrator(command)
    (life,) = story.world.machines[NodeId(1)].logs()

    def live() -> None:
        node = core.create(life.me, life.config, life.document)
        for took in life.took:
            node, _ = core.step(node, took.event, took.local_ms, took.wall_s)
            core.next_wake_ms(node, took.local_ms)
        assert node.session.state is not None
        assert {record.state for record in node.session.state.services} == {ServiceState.STARTED}

    return calls_in(live)
