"""Searches the sequences of faults and restarts for a job that begins twice for one due time."""

import pytest
from tests.simulation.explorer.clusters import JOB_WORKLOAD
from tests.simulation.explorer.fingerprint import compute_fingerprint
from tests.simulation.explorer.search import take_step
from tests.simulation.explorer.steps import list_steps
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster.store import stored_decisions, stored_jobs
from standfast.cluster.store.durable_store import JOB, StoredRecord
from standfast.wire.operations import Code

VERBS = ("power-loss", "node-start", "node-stop", "isolate", "reconnect", "daemon-restart", "cluster-")


def list_job_starts(world):
    return [step for step in list_steps(world) if step.startswith("begin-job")]


def find_second_start(layout, depth):
    """Begin the job, and return the first sequence after which a scheduler would begin it again."""
    world = ExploredWorld(layout, JOB_WORKLOAD)
    world, violation = take_step(world, *list_job_starts(world))
    assert (violation, [outcome.code for outcome in world.outcomes.values()]) == (None, [Code.SUCCESS])
    level, seen = [world], set()
    for _ in range(depth):
        worlds, level = level, []
        for before in worlds:
            for step in [step for step in list_steps(before) if step.startswith(VERBS)]:
                world, violation = take_step(before, step)
                assert violation is None
                if list_job_starts(world):
                    return world.path
                if (fingerprint := compute_fingerprint(world)) not in seen:
                    seen.add(fingerprint)
                    level.append(world)
    return None


@pytest.mark.parametrize(("layout", "depth"), [("two", 3), ("three", 2)])
def test_no_sequence_begins_a_job_twice(layout, depth):
    assert find_second_start(layout, depth) is None


def test_search_finds_a_record_that_is_cleared_when_a_node_leaves(monkeypatch):
    def clear_records(state):
        records = stored_jobs.select_kind(state.store, JOB) if len(state.members) == 1 else ()
        for record in records:
            state = stored_jobs.write_record_if_changed(state, StoredRecord(JOB, record.name))
        return state

    monkeypatch.setattr(stored_decisions, "discard_removed_jobs", clear_records)
    assert find_second_start("two", 3)
