"""Checks that a scheduled job runs at most once for a due time.

Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId


def check_job_runs_once(history: Sequence[steps.Step]) -> Verdict:
    """J1: no job begins for a due time for which a majority of the disks has recorded a run."""
    recorded: dict[int, NodeId] = {}
    for step in history:
        if isinstance(step, steps.JobBegan):
            if step.due_ms in recorded:
                text = f"node {step.nodeid} repeats node {recorded[step.due_ms]}'s run of {step.due_ms} ms"
                return make_broken_verdict("J1", step.at_ms, text)
            if step.is_durable:
                recorded[step.due_ms] = step.nodeid
    return make_held_verdict("J1")
