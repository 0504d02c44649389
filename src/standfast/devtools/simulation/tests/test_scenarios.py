from functools import cache
from typing import get_args

import pytest
from msgspec import json

from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Fault
from standfast.devtools.simulation.report import format_scenario_as_python
from standfast.devtools.simulation.run import ScenarioFamily, generate_scenario
from standfast.devtools.simulation.scenario import QUIET_MS, Scenario, Scheduled, draw_scenario


@cache
def drawn() -> tuple[Scenario, ...]:
    return tuple(map(draw_scenario, range(300)))


def test_seed_stands_for_one_scenario() -> None:
    assert tuple(map(draw_scenario, range(300))) == drawn()


def test_every_kind_of_fault_is_drawn() -> None:
    scenarios = (
        *drawn(),
        *(generate_scenario(seed, kind) for kind in ScenarioFamily for seed in range(20)),
    )
    assert {type(s.fault) for scenario in scenarios for s in scenario.schedule} == set(get_args(Fault))


def test_every_moment_blow_and_target_is_drawn() -> None:
    aimed = [s.fault for scenario in drawn() for s in scenario.schedule if isinstance(s.fault, faults.Aimed)]
    assert {a.moment for a in aimed} == set(faults.Moment)
    assert {a.blow for a in aimed} == set(faults.Blow)
    assert {a.whom for a in aimed} == set(faults.Whom)


def test_clusters_of_two_to_five_nodes_are_drawn() -> None:
    assert {scenario.nodes for scenario in drawn()} == {2, 3, 4, 5}
    assert {scenario.two_node for scenario in drawn() if scenario.nodes > 2} == {False}


@pytest.mark.parametrize("seed", range(100))
def test_faults_hit_nodes_that_there_are_before_the_faults_end(seed: int) -> None:
    scenario = draw_scenario(seed)
    named = {s.fault.nodeid for s in scenario.schedule if hasattr(s.fault, "nodeid")}
    assert named <= set(range(1, scenario.nodes + 1))
    assert all(s.at_ms <= scenario.faults_end_ms - QUIET_MS for s in scenario.schedule)


@pytest.mark.parametrize("seed", range(100))
def test_scenario_is_saved_and_read_back_equal(seed: int) -> None:
    scenario = draw_scenario(seed)
    assert json.decode(json.encode(scenario), type=Scenario) == scenario


@pytest.mark.parametrize("seed", range(30))
def test_scenario_that_is_printed_is_the_scenario(seed: int) -> None:
    scenario = draw_scenario(seed)
    names = {name: getattr(faults, name) for name in dir(faults)}
    printed = eval(  # noqa: S307
        format_scenario_as_python(scenario), {**names, "Scenario": Scenario, "Scheduled": Scheduled}
    )
    assert printed == scenario
