"""Measure the cost of recording daemon events: event loop time, writer thread time and disk space."""

import time
from pathlib import Path
from tempfile import TemporaryDirectory

from standfast.cluster import recording
from standfast.cluster.participant_effects import Effect
from standfast.cluster.participant_events import TimePassed
from standfast.cluster.recording import RecordedEvent
from standfast.devtools.simulation.daemon_recordings import RunRecorder
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import draw_scenario
from standfast.devtools.simulation.world import World
from standfast.node.files.recorder import WAITING_MAX, ProcessedEvent, Recorder

SEEDS = range(1, 41)


def main() -> None:
    """Record what daemons of simulated clusters are told, one after the other."""
    told = events()[: WAITING_MAX // 2]
    with TemporaryDirectory() as folder:
        record = Path(folder) / "record"
        recorder = Recorder(record, "bench")
        began_ns = time.process_time_ns()
        for one, effects in told:
            recorder.record_event(one, effects)
        noted_ns = time.process_time_ns()
        recorder.start()
        recorder.close()
        written_ns = time.process_time_ns()
        size = sum(path.stat().st_size for path in record.iterdir())
    idle = ProcessedEvent(told[-1][0].after, told[-1][0].after, TimePassed(), 0, 0)
    idle_ns = time.process_time_ns()
    for _ in range(10_000):
        recorder.record_event(idle, ())
    idle_ns = time.process_time_ns() - idle_ns
    count = len(told)
    print(f"an event on the daemon's loop    {(noted_ns - began_ns) / count / 1000:8.1f} µs")
    print(f"the same, where nothing changes  {idle_ns / 10_000 / 1000:8.1f} µs")
    print(f"an event in the thread           {(written_ns - noted_ns) / count / 1000:8.1f} µs")
    print(f"an event on the disk             {size / count:8.0f} bytes")


def events() -> list[tuple[ProcessedEvent, tuple[Effect, ...]]]:
    """Return what daemons were told, with what came of it."""
    found: list[tuple[ProcessedEvent, tuple[Effect, ...]]] = []
    for seed in SEEDS:
        tape = RunRecorder()
        run_world(World(draw_scenario(seed), tape=tape))
        longest = max(tape.list_recordings(), key=len)
        for played in recording.replay_lines(longest):
            line = played.line
            if isinstance(line, RecordedEvent) and played.before is not None:
                told = ProcessedEvent(played.before, played.after, line.event, line.local_ms, line.wall_ms)
                found.append((told, played.effects))
    return found


if __name__ == "__main__":
    main()
