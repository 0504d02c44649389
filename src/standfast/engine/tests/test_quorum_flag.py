"""The quorum flag that a daemon is told: at once when it is won or somebody went, after a second look when votes change."""

from standfast.engine.contract import Quorum
from standfast.engine.quorum_flag import DOUBT_S, QuorumFlag, RingVotes
from standfast.engine.votequorum_info import VoteCount
from standfast.ids import NodeId
from standfast.membership.view import View


def view(view_id: int) -> View:
    members = (NodeId(1), NodeId(2))
    return View(view_id=view_id, members=members, joined=(), left=(), hosts=members)


def counted(*, quorate: bool) -> RingVotes:
    count = VoteCount(
        quorate=quorate,
        quorum=2,
        total_votes=2,
        expected_votes=2,
        device_votes=0,
        device_votes_max=0,
        flags=0,
    )
    return RingVotes(ring=4, count=count, votes=((1, 1), (2, 1)))


WON, LOST = counted(quorate=True), counted(quorate=False)


def test_each_view_has_its_flag_and_it_is_reported_once() -> None:
    flag = QuorumFlag()
    assert flag.evaluate_change(view(1), WON, 0) == Quorum(1, quorate=True, attainable=True)
    assert flag.evaluate_change(view(1), WON, 0) is None
    assert flag.evaluate_change(view(2), WON, 0) == Quorum(2, quorate=True, attainable=True)


def test_quorum_that_is_lost_with_a_member_is_lost_at_once() -> None:
    flag = QuorumFlag()
    flag.evaluate_change(view(1), WON, 0)
    assert flag.evaluate_change(view(2), LOST, 0) == Quorum(2, quorate=False, attainable=False)
    assert flag.evaluate_change(view(2), WON, 0) == Quorum(2, quorate=True, attainable=True)


def test_quorum_that_is_lost_while_nobody_went_is_believed_after_a_second_look() -> None:
    flag = QuorumFlag()
    flag.evaluate_change(view(1), WON, 10)
    assert flag.evaluate_change(view(1), LOST, 11) is None
    assert flag.is_loss_unconfirmed
    assert flag.evaluate_change(view(1), LOST, 11 + DOUBT_S / 2) is None
    assert flag.evaluate_change(view(1), LOST, 11 + DOUBT_S) == Quorum(1, quorate=False, attainable=False)
    assert not flag.is_loss_unconfirmed


def test_quorum_that_is_back_at_the_second_look_was_never_lost() -> None:
    flag = QuorumFlag()
    flag.evaluate_change(view(1), WON, 10)
    flag.evaluate_change(view(1), LOST, 11)
    assert flag.evaluate_change(view(1), WON, 11.1) is None
    assert not flag.is_loss_unconfirmed
    assert flag.evaluate_change(view(1), LOST, 20) is None
