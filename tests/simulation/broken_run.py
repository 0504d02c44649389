"""Run scenarios or seeds on the source tree of PYTHONPATH, and print what broke: the child process of breakages.py."""

import sys
import time
from pathlib import Path

from msgspec import Struct, json

from standfast.cluster import apply
from standfast.devtools.simulation.run import (
    ScenarioFamily,
    generate_scenario,
    minimize_failing_scenario,
    run_scenario,
    run_world,
)
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World


class Order(Struct, frozen=True, kw_only=True):
    """What to run: scenarios one after the other, or the seeds from `first` on, until something breaks."""

    tree: str
    scenarios: tuple[Scenario, ...] = ()
    first: int = 0
    count: int = 0
    scenes: tuple[str, ...] = ()  # only seeds that draw one of these; empty: any scene
    at_random: bool = False  # also the seeds that draw no scene
    kind: ScenarioFamily = ScenarioFamily.ANY
    rule: str = ""  # only its violations count; empty: all
    shorten_s: float = 0  # how long a shorter schedule is looked for


class Found(Struct, frozen=True, kw_only=True):
    """The first scenario that broke a rule; None where none did."""

    scenario: Scenario | None = None
    violations: tuple[str, ...] = ()


def main() -> None:
    """Read an order from standard input, and print what was found."""
    order = json.decode(sys.stdin.buffer.read(), type=Order)
    assert Path(apply.__file__).is_relative_to(order.tree), "the broken tree is not the one that is imported"
    sys.stdout.buffer.write(json.encode(_find(order)))


def _find(order: Order) -> Found:
    for scenario in order.scenarios:
        violations = _list_violations(scenario, order)
        if violations:
            return Found(scenario=scenario, violations=violations)
    for seed in range(order.first, order.first + order.count):
        scenario = generate_scenario(seed, order.kind)
        scene = scenario.scene
        if not (order.at_random or (scene in order.scenes if order.scenes else scene)):
            continue
        violations = _list_violations(scenario, order)
        if violations:
            return _shortened(scenario, order, violations)
    return Found()


def _list_violations(scenario: Scenario, order: Order) -> tuple[str, ...]:
    needs_control_run = "S9".startswith(order.rule)
    result = run_scenario(scenario) if needs_control_run else run_world(World(scenario))
    return tuple(line for line in result.violations if line.startswith(order.rule))


def _shortened(scenario: Scenario, order: Order, violations: tuple[str, ...]) -> Found:
    if not order.shorten_s:
        return Found(scenario=scenario, violations=violations)
    until = time.monotonic() + order.shorten_s
    scenario = minimize_failing_scenario(scenario, lambda: time.monotonic() > until, order.rule)
    return Found(scenario=scenario, violations=_list_violations(scenario, order))


if __name__ == "__main__":
    main()
