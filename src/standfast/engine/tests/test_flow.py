"""The local engine's flow control loses nothing, keeps each sender's order, and keeps its limits."""

from hypothesis import given
from hypothesis import strategies as st

from standfast.engine.flow import INBOX_BYTES_MAX, OWED_BYTES_MAX, FlowControl, compute_message_cost
from standfast.ids import NodeId

ONE, TWO = NodeId(1), NodeId(2)
BIG = bytes(1024 * 1024)


def everyone(_: NodeId) -> tuple[NodeId, ...]:
    return (ONE, TWO)


def flow_of(*nodes: NodeId) -> FlowControl:
    flow = FlowControl()
    for node in nodes:
        flow.add_daemon(node)
    return flow


def fill(flow: FlowControl) -> int:
    """Send big messages until a receiver is full; returns how many were ordered."""
    ordered = 0
    while True:
        flow.push(ONE, BIG)
        if flow.pop(everyone) is None:
            return ordered
        ordered += 1


@given(st.lists(st.tuples(st.sampled_from([ONE, TWO]), st.binary(max_size=4))))
def test_everything_comes_out_once_and_in_each_senders_order(sent: list[tuple[NodeId, bytes]]) -> None:
    flow = flow_of(ONE, TWO)
    for sender, payload in sent:
        assert flow.push(sender, payload)
    popped = [ordered[:2] for ordered in iter(lambda: flow.pop(everyone), None)]
    for node in (ONE, TWO):
        assert [item for item in popped if item[0] == node] == [item for item in sent if item[0] == node]


def test_senders_take_turns() -> None:
    flow = flow_of(ONE, TWO)
    for sender in (ONE, ONE, ONE, TWO, TWO):
        flow.push(sender, b"")
    senders = [ordered[0] for ordered in iter(lambda: flow.pop(everyone), None)]
    assert senders == [ONE, TWO, ONE, TWO, ONE]


def test_a_sender_without_a_view_waits() -> None:
    flow = flow_of(ONE)
    flow.push(ONE, b"x")
    assert flow.pop(lambda _: ()) is None
    assert flow.has_queued_messages(ONE)
    assert flow.pop(lambda _: (ONE,)) == (ONE, b"x", (ONE,))
    assert not flow.has_queued_messages(ONE)


def test_a_full_receiver_stops_its_senders_until_it_has_taken_something() -> None:
    flow = flow_of(ONE, TWO)
    assert fill(flow) == OWED_BYTES_MAX // len(BIG)
    flow.record_consumed(ONE, compute_message_cost(BIG))
    assert flow.pop(everyone) is None
    assert not flow.can_receive(TWO)
    flow.record_consumed(TWO, 3 * compute_message_cost(BIG))
    assert flow.can_receive(TWO)
    assert flow.pop(everyone) is not None


def test_a_receiver_that_is_full_and_takes_nothing_is_stuck_after_a_while() -> None:
    flow = flow_of(ONE, TWO)
    fill(flow)
    assert [flow.find_stalled_daemons(now_ms, patience_ms=100) for now_ms in (0, 50, 90)] == [(), (), ()]
    flow.record_consumed(ONE, 10)
    assert [flow.find_stalled_daemons(now_ms, patience_ms=100) for now_ms in (140, 150)] == [(TWO,), (TWO,)]
    assert flow.find_stalled_daemons(240, patience_ms=100) == (ONE, TWO)


def test_a_receiver_that_takes_a_little_is_not_stuck() -> None:
    flow = flow_of(ONE)
    while flow.push(ONE, BIG) and flow.pop(lambda _: (ONE,)) is not None:
        pass
    for now_ms in range(0, 1000, 50):
        assert flow.find_stalled_daemons(now_ms, patience_ms=100) == ()
        flow.record_consumed(ONE, 1)


def test_a_sender_that_ignores_its_limit_is_noticed() -> None:
    flow = flow_of(ONE)
    answers = [flow.push(ONE, BIG) for _ in range(INBOX_BYTES_MAX // len(BIG))]
    assert answers == [*[True] * (len(answers) - 1), False]


def test_messages_of_a_departed_member_are_dropped() -> None:
    flow = flow_of(ONE, TWO)
    flow.push(ONE, b"lost")
    flow.push(TWO, b"kept")
    flow.remove_daemon(ONE)
    assert flow.pop(lambda _: (TWO,)) == (TWO, b"kept", (TWO,))
    assert flow.pop(lambda _: (TWO,)) is None
