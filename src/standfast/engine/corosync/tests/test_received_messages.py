"""What a daemon is given in a view, and how two such accounts are told apart."""

from standfast.engine.contract import Message
from standfast.engine.corosync.group_frames import MessageFragment
from standfast.engine.corosync.received_messages import MessageReassembler
from standfast.ids import NodeId

ONE, TWO = NodeId(1), NodeId(2)
FIRST, SECOND = MessageFragment(7, 1, 0, 1, b"first"), MessageFragment(7, 2, 0, 1, b"second")


def tally(*parts: tuple[NodeId, MessageFragment]) -> bytes:
    account = MessageReassembler()
    for sender, part in parts:
        account.add_fragment(sender, part)
    return account.digest()


def test_parts_become_a_message_although_others_speak_between_them() -> None:
    account = MessageReassembler()
    assert account.add_fragment(ONE, MessageFragment(7, 1, 0, 2, b"to")) == (True, None)
    assert account.add_fragment(TWO, FIRST) == (True, Message(TWO, b"first"))
    assert account.add_fragment(ONE, MessageFragment(7, 1, 1, 2, b"gether")) == (
        True,
        Message(ONE, b"together"),
    )


def test_parts_after_a_gap_are_discarded() -> None:
    account = MessageReassembler()
    account.add_fragment(ONE, MessageFragment(7, 1, 0, 3, b"a"))
    assert account.add_fragment(ONE, MessageFragment(7, 1, 2, 3, b"c")) == (False, None)
    assert account.add_fragment(ONE, SECOND) == (False, None)


def test_the_same_messages_in_the_same_order_have_the_same_tally() -> None:
    assert tally((ONE, FIRST), (TWO, FIRST)) == tally((ONE, FIRST), (TWO, FIRST))


def test_a_message_more_or_less_or_elsewhere_makes_another_tally() -> None:
    accounts = {
        tally(),
        tally((ONE, FIRST)),
        tally((TWO, FIRST)),
        tally((ONE, FIRST), (ONE, SECOND)),
        tally((ONE, FIRST), (TWO, FIRST)),
        tally((TWO, FIRST), (ONE, FIRST)),
    }
    assert len(accounts) == 6


def test_half_a_message_does_not_count() -> None:
    assert tally((ONE, MessageFragment(7, 1, 0, 2, b"half"))) == tally()
