"""Plans and reasons agree with what the cluster does."""

from itertools import permutations

import pytest

from standfast.cli.config.plan import render_plan
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.tests.test_move_plan import drained
from standfast.cluster.tests.test_request_forecast import known_after, planned


@pytest.mark.parametrize("order", list(permutations("abc")))
def test_drain_follows_its_plan_in_whatever_order_the_stops_finish(order: tuple[str, ...]) -> None:
    story = (*(f"service {name}" for name in "abc"), "begin", "ask -r a by=1 on=3", "ask -r b by=1 on=3")
    plan = {move.service: move.target for move in forecast_moves(known_after(*story), drained(3)).moves}
    after = known_after(*story, "agents by hand", "drain 3 by=1", *(f"ended 3 {name} ok" for name in order))
    assert plan == {"a": "node1", "b": "node2", "c": "node1"}
    assert {record.name: after.name_of(record.owner) for record in after.services} == plan


def test_drained_service_goes_to_a_preferred_node_that_became_available_during_its_stop() -> None:
    story = ("domain d 1:1 2:2 3:3", "service a domain=d", "begin", "drain 2 by=1", "agents by hand")
    assert known_after(*story, "drain 1 by=1", "undrain 2 by=1", "ended 1 a ok").services[0].owner == 2


def test_dependents_of_a_restarted_service_are_not_called_uninterrupted() -> None:
    services = ("db has=10.0.0.1", "app depend=db depend_mode=soft", "web depend=app", "mail")
    state = known_after(*(f"service {one}" for one in services), "begin")
    plan = planned(state, "change=db")
    assert plan.untouched == ("mail",)
    assert {"  app: depends on db", "  web: depends on db"} <= set(render_plan("FILE", plan))


def test_freeze_keeps_the_reason_for_being_disabled() -> None:
    state = known_after("service a", "begin", *(f"ask {option} a by=1" for option in ("-d", "-Z", "-U")))
    assert str(state.services[0].because) == "an operator asked to disable it"


FAILED_STOP = ("service a has=10.0.0.1", "begin", "agents by hand", "ask -R a by=1", "ended 1 a failed")


@pytest.mark.parametrize("update", ["drop=a", "change=a"])
def test_plan_repeats_a_failed_stop_where_it_failed_and_states_the_condition(update: str) -> None:
    plan = planned(known_after(*FAILED_STOP), update)
    (step,) = plan.services
    assert (step.before, step.because) == ("node1", "only if its failed stop succeeds this time")
    assert [need.partition(";")[0] for need in plan.needs] == ["a has failed and may still run on node1"]


def test_drain_does_not_plan_to_move_a_failed_service() -> None:
    state = known_after(*FAILED_STOP)
    assert [forecast_moves(state, drained(nodeid)).moves for nodeid in (1, 2, 3)] == [(), (), ()]
