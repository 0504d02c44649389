from standfast.ids import NodeId
from standfast.node.ledger.clock_difference import SAMPLES_MAX, ClockOffsetEstimator

HOUR_MS = 3_600_000


def test_message_that_was_held_up_is_no_difference() -> None:
    clocks = ClockOffsetEstimator()
    assert clocks.estimate_ahead_ms(NodeId(2), 1_000_000, 1_000_005) == 0
    assert clocks.estimate_ahead_ms(NodeId(2), 1_010_000, 1_045_000) == 0
    assert clocks.estimate_ahead_ms(NodeId(3), 1_010_000, 1_045_000) == 0  # nor where it is the first


def test_answer_shows_a_clock_that_is_a_little_behind() -> None:
    clocks = ClockOffsetEstimator()
    assert clocks.estimate_ahead_ms(NodeId(2), 1_010_000, 1_015_000, asked_ms=1_014_900) == 5000
    assert clocks.estimate_ahead_ms(NodeId(2), 1_020_000, 1_028_000) == 5000
    assert clocks.estimate_ahead_ms(NodeId(2), 1_030_000, 1_030_005) == 0  # it was set right
    assert (
        clocks.estimate_ahead_ms(NodeId(3), 1_010_000, 1_015_000, asked_ms=1_009_000) == 0
    )  # it was held up, there or back


def test_clock_that_is_an_hour_off_is_known_and_one_that_was_set_right_too() -> None:
    clocks = ClockOffsetEstimator()
    assert clocks.estimate_ahead_ms(NodeId(2), 2 * HOUR_MS, HOUR_MS + 7) == 7 - HOUR_MS
    assert clocks.estimate_ahead_ms(NodeId(3), 2 * HOUR_MS, 3 * HOUR_MS + 7) == HOUR_MS + 7
    for _ in range(SAMPLES_MAX):
        last = clocks.estimate_ahead_ms(NodeId(2), 2 * HOUR_MS, 2 * HOUR_MS + 7)
    assert last == 0


def test_clock_that_was_ahead_long_ago_is_not_held_against_its_node() -> None:
    clocks = ClockOffsetEstimator()
    clocks.estimate_ahead_ms(NodeId(2), 2 * HOUR_MS, HOUR_MS)
    assert clocks.estimate_ahead_ms(NodeId(2), 900 * HOUR_MS, 900 * HOUR_MS + 7) == 0


def test_step_of_a_clock_counts_from_its_first_message() -> None:
    clocks = ClockOffsetEstimator()
    sent = (2 * HOUR_MS, 3 * HOUR_MS, 2 * HOUR_MS, HOUR_MS)
    assert [clocks.estimate_ahead_ms(NodeId(2), ms, 2 * HOUR_MS) for ms in sent] == [0, -HOUR_MS, 0, HOUR_MS]
