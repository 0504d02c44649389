"""Signs of life: of corosync, of the ring, and of the daemon itself."""

from standfast.engine.contract import Notice
from standfast.engine.corosync.corosync_liveness import RING_TOKENS, STUCK_TOKENS, CorosyncLiveness
from standfast.errors import EngineError

TOKEN_MS, BEAT_S = 1000, 0.25


def watch(
    liveness: CorosyncLiveness, until_s: float, *, answers: bool = True, beats: bool = False
) -> list[str]:
    """Look at each beat from now on, and return what was said."""
    said = []
    for beat in range(1, int(until_s / BEAT_S) + 1):
        if answers:
            liveness.record_response(beat * BEAT_S)
        found = liveness.check_timeouts(beat * BEAT_S, TOKEN_MS, beats=beats)
        if isinstance(found, Notice):
            said.append(found.text)
        elif isinstance(found, EngineError):
            return [*said, found.code]
    return said


def test_nothing_is_said_while_all_are_alive() -> None:
    assert watch(CorosyncLiveness("vapp1", 0), 60) == []


def test_a_corosync_that_does_not_answer_for_more_than_a_token_time_hangs() -> None:
    assert watch(CorosyncLiveness("vapp1", 0), 1.25, answers=False) == []
    assert watch(CorosyncLiveness("vapp1", 0), 1.5, answers=False) == ["corosync-hangs"]


def test_a_program_that_stood_still_does_not_blame_corosync_or_itself() -> None:
    liveness = CorosyncLiveness("vapp1", 0)
    liveness.record_inbox_progress(0, is_full=True)
    assert liveness.check_timeouts(100, TOKEN_MS, beats=False) is None


def test_a_ring_that_does_not_form_is_reported_once_and_again_when_it_was_whole_meanwhile() -> None:
    liveness = CorosyncLiveness("vapp1", 0)
    (text,) = watch(liveness, 3 * RING_TOKENS, beats=True)
    assert "corosync has delivered nothing for 6 s" in text
    assert watch(liveness, 1) == []
    assert len(watch(liveness, RING_TOKENS + 1, beats=True)) == 1


def test_a_daemon_that_takes_nothing_while_others_wait_ends() -> None:
    liveness = CorosyncLiveness("vapp1", 0)
    liveness.record_inbox_progress(0, is_full=True)
    assert liveness.is_inbox_full
    assert watch(liveness, STUCK_TOKENS + 1) == ["engine-stuck"]


def test_a_daemon_that_takes_something_now_and_then_does_not_end() -> None:
    liveness = CorosyncLiveness("vapp1", 0)
    liveness.record_inbox_progress(0, is_full=True)
    assert watch(liveness, STUCK_TOKENS) == []
    liveness.record_inbox_progress(STUCK_TOKENS, is_full=True)
    assert liveness.check_timeouts(STUCK_TOKENS + BEAT_S, TOKEN_MS, beats=False) is None
    liveness.record_inbox_progress(STUCK_TOKENS + BEAT_S, is_full=False)
    assert not liveness.is_inbox_full
