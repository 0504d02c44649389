"""The sequencer's wire format: a four-byte length followed by one msgpack record."""

from struct import Struct as Layout

import msgspec
from msgspec import Struct

from standfast.decoding import UnreadableError, from_msgpack
from standfast.engine.contract import MESSAGE_BYTES_MAX, Message, Notice
from standfast.ids import NodeId
from standfast.membership.view import View

FRAME_BYTES_MAX = MESSAGE_BYTES_MAX + 65536  # a frame that claims to be longer ends the connection

_LENGTH = Layout(">I")


class Attach(Struct, frozen=True, tag=True):
    """A daemon's request to join."""

    nodeid: NodeId
    name: str


class RegisterHost(Struct, frozen=True, tag="Hold"):
    """Registers a machine, which counts as alive while this connection answers pings."""

    nodeid: NodeId


class Send(Struct, frozen=True, tag=True):
    """A daemon's message, to be ordered."""

    payload: bytes


class ConsumedAck(Struct, frozen=True, tag="Taken"):
    """Acknowledges the cost of the messages consumed since the last acknowledgement."""

    cost: int


class LeaveRequest(Struct, frozen=True, tag="Goodbye"):
    """The daemon leaves once everything it sent is ordered."""


class Pong(Struct, frozen=True, tag=True):
    """The answer to a Ping."""

    number: int


class CutLink(Struct, frozen=True, tag="Cut"):
    """Break the link between two nodes."""

    a: NodeId
    b: NodeId


class HealLink(Struct, frozen=True, tag="Heal"):
    """Restore the link between two nodes."""

    a: NodeId
    b: NodeId


class HealAll(Struct, frozen=True, tag=True):
    """Restore all links and remove all delays."""


class Delay(Struct, frozen=True, tag=True):
    """Delay all frames to this node's daemon."""

    nodeid: NodeId
    delay_ms: int


class QueryPartitions(Struct, frozen=True, tag="Show"):
    """Request the current network partitions."""


ToSequencer = (
    Attach
    | RegisterHost
    | Send
    | ConsumedAck
    | LeaveRequest
    | Pong
    | CutLink
    | HealLink
    | HealAll
    | Delay
    | QueryPartitions
)


class Welcome(Struct, frozen=True, tag=True):
    """Admits a daemon or machine, which is dropped if it is silent for `token_ms`."""

    token_ms: int


class Refusal(Struct, frozen=True, tag=True):
    """The error with which the sequencer closes the connection."""

    text: str
    code: str


class Ping(Struct, frozen=True, tag=True):
    """To be answered at once with a Pong of the same number."""

    number: int


class LeaveAck(Struct, frozen=True, tag="Farewell"):
    """The daemon has left."""


class Partitions(Struct, frozen=True, tag="Parts"):
    """The machines and daemons of each network partition, sorted by node id."""

    hosts: tuple[tuple[NodeId, ...], ...]
    members: tuple[tuple[NodeId, ...], ...]


FromSequencer = Welcome | Refusal | Ping | LeaveAck | Partitions | View | Message | Notice

_encoder = msgspec.msgpack.Encoder()
to_sequencer: msgspec.msgpack.Decoder[ToSequencer] = msgspec.msgpack.Decoder(ToSequencer)
from_sequencer: msgspec.msgpack.Decoder[FromSequencer] = msgspec.msgpack.Decoder(FromSequencer)


class FrameError(Exception):
    """The received data is not a valid frame."""


def encode(frame: ToSequencer | FromSequencer) -> bytes:
    """Return the frame as it goes over the socket."""
    body = _encoder.encode(frame)
    return _LENGTH.pack(len(body)) + body


class Reader[T]:
    """Reassembles frames from a byte stream."""

    def __init__(self, decoder: msgspec.msgpack.Decoder[T]) -> None:
        """`decoder` is to_sequencer or from_sequencer."""
        self._decoder = decoder
        self._buffer = bytearray()

    def feed(self, data: bytes) -> list[T]:
        """Add data, and return the completed frames. Raises FrameError."""
        self._buffer += data
        frames: list[T] = []
        start = 0
        while len(self._buffer) - start >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(self._buffer, start)
            if length > FRAME_BYTES_MAX:
                raise FrameError(f"a frame of {length} bytes")
            end = start + _LENGTH.size + length
            if end > len(self._buffer):
                break
            try:
                with memoryview(self._buffer) as view:
                    frames.append(
                        from_msgpack(
                            view[start + _LENGTH.size : end], self._decoder, bytes_max=FRAME_BYTES_MAX
                        )
                    )
            except UnreadableError as failure:
                raise FrameError(str(failure)) from failure
            start = end
        del self._buffer[:start]
        return frames
