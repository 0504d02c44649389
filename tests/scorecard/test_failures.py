"""In every cell of the failure table, the client is served again, no write is lost, and nothing runs twice.

`-k 'postgresql and hang'` selects setups and failures. `./run bench failures` also measures keepalived and Patroni.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.scorecard.failure_events import FAILURES, Failure
from tests.scorecard.failure_results import judge_outcome
from tests.scorecard.failure_setups import SETUPS, Setup
from tests.scorecard.failure_trial import FailureTrial
from tests.scorecard.standfast_manager import RecipeStandfast

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]

PROGRAMS = ("cc", "corosync", "curl", "fence_ipmilan", "haproxy", "ipmi_sim", "nft", "psql", "redis-server")
CELLS = [
    pytest.param(setup, failure, id=f"{setup.name}-{failure.name}")
    for setup in SETUPS
    for failure in FAILURES
    if failure.applies_to(setup)
]


@pytest.fixture(name="trials", scope="module")
def open_trials() -> Iterator[dict[str, FailureTrial]]:
    if missing := [name for name in PROGRAMS if not shutil.which(name)]:
        pytest.skip(f"not installed: {', '.join(missing)}")
    manager = RecipeStandfast()
    trials = {setup.name: FailureTrial(manager, setup) for setup in SETUPS}
    yield trials
    for trial in trials.values():
        trial.close()


@pytest.mark.parametrize(("setup", "failure"), CELLS)
def test_failure_has_the_right_outcome(
    trials: dict[str, FailureTrial], setup: Setup, failure: Failure, tmp_path: Path
) -> None:
    for name in trials.keys() - {setup.name}:
        trials[name].close()

    cell = trials[setup.name].run_failure(failure, tmp_path / "cluster.log")

    print(cell, (tmp_path / "cluster.log").read_text(), sep="\n")
    assert cell.outcome, cell.error
    assert list(judge_outcome(setup, failure, cell.outcome)) == []
