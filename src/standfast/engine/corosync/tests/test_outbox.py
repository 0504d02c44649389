"""What a daemon has to say: in order, in parts, within a window, and again where a view came between."""

from hypothesis import given
from hypothesis import strategies as st

from standfast.engine.corosync.group_frames import MessageFragment
from standfast.engine.corosync.outbox import PART_BYTES, PART_COST, WINDOW_BYTES, Outbox

sizes = st.lists(st.integers(0, 3 * PART_BYTES), min_size=1, max_size=6)


def taken(outbox: Outbox, view_id: int = 1) -> list[MessageFragment]:
    return list(outbox.take_sendable_fragments(view_id))


def returned(outbox: Outbox, parts: list[MessageFragment]) -> None:
    for part in parts:
        outbox.release_window(part)
        outbox.confirm_fragment(part)


@given(sizes)
def test_messages_come_whole_and_in_order_through_the_window(sizes: list[int]) -> None:
    payloads = [bytes([k]) * size for k, size in enumerate(sizes)]
    outbox = Outbox()
    for payload in payloads:
        outbox.put(payload)
    said: dict[int, bytes] = {}
    while not outbox.is_empty:
        parts = taken(outbox)
        assert parts
        assert sum(len(p.data) + PART_COST for p in parts[1:]) <= WINDOW_BYTES
        for part in parts:
            said[part.number] = said.get(part.number, b"") + part.data
        returned(outbox, parts)
    assert list(said.values()) == payloads


@given(sizes, st.integers(0, 40))
def test_message_interrupted_by_a_view_is_resent_from_its_first_part(sizes: list[int], back: int) -> None:
    outbox = Outbox()
    for size in sizes:
        outbox.put(bytes(size))
    parts = taken(outbox)
    returned(outbox, parts[:back])
    whole = {p.number for p in parts[:back] if p.index == p.count - 1}
    outbox.reset_for_resend()
    again = taken(outbox, view_id=2)
    if len(whole) == len(sizes):
        assert again == []
    else:
        assert (again[0].number, again[0].index, again[0].view_id) == (len(whole) + 1, 0, 2)


def test_nothing_more_is_sent_until_something_comes_back() -> None:
    outbox = Outbox()
    for _ in range(8):
        outbox.put(bytes(PART_BYTES))
    parts = taken(outbox)
    assert taken(outbox) == []
    outbox.release_window(parts[0])
    assert len(taken(outbox)) == 1


def test_an_empty_message_is_one_part() -> None:
    outbox = Outbox()
    outbox.put(b"")
    (part,) = taken(outbox)
    assert (part.count, part.data) == (1, b"")
    returned(outbox, [part])
    assert outbox.is_empty
