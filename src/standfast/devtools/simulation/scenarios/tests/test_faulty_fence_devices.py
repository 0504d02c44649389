"""Scenarios with faulty fence devices: each trouble is drawn, and the devices are what the configuration names."""

import pytest
from msgspec import json

from standfast.devtools.simulation.config.configs import build_initial_config
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.fencing import device_wiring
from standfast.devtools.simulation.fencing.device_wiring import DeviceFault
from standfast.devtools.simulation.report import format_scenario_as_python
from standfast.devtools.simulation.scenario import Scenario, Scheduled
from standfast.devtools.simulation.scenarios.faulty_fence_devices import draw_with_faulty_fence_devices

DRAWN = tuple(draw_with_faulty_fence_devices(seed) for seed in range(300))


def test_seed_stands_for_one_scenario() -> None:
    assert tuple(draw_with_faulty_fence_devices(seed) for seed in range(300)) == DRAWN


def test_every_trouble_is_drawn_and_devices_that_one_node_reaches() -> None:
    devices = [device for scenario in DRAWN for device in scenario.devices]
    assert {device.trouble for device in devices} == set(DeviceFault)
    assert {device.reached_by for device in devices} >= {None, 1, 2}


@pytest.mark.parametrize("scenario", DRAWN[:30], ids=lambda scenario: f"seed {scenario.seed}")
def test_every_node_has_a_method_of_the_devices_that_there_are(scenario: Scenario) -> None:
    nodes = build_initial_config(scenario, 1).nodes
    named = {step.device for node in nodes for method in node.methods for step in method.steps}
    assert named == {device.name for device in scenario.devices}
    assert all(node.methods for node in nodes)


@pytest.mark.parametrize("scenario", DRAWN[:30], ids=lambda scenario: f"seed {scenario.seed}")
def test_scenario_is_saved_and_printed_as_it_is(scenario: Scenario) -> None:
    names = {name: getattr(module, name) for module in (faults, device_wiring) for name in dir(module)}
    assert json.decode(json.encode(scenario), type=Scenario) == scenario
    printed = eval(  # noqa: S307
        format_scenario_as_python(scenario), {**names, "Scenario": Scenario, "Scheduled": Scheduled}
    )
    assert printed == scenario
