"""When a departure ends the quorum of a node with watchdog fencing."""

import pytest
from msgspec.structs import replace

from standfast.cluster.forecast.redundancy import simulate_quorum_device_loss
from standfast.cluster.planned_departures import is_quorum_ending
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster
from standfast.cluster.tests.test_outdated_leases import LEASE, WITNESS, configure


@pytest.mark.parametrize("is_server_down", [False, True])
def test_vote_of_a_quorum_server_counts_only_while_it_is_given(is_server_down: bool) -> None:
    state = configure(ConstrainedCluster().state, LEASE, replace(WITNESS, votes=2))
    owner, *idle = state.members
    members = (owner, *(replace(member, leaving=True) for member in idle))
    state = replace(state, members=members, services=())
    if is_server_down:
        state = simulate_quorum_device_loss(state, owner.nodeid)
    assert is_quorum_ending(state) is is_server_down
