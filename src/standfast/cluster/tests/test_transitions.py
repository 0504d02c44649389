"""How long a service has been in its state: as this node has seen it, however long ago the last decision was."""

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.wire.control.protocol import ServiceStatus

WALL_S = 1_000_000  # the story's clocks begin then


def seen_by(story: ClusterStory, nodeid: int) -> ServiceStatus:
    daemon = story.world.machines[NodeId(nodeid)].daemon
    assert daemon is not None
    (service,) = build_cluster_status(daemon, WALL_S, addresses={}, clients=0).services or ()
    return service


def test_failure_after_a_quiet_time_is_as_old_as_it_is() -> None:
    story = ClusterStory()
    for line in ("nodes 1 2 3", "service web", "begin"):
        story.narrator(line)
    started = seen_by(story, 1)
    for line in ("agents by hand", "time 90000", "check web failed"):
        story.narrator(line)
    for nodeid in (1, 2, 3):
        failed = seen_by(story, nodeid)
        assert (started.state, failed.state) == ("started", "recoverable")
        assert 90 <= failed.transition_s - started.transition_s < 100
