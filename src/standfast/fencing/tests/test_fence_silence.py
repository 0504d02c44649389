"""How long one of two nodes listens for the other before it fences it."""

import pytest

from standfast.fencing.rejoin_wait import compute_pre_fence_wait_s, estimate_reachable_since, is_late


@pytest.mark.parametrize(
    ("before", "took_s", "usual_s", "since"),
    [
        (None, 0.5, 0.0, 100.5),  # alone since its start, or the device did not answer before
        (40.0, 0.5, 0.0, 40.0),
        (40.0, 9.0, 8.0, 40.0),  # a slow one
        (40.0, 9.0, 0.5, 109.0),  # it has waited for something
    ],
)
def test_way_is_open_since_a_device_answers_as_it_does(
    before: float | None, took_s: float, usual_s: float, since: float
) -> None:
    assert estimate_reachable_since(before, 100.0, 100.0 + took_s, usual_s) == since


def test_other_node_gets_as_long_as_corosync_may_need() -> None:
    assert (compute_pre_fence_wait_s(10_000), compute_pre_fence_wait_s(1_000)) == (15.0, 3.0)


@pytest.mark.parametrize(
    ("since_loss_s", "fastest_s", "expected"),
    [(2.9, 0.0, False), (3.2, 0.3, True), (11.0, 10.0, False), (12.5, 10.0, True)],
)
def test_lateness_counts_from_the_loss_and_the_fastest_response(
    since_loss_s: float, fastest_s: float, expected: bool
) -> None:
    assert is_late(since_loss_s, fastest_s) is expected
