"""With the manual's recipes, a broken service comes back and a working one is left alone.

`STANDFAST_SCORECARD_WORKLOADS=redis,haproxy` selects workloads.
"""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.scorecard.events import EVENTS, Event
from tests.scorecard.routine_events import ROUTINE_EVENTS
from tests.scorecard.standfast_manager import Standfast
from tests.scorecard.trial import Trial
from tests.scorecard.workloads import WORKLOADS

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]

PROGRAMS = (
    "apache2",
    "cc",
    "corosync",
    "crun",
    "haproxy",
    "mariadbd",
    "nginx",
    "podman",
    "psql",
    "redis-server",
)
NAMES = os.environ.get("STANDFAST_SCORECARD_WORKLOADS", "").split(",")
SELECTED = [workload for workload in WORKLOADS if workload.name in NAMES] or WORKLOADS


@pytest.fixture(name="trial", scope="module", params=[2, 3], ids="{}-nodes".format)
def open_trial(request: pytest.FixtureRequest) -> Iterator[Trial]:
    if missing := [name for name in PROGRAMS if not shutil.which(name)]:
        pytest.skip(f"not installed: {', '.join(missing)}")
    with Trial(Standfast(), request.param, SELECTED) as trial:
        yield trial


@pytest.mark.parametrize("event", ROUTINE_EVENTS + EVENTS, ids=lambda event: event.name)
def test_every_workload_has_the_right_outcome(trial: Trial, event: Event, tmp_path: Path) -> None:
    cells = trial.run_event(event, tmp_path / "cluster.log")

    print((tmp_path / "cluster.log").read_text())
    assert {cell.workload: cell.faults for cell in cells} == {one.name: () for one in SELECTED}
