"""The schedules that show what each rule is there for: the core passes them, and does not with the rule broken."""

import pytest
from msgspec.structs import replace
from tests.simulation.breakages import SOURCE, Breakage, breakages, broken_tree, run_broken, without
from tests.simulation.broken_run import Order
from tests.simulation.schedules import FOLDER, path_of, regression_of
from tests.support.tiers import mark_long_after

from standfast.devtools.simulation.rules.outage_reporting import check_outages_reported
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.world import World

ALL = breakages()
SHOWN = [b for b in ALL if not b.guarded]
SAMPLE = SHOWN[::8]
REST = [b for b in SHOWN if b not in SAMPLE]
SEEDS = (
    40  # with how many others the schedule is tried, if the core takes another course with the first by now
)


def named(breakage: Breakage) -> str:
    return breakage.name


def test_every_breakage_has_its_schedule_and_the_other_way_round() -> None:
    assert {path_of(b) for b in SHOWN} == set(FOLDER.glob("*.json"))


@pytest.mark.parametrize("breakage", SHOWN, ids=named)
def test_core_passes_the_schedule_and_its_event_log_reports_each_interruption(breakage: Breakage) -> None:
    world = World(regression_of(breakage).scenario)
    world.ledgers.is_kept = True
    assert run_world(world).violations == ()
    assert (
        check_outages_reported(world.chronicle, world.ledgers.merged_log(), world.time.now_ms).because == ""
    )


def test_every_breakage_applies_to_the_source() -> None:
    edits = [(b.name, edit) for b in ALL for edit in b.edits]
    assert [name for name, edit in edits if (SOURCE / edit.file).read_text().count(edit.old) != 1] == []


@pytest.mark.parametrize("breakage", mark_long_after(len(SAMPLE), SAMPLE + REST), ids=named)
def test_schedule_still_shows_the_breakage(breakage: Breakage) -> None:
    scenario = regression_of(breakage).scenario
    scenarios = (scenario, *(replace(scenario, seed=seed) for seed in range(1, SEEDS)))
    with broken_tree(breakage) as tree:
        found = run_broken(tree, Order(tree=str(tree), scenarios=scenarios, rule=breakage.rule))

    assert found.violations, f'renew it: python -m tests.simulation.prove --keep "{breakage.name}"'


@pytest.mark.long
@pytest.mark.parametrize("breakage", [b for b in ALL if b.together], ids=named)
def test_all_parts_are_needed_to_show_it(breakage: Breakage) -> None:
    scenario = regression_of(breakage).scenario
    parts = [b for b in ALL if b.name in breakage.together]
    for part in parts:
        with broken_tree(without(breakage, part, parts)) as tree:
            assert run_broken(tree, Order(tree=str(tree), scenarios=(scenario,))).violations == (), part.name
