"""What operators ask about votes in a view without quorum: said twice, said late, and mixed with what is not about votes."""

import pytest
from msgspec.structs import replace

from standfast.cluster.entry import Decision, Entry, Request
from standfast.cluster.participant import Participant, compute_permission, step
from standfast.cluster.participant_events import EntryDelivered, QuorumReported, TimePassed, ViewChanged
from standfast.cluster.proposal import SetExpected, Tick
from standfast.cluster.state import GRACE_MS, ExpectedRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.services.state.proposal import Answer
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON

ONE = NodeId(1)


def waiting() -> tuple[Participant, Entry]:
    """A node without quorum that has read a request about votes, and that request."""
    story = ClusterStory()
    for command in ("nodes 1 2 3", "begin 1", "slowly", "expected 1 by=1", "reads 1 1"):
        story.narrator(command)
    node = story.world.machines[ONE].daemon
    assert node is not None
    assert node.session.view is not None
    plea = ExpectedRequest(id="r1", asked_by=ONE, votes=1)
    assert node.session.pending_votes == (plea,)
    return node, Request(view_id=node.session.view.view_id, request=plea)


def read(node: Participant, entry: Entry) -> Participant:
    return step(node, EntryDelivered(ONE, entry), 0, 0)[0]


def test_request_about_votes_that_is_read_twice_is_judged_once() -> None:
    node, request = waiting()
    assert read(node, request).session.pending_votes == node.session.pending_votes


def test_decision_about_something_else_or_another_request_changes_nothing_without_quorum() -> None:
    node, _ = waiting()
    assert node.session.view is not None
    other = SetExpected(request="r9", by=ONE, votes=1, members=(ONE,), because=NO_REASON)
    decision = Decision(
        view_id=node.session.view.view_id, now_ms=0, wall_s=0, proposals=(Tick(because=NO_REASON), other)
    )
    after = read(node, decision)
    assert after.session.pending_votes == node.session.pending_votes
    assert after.session.provisional is None
    assert after.session.verdicts == ()


def test_refusal_that_is_read_twice_is_answered_once() -> None:
    node, _ = waiting()
    assert node.session.view is not None
    refusal = Answer(request="r1", code=Code.INVALID, because=NO_REASON, text="no")
    decision = Decision(view_id=node.session.view.view_id, now_ms=0, wall_s=0, proposals=(refusal,))
    once = read(node, decision)
    assert [v.request for v in once.session.verdicts] == ["r1"]
    assert read(once, decision).session.verdicts == once.session.verdicts


@pytest.mark.parametrize("is_attainable", [True, False])
def test_node_with_lowered_votes_waits_for_the_daemon_of_a_returning_node(is_attainable: bool) -> None:
    story = ClusterStory()
    for command in ("nodes 1 2 3", "begin 1", "expected 1 by=1"):
        story.narrator(command)
    node = story.world.machines[ONE].daemon
    view = replace(node.session.view, view_id=node.session.view.view_id + 1, joined=(), hosts=(1, 2))
    for event in (ViewChanged(view), QuorumReported(view.view_id, quorate=False, attainable=is_attainable)):
        node = step(node, event, 0, 0)[0]
    assert compute_permission(node).must_stop == ("" if is_attainable else "no quorum")
    assert compute_permission(step(node, TimePassed(), GRACE_MS, 0)[0]).must_stop == "no quorum"
