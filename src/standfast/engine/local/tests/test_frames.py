"""Frames arrive in pieces and come out whole, and what is no frame is said to be none."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.decoding import UnreadableError
from standfast.engine.contract import MESSAGE_BYTES_MAX, Message
from standfast.engine.corosync import group_frames
from standfast.engine.local import frames
from standfast.ids import NodeId


@given(st.lists(st.binary(max_size=50)), st.integers(1, 20))
def test_frames_come_out_whole_however_they_are_cut(payloads: list[bytes], size: int) -> None:
    stream = b"".join(frames.encode(frames.Send(payload)) for payload in payloads)
    reader = frames.Reader(frames.to_sequencer)
    found = [frame for i in range(0, len(stream), size) for frame in reader.feed(stream[i : i + size])]
    assert found == [frames.Send(payload) for payload in payloads]


def test_the_longest_message_fits() -> None:
    message = Message(NodeId(65535), bytes(MESSAGE_BYTES_MAX))
    assert frames.Reader(frames.from_sequencer).feed(frames.encode(message)) == [message]


NESTED = b"\x82\xa4type\xa4Show\xa1x" + b"\x91" * 5000  # in a field that nobody knows
NO_TEXT = b"\x83\xa4type\xa6Attach\xa6nodeid\x01\xa4name\xa2\xff\xfe"


@pytest.mark.parametrize(
    "garbage",
    [
        b"\xff\xff\xff\xff",
        b"\0\0\0\1\xc1",
        b"GET / HTTP/1.1\r\n\r\n",
        len(NESTED).to_bytes(4, "big") + NESTED,
        len(NO_TEXT).to_bytes(4, "big") + NO_TEXT,
    ],
    ids=["endless", "no record", "words", "nested", "latin"],
)
def test_invalid_frame_is_an_error(garbage: bytes) -> None:
    with pytest.raises(frames.FrameError):
        frames.Reader(frames.to_sequencer).feed(garbage)


@pytest.mark.parametrize(
    "garbage",
    [
        b"",
        b"\x92\x04" + b"\x91" * 5000,
        b"\x92\x07\xa2\xff\xfe",
        b"\x96\x03\x01\x01\x05\x05\xc4\0",
        b"\x96\x03\x01\x01\0\xce\xff\xff\xff\xff\xc4\0",
    ],
    ids=["nothing", "nested", "latin", "no part", "endless"],
)
def test_invalid_group_frame_is_an_error(garbage: bytes) -> None:
    with pytest.raises(UnreadableError):
        group_frames.decode(bytes([group_frames.VERSION]) + garbage)


def test_a_frame_of_the_other_direction_is_an_error() -> None:
    with pytest.raises(frames.FrameError):
        frames.Reader(frames.to_sequencer).feed(frames.encode(frames.Ping(1)))
