"""The report of a simulated two-node cluster that splits repeatedly while services require only quorum."""

from pathlib import Path

from msgspec import json

from standfast.devtools.simulation.rules.outage_reporting import check_outages_reported
from standfast.devtools.simulation.run import run_world
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.world import World

SCHEDULE = Path(__file__).with_name("two_node_split.json")


def test_service_that_the_winner_keeps_running_is_not_reported_as_down() -> None:
    world = World(json.decode(SCHEDULE.read_bytes(), type=Scenario))
    world.ledgers.is_kept = True
    assert run_world(world).violations == ()
    lines = world.ledgers.merged_log()
    losses = [line.id.partition(".")[0] for line in lines if line.event == "member.lost"]

    assert len(set(losses)) < len(losses), "the nodes no longer lose each other in the same epoch"
    assert check_outages_reported(world.chronicle, lines, world.time.now_ms).because == ""
