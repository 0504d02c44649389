"""The record of a daemon: written by its thread, bounded, read back, and played to the same states."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.cluster import participant as core
from standfast.cluster import recording
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import TimePassed
from standfast.cluster.recording import RecordedEvent, RecordedSnapshot
from standfast.devtools.simulation.daemon_recordings import Reel, RunRecorder
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import draw_scenario
from standfast.devtools.simulation.world import World
from standfast.node.files import recorder as writing
from standfast.node.files.record_reader import RecordReader
from standfast.node.files.recorder import ProcessedEvent, Recorder


@pytest.fixture(scope="module")
def reel() -> Reel:
    """A long life of a daemon of a simulated cluster."""
    tape = RunRecorder()
    run_world(World(draw_scenario(3), tape=tape))
    return max(tape.list_recordings(), key=len)


def steps(reel: Reel) -> Iterator[tuple[ProcessedEvent, tuple]]:
    for played in recording.replay_lines(reel):
        if isinstance(moment := played.line, RecordedEvent):
            told = ProcessedEvent(played.before, played.after, moment.event, moment.local_ms, moment.wall_ms)
            yield told, played.effects


def record(folder: Path, reel: Reel) -> Participant:
    """Write a daemon's life as the daemon does, and return how it ended."""
    recorder = Recorder(folder, "1")
    recorder.start()
    last = None
    for told, effects in steps(reel):
        recorder.record_event(told, effects)
        last = told.after
    recorder.close()
    assert last is not None
    return last


def played(path: Path) -> tuple[list[recording.ReplayStep], list[str]]:
    reader = RecordReader(path)
    return list(recording.replay_lines(reader.iter_lines())), reader.warnings


def test_record_plays_to_the_state_that_the_daemon_had(tmp_path: Path, reel: Reel) -> None:
    last = record(tmp_path / "record", reel)

    found, remarks = played(tmp_path / "record")

    assert remarks == []
    assert found[-1].after.session.state == last.session.state
    assert [p.line for p in found if p.is_other] == []
    assert (tmp_path / "record").stat().st_mode & 0o777 == 0o700
    assert {f.stat().st_mode & 0o777 for f in (tmp_path / "record").iterdir()} == {0o600}


def test_old_segments_go_and_the_rest_can_be_played(
    tmp_path: Path, reel: Reel, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writing, "SEGMENT_BYTES_MAX", 2048)
    monkeypatch.setattr(writing, "RECORD_BYTES_MAX", 32 * 1024)
    for _ in range(12):
        last = record(tmp_path / "record", reel)

    found, remarks = played(tmp_path / "record")
    files = sorted(tmp_path.glob("record/*"))

    assert remarks == []
    assert files[0].name != "00000001.jsonl.gz"
    assert sum(file.stat().st_blocks * 512 for file in files) <= 40 * 1024
    assert found[-1].after.session.state == last.session.state
    assert all(isinstance(p.line, RecordedSnapshot) for p in found if p.is_other)


def test_nothing_is_written_of_steps_without_effect(tmp_path: Path, reel: Reel) -> None:
    node = record(tmp_path / "one", reel)
    recorder = Recorder(tmp_path / "record", "1")
    recorder.start()
    local_ms = 10**9
    after, effects = core.step(node, TimePassed(), local_ms, 10**9)
    node = after
    for _ in range(100):
        local_ms += 1
        after, effects = core.step(node, TimePassed(), local_ms, 10**9)
        recorder.record_event(ProcessedEvent(node, after, TimePassed(), local_ms, 10**12), effects)
    recorder.close()

    assert not (tmp_path / "record").exists()


def test_queue_for_a_slow_disk_is_bounded_and_later_lines_replay(
    tmp_path: Path, reel: Reel, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writing, "WAITING_MAX", 4)
    recorder = Recorder(tmp_path / "record", "1")
    told = list(steps(reel))
    for one, effects in told[:10]:  # nobody writes yet
        recorder.record_event(one, effects)
    recorder.start()
    while recorder._waiting:
        os.sched_yield()
    for one, effects in told[10:13]:
        recorder.record_event(one, effects)
    recorder.close()

    found, remarks = played(tmp_path / "record")

    assert remarks == []
    assert sum(isinstance(p.line, RecordedEvent) for p in found) == 7
    assert found[-1].after.session.state == told[12][0].after.session.state


def test_directory_that_cannot_be_written_costs_the_record_only_and_is_reported_once(
    tmp_path: Path, reel: Reel, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "record").write_text("a file where the folder should be")
    record(tmp_path / "record", reel)

    assert [r.message for r in caplog.records] == ["record.not-written"]


def test_record_continues_when_the_directory_can_be_written_again(
    tmp_path: Path, reel: Reel, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level("INFO")
    monkeypatch.setattr(writing, "RETRY_S", 0.0)
    folder = tmp_path / "record"
    folder.write_text("a file where the folder should be")
    recorder = Recorder(folder, "1")
    recorder.start()
    told = list(steps(reel))
    for one, effects in told[:10]:
        recorder.record_event(one, effects)
    while not caplog.records:
        os.sched_yield()
    while recorder._waiting:
        os.sched_yield()
    folder.unlink()
    for one, effects in told[10:]:
        recorder.record_event(one, effects)
    recorder.close()

    found, remarks = played(folder)

    assert [r.message for r in caplog.records] == ["record.not-written", "record.written-again"]
    assert remarks == []
    assert found[-1].after.session.state == told[-1][0].after.session.state


def test_file_that_was_cut_is_read_as_far_as_it_goes(tmp_path: Path, reel: Reel) -> None:
    record(tmp_path / "record", reel)
    (file,) = (tmp_path / "record").iterdir()
    whole, _ = played(file)
    file.write_bytes(file.read_bytes()[:-2000])

    found, remarks = played(file)

    assert 10 < len(found) < len(whole)
    assert len(remarks) == 1
    assert "is truncated; skipping it" in remarks[0]


def test_files_that_were_put_together_or_unpacked_are_read_too(tmp_path: Path, reel: Reel) -> None:
    record(tmp_path / "record", reel)
    (file,) = (tmp_path / "record").iterdir()
    lines = [recording.encode(line) for line in RecordReader(file).iter_lines()]
    (tmp_path / "twice.gz").write_bytes(file.read_bytes() * 2)
    (tmp_path / "plain").write_bytes(b"".join(line + b"\n" for line in lines))

    assert [recording.encode(line) for line in RecordReader(tmp_path / "twice.gz").iter_lines()] == lines * 2
    assert [recording.encode(line) for line in RecordReader(tmp_path / "plain").iter_lines()] == lines


@pytest.mark.parametrize(
    ("content", "sentence"),
    [
        (b"", "the file is empty"),
        (b"GET / HTTP/1.1\n", "line 1: "),
        (
            b'{"type":"Beginning","format":99,"release":"9.1","node":7}\n',
            "it was recorded by release 9.1, which this one cannot read",
        ),
        (b"\x1f\x8b\x08garbage", "corrupt after line 0"),
    ],
)
def test_invalid_recording_gives_a_clear_error(tmp_path: Path, content: bytes, sentence: str) -> None:
    (tmp_path / "file").write_bytes(content)

    found, remarks = played(tmp_path / "file")

    assert found == []
    assert len(remarks) == 1
    assert sentence in remarks[0]


def test_directory_without_a_record_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="no records in this directory"):
        RecordReader(tmp_path)
