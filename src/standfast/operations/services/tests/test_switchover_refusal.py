"""Which moves need a fresh replication check, and what its failure does."""

import pytest

from standfast.cluster.tests.test_planned_switchover import build_status, start_cluster
from standfast.errors import StandfastError
from standfast.operations.operation import Context
from standfast.operations.services.switchover import check_switchovers
from standfast.wire.control.objections import Objection, Objections
from standfast.wire.control.protocol import Move


class Warnings(list):
    report = warn = list.append


@pytest.fixture(scope="module")
def status():
    return build_status(start_cluster())


def check_move(status, target, stale, *, force=False):
    def ask(call, **_options):
        return Objections((Objection(call.promotes, "no link"),) if call.nodename in stale else ())

    context = Context(ask=ask, environ={}, reporter=Warnings())
    check_switchovers(
        context, status, [Move(service="primary:db", source="node1", target=target)], force=force
    )
    return context.reporter


@pytest.mark.parametrize("target", ["node1", "node3", None])
def test_stale_copy_that_is_not_promoted_is_no_obstacle(status, target):
    assert check_move(status, target, {"node2"}) == []


@pytest.mark.parametrize(("target", "stale"), [("node2", {"node2"}), ("node1", {"node2", "node3"})])
def test_promotion_of_a_stale_copy_needs_force(status, target, stale):
    with pytest.raises(StandfastError, match=r"node2 is promoted: no link.*--force"):
        check_move(status, target, stale)
    assert "may lose writes" in check_move(status, target, stale, force=True)[0]
