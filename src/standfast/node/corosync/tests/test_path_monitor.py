"""Packet loss and dropped large packets: what counts as a fault, and to which node it is attributed."""

import random

import pytest

from standfast.node.corosync.packet_loss import INTERVALS, LossEstimator
from standfast.node.corosync.path_monitor import describe_faulty_paths
from standfast.node.corosync.retransmissions import RetransmissionTracker
from standfast.wire.health import IMPAIRING

PINGS = 10  # in each interval


def list_estimates(replies):
    estimator, total, estimates = LossEstimator(), 0, []
    for number, count in enumerate((0, *replies)):
        total += count
        estimator.record_counters(number * PINGS, total)
        estimates.append(estimator.percent)
    return estimates


def test_loss_is_reported_with_a_stable_figure_until_it_ends():
    estimates = list_estimates([10] * 40 + [9] * 6 + [8, 10] * 20 + [10] * INTERVALS)
    assert set(estimates[46:87]) == {10}
    assert estimates[-1] == 0


@pytest.mark.parametrize(
    "replies",
    [[3, 0, 0, 37] * 9, [4, 0, 0, 0, 0, 0, 5, 10, 10] * 2, ([9] + [10] * 9) * 9],
    ids=["stalls", "two-outages", "rare-loss"],
)
def test_stalls_and_isolated_losses_are_not_reported(replies):
    assert not any(list_estimates(replies))


def test_late_replies_of_a_busy_node_are_not_reported():
    estimator, rng = LossEstimator(), random.Random(1)
    for number in range(1, 2000):
        estimator.record_counters(number * PINGS, number * PINGS - rng.choice((0, 0, 1, 2, 4, 9)))
        assert estimator.percent == 0


@pytest.mark.parametrize(
    ("peers", "faulty", "is_impaired"), [((2, 3), (2, 3), True), ((2, 3), (3,), False), ((2,), (2,), False)]
)
def test_node_is_impaired_only_if_several_paths_and_all_of_them_are_faulty(peers, faulty, is_impaired):
    warnings = describe_faulty_paths(
        {2: "b", 3: "c"},
        [(peer, 0) for peer in peers],
        limits={(peer, 0): 1000 for peer in faulty},
        losses={(peer, 0): 10 for peer in faulty},
    )
    assert [check in IMPAIRING for check, _ in warnings] == [is_impaired] * 2


def test_limit_below_the_minimum_of_corosync_is_named():
    ((_, warning),) = describe_faulty_paths({2: "b"}, [(2, 1)], limits={(2, 1): 400}, losses={})
    assert warning.problem == "link 1 to b drops packets larger than 400 bytes, but corosync needs 576 bytes"
    assert "large pings through its firewall" in warning.remedy


@pytest.mark.parametrize(
    ("resent", "discovered", "is_lossy", "sizes", "warnings"),
    [
        (200, 469, False, [576, 0, 0, None], 1),
        (200, 1397, False, [576, 0, None, None], 0),
        (200, 1397, True, [None] * 4, 0),
        (5, 1397, False, [None] * 4, 0),
    ],
    ids=["dropped", "wrong-guess", "lossy", "few"],
)
def test_retransmissions_restart_discovery_from_the_smallest_size(
    resent, discovered, is_lossy, sizes, warnings
):
    tracker, seen, confirmations = RetransmissionTracker(), [], 0
    tracker.record_reading(0, 5000, 1397, has_other_cause=is_lossy)
    for now_s, payload in ((1, 1397), (4, 469), (12, discovered), (99, 1397)):
        tracker.record_reading(now_s, 5000 + resent, payload, has_other_cause=is_lossy)
        seen.append(tracker.knet_mtu)
        confirmations += tracker.is_confirmed
    assert (seen, confirmations) == (sizes, warnings)
