"""What is done with records of daemons, tried on those of simulated clusters, to which all kinds of faults happen."""

from collections.abc import Iterator

import pytest
from msgspec.structs import replace
from tests.support.tiers import mark_long_after

from standfast.cluster import participant as core
from standfast.cluster import recording
from standfast.cluster.forecast.replay_divergence import AlternativeConfigReplay, compare_replay_step
from standfast.cluster.recording import Line, RecordedEvent, RecordedSnapshot
from standfast.devtools.simulation.daemon_recordings import Reel, RunRecorder
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import draw_scenario
from standfast.devtools.simulation.world import World
from standfast.replay.redacted_copy import redact_recording

pytestmark = pytest.mark.xdist_group("recordings")  # one worker runs the simulations

EVERY = 17  # moments, after which a daemon goes on from what was written


@pytest.fixture(scope="module", params=mark_long_after(3, range(1, 9)))
def reels(request: pytest.FixtureRequest) -> tuple[Reel, ...]:
    tape = RunRecorder()
    run_world(World(draw_scenario(request.param), tape=tape))
    return tape.list_recordings()


def test_daemon_continues_from_any_beginning_as_if_nothing_had_been(reels: tuple[Reel, ...]) -> None:
    compared = 0
    for reel in reels:
        twin = None
        for number, played in enumerate(recording.replay_lines(reel)):
            if twin is not None and isinstance(moment := played.line, RecordedEvent):
                twin, effects = core.step(twin, moment.event, moment.local_ms, moment.wall_ms // 1000)
                assert effects == played.effects
                assert recording.is_noop_step(twin, played.after, ())
                compared += 1
            if number % EVERY == 0:
                written = recording.encode(recording.create_recorded_snapshot(played.after, "", 0))
                line = recording.decode(written)
                assert isinstance(line, RecordedSnapshot)
                twin = (
                    line.node if line.node.session.checkpoints == played.after.session.checkpoints else None
                )
    assert compared > 50


def test_the_same_configuration_never_decides_otherwise(reels: tuple[Reel, ...]) -> None:
    decisions = 0
    for reel in reels:
        assert isinstance(reel[0], RecordedSnapshot)
        twin = AlternativeConfigReplay(config=reel[0].node.session.config)
        for played in recording.replay_lines(reel):
            twin = compare_replay_step(replace(twin, config=played.after.session.config), played)
        assert twin.difference is None
        decisions += twin.decisions
    assert decisions > 2


def in_segments(reel: Reel) -> Iterator[Line]:
    """The same life as a daemon writes it, in files that each begin with the whole state."""
    for number, played in enumerate(recording.replay_lines(reel)):
        yield played.line
        if number % EVERY == EVERY - 1:
            yield recording.create_recorded_snapshot(played.after, "", 0)


def test_copy_without_passwords_leads_to_states_of_its_own(reels: tuple[Reel, ...]) -> None:
    for reel in reels:
        lines = tuple(in_segments(reel))
        copy = tuple(redact_recording(recording.replay_lines(lines)))
        assert list(map(type, copy)) == list(map(type, lines))
        assert not any(played.is_other for played in recording.replay_lines(copy))
