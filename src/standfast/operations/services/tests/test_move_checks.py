"""Which moves need a readiness check."""

import pytest

from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.tests.test_daemon_restarts import Cluster
from standfast.cluster.tests.test_planned_switchover import start_cluster
from standfast.operations.services.move_checks import index_start_nodes
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.operations import Operation


@pytest.mark.parametrize(
    ("operation", "checked"), [(Operation.RESTART, {"vm:g": "node1"}), (Operation.MIGRATE, {})]
)
def test_guest_is_checked_only_if_it_boots_again(operation, checked):
    request = ServiceRequest(id="plan", asked_by=1, operation=operation, service="vm:g")
    (move,) = forecast_moves(Cluster('<vm name="g"/>').state, request).moves
    assert index_start_nodes([move]) == checked


def test_every_copy_is_checked_before_the_restart_of_a_clone():
    request = ServiceRequest(id="plan", asked_by=1, operation=Operation.RESTART, service="service:db")
    moves = forecast_moves(start_cluster().state, request).moves
    assert index_start_nodes(moves) == {f"copy:db@node{n}": f"node{n}" for n in (1, 2, 3)}
