"""Fault injection for the local engine: cuts, delays and restores links. Does not use asyncio."""

import socket

from msgspec import Struct

from standfast.engine.local import frames
from standfast.errors import EngineError, RefusedError
from standfast.ids import NodeId

ANSWER_S_MAX = 10.0  # longest wait for the sequencer
_READ_BYTES = 65536


class Partition(Struct, frozen=True, kw_only=True):
    """Nodes that reach each other: their machines, and those of them that have a daemon; lowest node id first."""

    hosts: tuple[NodeId, ...]
    members: tuple[NodeId, ...]


def cut(socket_path: str, a: NodeId, b: NodeId) -> tuple[Partition, ...]:
    """Break the link between two nodes; returns what is left. Raises EngineError when no sequencer answers."""
    return _send_request(socket_path, frames.CutLink(a, b))


def heal_link(socket_path: str, a: NodeId, b: NodeId) -> tuple[Partition, ...]:
    """Restore the link between two nodes."""
    return _send_request(socket_path, frames.HealLink(a, b))


def heal(socket_path: str) -> tuple[Partition, ...]:
    """Restore all links and remove all delays."""
    return _send_request(socket_path, frames.HealAll())


def delay(socket_path: str, nodeid: NodeId, delay_ms: int) -> tuple[Partition, ...]:
    """Delay frames to a node's daemon. A delay above the token timeout drops the node."""
    return _send_request(socket_path, frames.Delay(nodeid, delay_ms))


def query_partitions(socket_path: str) -> tuple[Partition, ...]:
    """Return the current network partitions."""
    return _send_request(socket_path, frames.QueryPartitions())


def is_sequencer_running(socket_path: str) -> bool:
    """Whether a sequencer answers at the path."""
    try:
        query_partitions(socket_path)
    except EngineError, RefusedError:
        return False
    return True


def _send_request(socket_path: str, frame: frames.ToSequencer) -> tuple[Partition, ...]:
    reader = frames.Reader(frames.from_sequencer)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(ANSWER_S_MAX)
            connection.connect(socket_path)
            connection.sendall(frames.encode(frame))
            while data := connection.recv(_READ_BYTES):
                for answer in reader.feed(data):
                    return _parse_partitions(answer)
    except TimeoutError as failure:
        raise _make_unreachable_error(socket_path, f"timed out after {ANSWER_S_MAX:g} s") from failure
    except OSError as failure:
        raise _make_unreachable_error(socket_path, failure.strerror or str(failure)) from failure
    except frames.FrameError as failure:
        raise _make_unreachable_error(socket_path, f"invalid response: {failure}") from failure
    raise _make_unreachable_error(socket_path, "the connection was closed")


def _parse_partitions(answer: frames.FromSequencer) -> tuple[Partition, ...]:
    match answer:
        case frames.Partitions(hosts, members) if len(hosts) == len(members):
            return tuple(Partition(hosts=h, members=m) for h, m in zip(hosts, members, strict=True))
        case frames.Refusal(text, code):
            raise RefusedError(text, code=code)
        case _:
            raise frames.FrameError(f"unexpected {type(answer).__name__}")


def _make_unreachable_error(socket_path: str, reason: str) -> EngineError:
    return EngineError(
        f"{socket_path}: cannot connect to the sequencer ({reason}); start it with: python3 -m "
        f"standfast.engine.local.sequencer {socket_path}",
        code="engine-unreachable",
    )
