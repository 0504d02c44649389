"""The event logs that earlier releases write give the right incidents. The first release has no event log."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.releases import COMMITS, extract_release

from standfast.ledger.incident_text import summarize_incident
from standfast.ledger.incidents import build_incidents
from standfast.ledger.migration import read_events
from standfast.ledger.report import build_report
from standfast.wire.ledger import merge_log_lines

pytestmark = pytest.mark.computing

SIMULATION = """
import sys
from standfast.{package}.{faults} import Crash, ServiceDies
from standfast.{package}.run import run_world
from standfast.{package}.scenario import Scenario, Scheduled
from standfast.{package}.world import World
from standfast.wire.ledger import encode_line

schedule = Scheduled(20_000, ServiceDies(0)), Scheduled(90_000, Crash(2, 8000))
world = World(Scenario(seed=1, nodes=3, services=3, schedule=schedule, faults_end_ms=120_000))
world.ledgers.is_kept = True
run_world(world)
sys.stdout.buffer.writelines(encode_line(line) for lines in world.ledgers.lines.values() for line in lines)
"""


@pytest.mark.parametrize("release", list(COMMITS)[1:])
def test_crash_and_lost_node_are_two_incidents(release: int, tmp_path: Path) -> None:
    source = extract_release(release, tmp_path / "source", "src") / "src"
    is_early = (source / "standfast/simulation/fault.py").exists()
    package, faults = ("simulation", "fault") if is_early else ("devtools.simulation", "faults.fault")
    log = subprocess.check_output(
        (sys.executable, "-c", SIMULATION.format(package=package, faults=faults)), cwd=source
    )

    incidents = build_incidents(build_report(merge_log_lines(read_events(log)), 0, 120_000))

    crash, loss = (one for one in incidents if not one.is_planned)
    assert (crash.origin, crash.services) == ("service:s0", {"service:s0", "service:s1"})  # s1 depends on s0
    assert summarize_incident(loss).startswith("node2 stopped answering; node2 was fenced")
    assert ({one.source for one in loss.outages}, loss.from_ms) == (
        {"node2"},
        pytest.approx(90_000, abs=1000),
    )
