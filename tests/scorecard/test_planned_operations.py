"""With the manual's recipes, a planned operation loses no write, and its exit status is true.

`-k 'mixed-3 and restart'` selects clusters and events, and STANDFAST_SCORECARD_WORKLOADS=galera,guest workloads.
"""

import os
import shutil
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import pytest
from tests.scorecard.planned_events import PLANNED_EVENTS, PlannedEvent
from tests.scorecard.planned_trial import PlannedTrial
from tests.scorecard.planned_workloads import CLUSTERS, GALERA, Subject
from tests.scorecard.test_scorecard import PROGRAMS

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]


def iter_rows() -> Iterator[object]:
    names = os.environ.get("STANDFAST_SCORECARD_WORKLOADS")
    for nodes, cluster, event in product((3, 2), CLUSTERS, PLANNED_EVENTS):
        subjects = tuple(
            subject
            for subject in CLUSTERS[cluster]
            if not names or subject.workload.name in names.split(",")
            if nodes == 3 or subject is not GALERA
        )
        if any(map(event.applies_to, subjects)):
            yield pytest.param(nodes, subjects, event, id=f"{cluster}-{nodes}-{event.name}")


@pytest.fixture(name="trial", scope="module")
def open_trial() -> Iterator[PlannedTrial]:
    programs = (*PROGRAMS, "bc", "libvirtd", "nft", "qemu-system-x86_64", "rsync", "sshd")
    if missing := [name for name in programs if not shutil.which(name)]:
        pytest.skip(f"not installed: {', '.join(missing)}")
    with PlannedTrial() as trial:
        yield trial


@pytest.mark.parametrize(("nodes", "subjects", "event"), list(iter_rows()))
def test_operation_does_no_damage(
    trial: PlannedTrial, nodes: int, subjects: tuple[Subject, ...], event: PlannedEvent, tmp_path: Path
) -> None:
    log = tmp_path / "cluster.log"
    print(f"The cluster's logs are in {log}")

    assert trial.run_event(nodes, subjects, event, log) == []
