"""What one of two nodes concludes from its probes of the network, and which of them has priority."""

import pytest

from standfast.fencing.two_node_race import (
    are_all_observable,
    has_lost_service_network,
    ignore_own_router,
    wins_tiebreak,
)
from standfast.ids import NodeId
from standfast.wire.client_reachability import NetworkProbe


def test_node_with_more_services_goes_first_and_ties_go_to_the_lower_id() -> None:
    one, two = NodeId(1), NodeId(2)
    assert wins_tiebreak(one, two, {})
    assert not wins_tiebreak(two, one, {})
    assert wins_tiebreak(two, one, {two: 1})
    assert not wins_tiebreak(one, two, {one: 1, two: 2})


CLIENTS, MANAGEMENT = "10.1.4.0/24", "10.9.0.0/24"


@pytest.mark.parametrize(
    ("services", "answers", "is_observable"),
    [
        ([["10.1.4.150"], ["192.0.2.1", "10.1.4.151"]], False, True),
        ([["10.1.4.150"], []], False, False),
        ([["10.1.4.150"], ["192.0.2.1"]], False, False),
        ([["10.1.4.150"]], None, False),
        ([], False, False),
    ],
)
def test_silent_virtual_ips_count_only_if_each_service_has_a_probed_one(services, answers, is_observable):
    probe = NetworkProbe(networks=(CLIENTS,), other_answers=answers)
    assert are_all_observable(services, probe) is is_observable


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
