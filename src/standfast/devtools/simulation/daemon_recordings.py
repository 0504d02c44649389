"""Records every daemon of a run for replay, with a digest of its state after each event.

Pure.
"""

from collections.abc import Iterable

from standfast.cluster import participant as part
from standfast.cluster import recording
from standfast.cluster.participant_events import Event
from standfast.cluster.recording import Line, RecordedEvent, RecordedSnapshot
from standfast.cluster.replication.replica import Identity
from standfast.conf.model import Cluster
from standfast.ids import Incarnation

Reel = tuple[Line, ...]
"""The recording of one daemon incarnation."""


class RunRecorder:
    """Records the events of all daemons in a run."""

    def __init__(self) -> None:
        self._lives: dict[Incarnation, list[Line]] = {}

    def begin(self, me: Identity, config: Cluster, document: str) -> None:
        """Start recording a daemon."""
        self._lives[me.incarnation] = [
            recording.create_recorded_snapshot(part.create(me, config, document), "", 0)
        ]

    def record_event(self, node: part.Participant, event: Event, local_ms: int, wall_ms: int) -> None:
        """Record an event and the resulting state, `node`."""
        moment = RecordedEvent(event=event, local_ms=local_ms, wall_ms=wall_ms)
        self._lives[node.session.me.incarnation].extend((moment, recording.create_recorded_digest(node)))

    def list_recordings(self) -> tuple[Reel, ...]:
        """Return the recordings in start order."""
        return tuple(tuple(lines) for lines in self._lives.values())


def find_replay_mismatches(reels: Iterable[Reel]) -> list[str]:
    """Replay recordings and return a message for each one that reaches a different state."""
    sentences: list[str] = []
    for reel in reels:
        last = None
        for number, played in enumerate(recording.replay_lines(reel)):
            if played.is_other:
                me = played.after.session.me
                sentences.append(f"{me.incarnation} has another state after event {number // 2}: {last}")
                break
            if isinstance(played.line, RecordedEvent):
                last = played.line.event
    return sentences


def encode(reels: Iterable[Reel]) -> bytes:
    """Serialize recordings for another process."""
    return b"".join(recording.encode(line) + b"\n" for reel in reels for line in reel)


def decode(payload: bytes) -> tuple[Reel, ...]:
    """Read what `encode` wrote."""
    reels: list[list[Line]] = []
    for line in map(recording.decode, payload.splitlines()):
        if isinstance(line, RecordedSnapshot):
            reels.append([])
        reels[-1].append(line)
    return tuple(map(tuple, reels))
