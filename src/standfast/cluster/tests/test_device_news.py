"""What the nodes' history says of fence devices that would fail."""

from msgspec.structs import replace

from standfast.cluster.explanation.state_change_text import list_log_events_since
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.fencing.device_checks import CheckReport
from standfast.ids import NodeId
from standfast.wire.control.fencing import FencePath, Proof

DEAD = FencePath(
    victim=NodeId(3), method="power", device="pdu", agent="fence_apc", proof=Proof.FAILED, text="no answer"
)


def test_failing_device_is_reported_at_the_first_failure_and_after_the_last() -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "begin"):
        story.narrator(command)
    daemon = story.world.machines[NodeId(1)].daemon
    assert daemon is not None
    session = daemon.session
    told: list[tuple[str, str]] = []
    for finders in ((1,), (1, 2), (2,), ()):
        state = session.state
        assert state is not None
        reports = tuple(
            CheckReport(by=NodeId(n), round=0, version=1, at_s=0, paths=(DEAD,) if n in finders else ())
            for n in (1, 2)
        )
        session = replace(session, state=replace(state, fence=replace(state.fence, reports=reports)))
        told.extend((change.event, change.text) for change in list_log_events_since(state, session))
    assert told == [
        (
            "fence.would-fail",
            'fence device "pdu" failed its check on node1 (no answer); fencing node3 may fail',
        ),
        ("fence.ready", "all fence devices are responding again"),
    ]
