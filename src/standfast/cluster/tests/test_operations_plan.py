"""The plan of several service operations, against performing them one after another."""

from msgspec.structs import replace

from standfast.cluster.forecast.operations_plan import plan_operations
from standfast.cluster.tests.test_move_plan import CHAIN, relocated
from standfast.cluster.tests.test_request_forecast import known_after
from standfast.wire.operations import Operation


def plan(story, operation, names, target=None):
    requests = [
        replace(relocated(name, target), id=f"plan {name}", operation=operation, by_domain=True)
        for name in names
    ]
    return plan_operations(known_after(*story), requests)


def test_plan_names_the_nodes_that_consecutive_moves_reach():
    story = ("service a", "service b", "service c", "begin")
    after = known_after(*story, *(f"ask -r {name} by=1" for name in "abc"))
    found = plan(story, Operation.RELOCATE, "abc")
    assert {move.service: move.target for move in found.moves} == {
        record.name: after.name_of(record.owner) for record in after.services
    }


def test_dependencies_are_enabled_first():
    story = (*CHAIN, *(f"ask -d {name} by=1" for name in ("mail", "web", "db")))
    found = plan(story, Operation.ENABLE, ("mail", "web", "db"))
    assert (found.order, found.skipped) == (("db", "web", "mail"), ())


def test_move_to_a_node_that_is_not_online_interrupts_nothing():
    found = plan(("service db", "service web", "begin"), Operation.RELOCATE, ("db", "web"), target=4)
    assert [one.reason.startswith("it would move to") for one in found.skipped] == [True, True]
    assert found.moves == ()
