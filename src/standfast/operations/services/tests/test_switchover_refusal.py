"""Which moves need a fresh replication check, and what its failure does."""

import pytest

from standfast.cluster.tests.test_planned_switchover import build_status, start_cluster
from standfast.errors import StandfastError
from standfast.operations.operation import Context
from standfast.operations.services.attributes import ChangeAttribute
from standfast.operations.services.bans import ClearBans
from standfast.wire.control.objections import GetObjections, Objection, Objections
from standfast.wire.control.protocol import GetStatus, Move, Moves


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


def build_context(status, moves):
    """Return a connection to a daemon that predicts `moves`, and whose secondaries are stale."""

    def ask(call, **_options):
        if isinstance(call, GetObjections):
            return Objections((Objection(call.promotes, "no link"),))
        return status if isinstance(call, GetStatus) else Moves(moves)

    return Context(ask=ask, environ={}, reporter=Warnings())


@pytest.mark.parametrize(
    "operation",
    [ClearBans(service="service:db"), ChangeAttribute(name="site", value="b", needs_forecast=False)],
    ids=["ban", "attribute"],
)
def test_indirect_switchover_to_a_stale_copy_is_refused(status, operation):
    switchover = Move(service="primary:db", source="node1", target="node2")
    with pytest.raises(StandfastError, match="service move db node2 --force"):
        operation.plan(build_context(status, (switchover,)))
    assert operation.plan(build_context(status, ())).moves == ()


def test_remedy_is_a_standby_if_the_successor_has_no_score():
    status = build_status(start_cluster((1,), agent="mariadb"))
    switchover = Move(service="primary:db", source="node1", target="node2")
    with pytest.raises(StandfastError, match="node standby node1 --force"):
        ClearBans(service="service:db").plan(build_context(status, (switchover,)))
