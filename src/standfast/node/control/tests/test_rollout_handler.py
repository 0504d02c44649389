"""Nothing about a rollout goes into the log while a node in the view may be of the first release."""

from msgspec.structs import replace

from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId
from standfast.node.control.rollout_handler import RolloutHandler
from standfast.wire.control.protocol import Answer, Failure
from standfast.wire.control.rollout import (
    ChangeRollout,
    GetRollout,
    RolloutCall,
    RolloutChange,
    RolloutStatus,
    RolloutVerb,
)

CANCEL = ChangeRollout(RolloutChange(id="a", step=1, verb=RolloutVerb.CANCEL))


def one_of_two() -> Participant:
    story = ClusterStory()
    for command in ("nodes 1 2", "service web", "begin"):
        story.narrator(command)
    daemon = story.world.machines[NodeId(1)].daemon
    assert daemon is not None
    return daemon


def beside_a_silent_node() -> Participant:
    node = one_of_two()
    return replace(node, session=replace(node.session, hellos=node.session.hellos[:1]))


def answer_to(call: RolloutCall, node: Participant) -> Answer:
    sent: list[Entry] = []
    said: list[Answer] = []

    def hear(answer: Answer) -> None:
        said.append(answer)

    RolloutHandler(lambda: node, sent.append).handle_call(call, hear)
    assert sent == []
    (answer,) = said
    return answer


def test_nothing_is_in_the_way_when_all_have_greeted() -> None:
    assert RolloutHandler(one_of_two, lambda _: None).check_change_allowed() is None


def test_rollout_is_not_changed_beside_a_node_that_has_not_greeted() -> None:
    answer = answer_to(CANCEL, beside_a_silent_node())
    assert isinstance(answer, Failure)
    assert answer.code == "rollout-joining"


def test_rollout_is_still_shown_beside_a_node_that_has_not_greeted() -> None:
    assert isinstance(answer_to(GetRollout(), beside_a_silent_node()), RolloutStatus)
