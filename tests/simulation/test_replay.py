"""The same seed is the same run in every process, and the same log folds into the same states.

A set of strings iterates differently under another PYTHONHASHSEED; nothing that leaves a function may show it.
"""

import os
import subprocess
import sys
from pathlib import Path

from msgspec import json
from tests.simulation.recorded_run import Told

from standfast.devtools.simulation.faults.fault import Corrupt
from standfast.devtools.simulation.scenario import draw_scenario

SEEDS = range(1, 13)


def under_hash_seed(value: str, *arguments: str, given: bytes = b"") -> bytes:
    """Run recorded_run.py in a process of its own."""
    return subprocess.run(
        [sys.executable, str(Path(__file__).with_name("recorded_run.py")), *arguments],
        input=given,
        stdout=subprocess.PIPE,
        env={**os.environ, "PYTHONHASHSEED": value},
        check=True,
        timeout=100,
    ).stdout


def test_seeds_are_the_same_runs_under_two_hash_seeds() -> None:
    seeds = [str(seed) for seed in SEEDS]
    one = json.decode(under_hash_seed("1", "tell", *seeds), type=list[Told])
    other = json.decode(under_hash_seed("2", "tell", *seeds), type=list[Told])

    assert [t.seed for t in one] == list(SEEDS)
    assert sum(t.steps for t in one) > 2_000
    assert [t for t, o in zip(one, other, strict=True) if t != o] == []


def test_logs_recorded_under_one_hash_seed_give_the_same_states_under_another() -> None:
    # A state that a fault changes behind its daemon's back does not come out of the log.
    untouched = [
        str(s)
        for s in range(1, 60)
        if not any(isinstance(f.fault, Corrupt) for f in draw_scenario(s).schedule)
    ]
    tape = under_hash_seed("1", "record", *untouched[:12])
    differing = json.decode(under_hash_seed("2", "replay", given=tape), type=list[str])

    assert len(tape) > 500_000
    assert differing == []


def test_log_that_was_changed_gives_another_state() -> None:
    changed = json.decode(
        under_hash_seed("1", "tamper", given=under_hash_seed("1", "record", "1")), type=list[str]
    )

    assert len(changed) == 1
    assert "has another state after event" in changed[0]
