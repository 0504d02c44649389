"""Which moves need a readiness check."""

import pytest

from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.tests.test_daemon_restarts import Cluster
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
