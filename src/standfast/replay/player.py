"""The replay loop that all modes of standfast replay share."""

import traceback
from collections.abc import Iterator
from itertools import groupby
from operator import itemgetter
from pathlib import Path

from standfast.cluster import recording
from standfast.cluster.recording import RecordedDigest, RecordedEvent, RecordedSnapshot, ReplayStep
from standfast.node.files.record_reader import RecordReader
from standfast.replay.old_segments import ListedStep, classify_lines, list_lines


class Player:
    """Replays a recording once and keeps a summary of the results."""

    def __init__(self, reader: RecordReader) -> None:
        self._reader = reader
        self.now_ms = 0  # Unix time of the last replayed event
        self.began_ms = 0  # Unix time of the first replayed event
        self.moments = 0
        self.fingerprints = 0
        self.other_ms: int | None = None  # when the state first diverged from the recording
        self.defect = ""  # the internal error that aborted the replay
        self.gaps_ms: list[int] = []  # times at which the recording resumes after a gap
        self.releases: list[str] = []  # the releases that wrote the recording
        self.old_releases: list[str] = []  # the releases that wrote segments too old to be replayed
        self.old_until_ms = 0  # Unix time of the last event in those segments

    def play(self, since_ms: int = 0) -> Iterator[ReplayStep]:
        """Yield the result of each line that can be replayed, starting somewhat before `since_ms`."""
        return (step for step in self.play_or_list(since_ms) if isinstance(step, ReplayStep))

    def play_or_list(self, since_ms: int = 0) -> Iterator[ReplayStep | ListedStep]:
        """Like `play`, but also yield the lines of segments that are too old to be replayed."""
        try:
            classified = classify_lines(self._reader.iter_lines(since_ms))
            for is_replayable, group in groupby(classified, key=itemgetter(0)):
                lines = (line for _, line in group)
                if is_replayable:
                    for played in recording.replay_lines(lines):
                        self._update_summary(played)
                        yield played
                else:
                    for listed in list_lines(lines):
                        self._note_old_line(listed)
                        yield listed
        except Exception as failure:  # noqa: BLE001 - report the bug that crashed the recorded daemon
            where = traceback.extract_tb(failure.__traceback__)[-1]
            self.defect = f"{type(failure).__name__}: {failure} ({Path(where.filename).name}:{where.lineno})"

    def _note_old_line(self, listed: ListedStep) -> None:
        line = listed.line
        if isinstance(line, RecordedSnapshot) and line.release and line.release not in self.old_releases:
            self.old_releases.append(line.release)
        if not isinstance(line, RecordedDigest):
            self.now_ms = self.old_until_ms = line.wall_ms

    def _update_summary(self, played: ReplayStep) -> None:
        match played.line:
            case RecordedSnapshot(release=release, wall_ms=now_ms):
                self.now_ms = now_ms
                if release not in self.releases:
                    self.releases.append(release)
                if played.is_other and is_same_daemon_run(played):
                    self.gaps_ms.append(now_ms)
            case RecordedEvent(wall_ms=now_ms):
                self.moments += 1
                self.now_ms = now_ms
                self.began_ms = self.began_ms or now_ms
            case RecordedDigest():
                self.fingerprints += 1
                if played.is_other and self.other_ms is None:
                    self.other_ms = self.now_ms


def is_same_daemon_run(played: ReplayStep) -> bool:
    """Return True if a Beginning belongs to the same daemon run as the lines replayed before it."""
    before = played.before
    return before is not None and before.session.me.incarnation == played.after.session.me.incarnation
