"""Of two nodes that do not hear each other: the table of docs/operate/fencing.md."""

import pytest

from standfast.fencing.two_node_race import (
    DETECTION_SKEW_RATIO,
    NETWORK_PROBE_MS,
    UNMEASURED_DEVICE_DELAY_MS,
    Connectivity,
    RaceAction,
    RouterStatus,
    compute_head_start_ms,
    decide_fence_race,
    has_lost_service_network,
    ignore_own_router,
    wins_tiebreak,
)
from standfast.ids import NodeId
from standfast.wire.client_reachability import NetworkProbe

FENCE, SECOND, BACK = RaceAction.FENCE, RaceAction.FENCE_SECOND, RaceAction.STAND_BACK
REACHED = Connectivity(router=RouterStatus.ANSWERS, other_answers=False)


@pytest.mark.parametrize(
    ("seen", "first", "second"),
    [
        (Connectivity(has_link=False, other_is_off=True), FENCE, FENCE),
        (Connectivity(has_link=False), BACK, BACK),
        (Connectivity(has_link=False, router=RouterStatus.ANSWERS, other_answers=False), BACK, BACK),
        (Connectivity(router=RouterStatus.LOST), BACK, BACK),
        (Connectivity(router=RouterStatus.LOST, other_answers=False), BACK, BACK),
        (Connectivity(router=RouterStatus.LOST, other_answers=True), FENCE, SECOND),  # both have lost it
        (
            Connectivity(router=RouterStatus.ANSWERS, other_answers=False),
            FENCE,
            SECOND,
        ),  # both may reach it, and not each other
        (Connectivity(router=RouterStatus.ANSWERS), FENCE, SECOND),
        (Connectivity(router=RouterStatus.ANSWERS, other_answers=True), FENCE, SECOND),
        (Connectivity(router=RouterStatus.SILENT, other_answers=False), FENCE, SECOND),
        (Connectivity(), FENCE, SECOND),
    ],
)
def test_who_can_serve_fences_and_who_cannot_stands_back(
    seen: Connectivity, first: RaceAction, second: RaceAction
) -> None:
    assert decide_fence_race(seen, preferred=True, was_heard=True).stance is first
    assert decide_fence_race(seen, preferred=False, was_heard=True).stance is second


def test_a_delay_decides_who_waits_and_not_who_can_serve() -> None:
    assert decide_fence_race(Connectivity(), preferred=False, was_heard=True, has_delay=True).stance is FENCE
    assert (
        decide_fence_race(
            Connectivity(has_link=False), preferred=False, was_heard=True, has_delay=True
        ).stance
        is BACK
    )


@pytest.mark.parametrize(
    ("one", "other", "winner"),
    [
        (Connectivity(), Connectivity(), 0),
        (REACHED, REACHED, 0),
        (REACHED, Connectivity(router=RouterStatus.SILENT, other_answers=False), 0),
        (Connectivity(router=RouterStatus.SILENT, other_answers=False), REACHED, 1),
    ],
)
@pytest.mark.parametrize("begins", [0, 1])
def test_two_that_start_and_fence_each_other_come_to_an_end(
    one: Connectivity, other: Connectivity, winner: int, begins: int
) -> None:
    seen, tries, turn, fenced = (one, other), [0, 0], begins, 0
    while (
        decide_fence_race(seen[turn], preferred=turn == 0, was_heard=False, tries=tries[turn]).stance
        is not BACK
    ):
        tries[turn] += 1
        turn, fenced = 1 - turn, fenced + 1
        assert fenced < 10
    assert 1 - turn == winner


def test_who_runs_more_goes_first_and_of_equals_the_lower_id() -> None:
    one, two = NodeId(1), NodeId(2)
    assert wins_tiebreak(one, two, {})
    assert not wins_tiebreak(two, one, {})
    assert wins_tiebreak(two, one, {two: 1})
    assert not wins_tiebreak(one, two, {one: 1, two: 2})


def test_nobody_waits_longer_than_the_device_and_the_token_ask_for() -> None:
    assert compute_head_start_ms(1_000, 60) == DETECTION_SKEW_RATIO * 1_000 + NETWORK_PROBE_MS + 60
    assert compute_head_start_ms(3_000, 60, hold_ms=180) == 330
    assert compute_head_start_ms(1_000, None) == UNMEASURED_DEVICE_DELAY_MS


def test_other_whose_machine_answers_has_a_long_lead() -> None:
    leads = [
        decide_fence_race(Connectivity(other_answers=answers), preferred=False, was_heard=True).lead_ms_min
        for answers in (True, False, None)
    ]
    assert leads == [3_000, 0, 0]


CLIENTS, MANAGEMENT = "10.1.4.0/24", "10.9.0.0/24"


@pytest.mark.parametrize(
    ("router", "services", "networks", "is_lost"),
    [
        ("", ("10.1.4.150",), (), True),
        ("10.9.0.1", ("10.1.4.150",), (MANAGEMENT,), True),
        ("10.1.4.1", (), (MANAGEMENT,), True),
        ("10.9.0.1", ("10.1.4.150",), (CLIENTS,), False),
        ("10.1.4.1", ("192.0.2.1", "2001:db8::1"), (CLIENTS,), False),
        ("", ("192.0.2.1",), (CLIENTS,), False),
        ("10.1.4.1", ("10.1.4.150",), None, False),
    ],
)
def test_only_a_service_network_that_was_there_can_be_lost(router, services, networks, is_lost) -> None:
    before, now = NetworkProbe(router=router, networks=(CLIENTS, MANAGEMENT)), NetworkProbe(networks=networks)
    assert has_lost_service_network((before, now), now, services) is is_lost


@pytest.mark.parametrize(
    ("router", "own", "is_ignored"),
    [
        ("10.0.0.1", "10.0.0.1", True),
        ("10.0.0.1", "10.0.0.1/24", True),
        ("fe80::1", "FE80:0::1%eth1/64", True),
        ("10.0.0.1", "10.0.0.10", False),
    ],
)
def test_router_is_ignored_if_it_is_an_address_of_the_cluster(
    router: str, own: str, is_ignored: bool
) -> None:
    probe = NetworkProbe(router=router, router_answers=True, other_answers=True, networks=())
    expected = NetworkProbe(other_answers=True, networks=()) if is_ignored else probe
    assert ignore_own_router(probe, ("no address", own)) == expected
