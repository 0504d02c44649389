"""Runs the node step of a restore, upgrade or declaration. The resource agent's own code does the work."""

import os
import subprocess
import sys

from msgspec import json

from standfast.decoding import collapse_to_line, from_json
from standfast.errors import RefusedError
from standfast.linux.programs import run_binary_program
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.steps.node_steps import MESSAGE_BYTES_MAX, StepResult
from standfast.wire.steps.replacements import DataFacts, ReplaceData

STEP_S_MAX = 3600  # a step may measure or delete a whole database; longer work runs in the background

_PROGRAM = (sys.executable, "-I", "-m", "standfast.agents.postgresql.replacement")


def run_step(step: ReplaceData) -> StepResult:
    """Run one step. Raises RefusedError."""
    env = {name: os.environ[name] for name in ("PATH", PREFIX_VARIABLE) if name in os.environ}
    try:
        done = run_binary_program(_PROGRAM, stdin=json.encode(step), cwd="/", env=env, timeout_s=STEP_S_MAX)
    except subprocess.TimeoutExpired:
        text = f'the step "{step.action}" timed out after {STEP_S_MAX} s; check the disks, and repeat the command'
        raise RefusedError(text, code="step-failed") from None
    if done.returncode:
        text = collapse_to_line(done.stderr.decode(errors="replace"), 400) or "the step was killed"
        raise RefusedError(text, code="step-failed")
    facts = from_json(done.stdout, DataFacts, bytes_max=MESSAGE_BYTES_MAX)
    if facts.error:
        raise RefusedError(facts.error, code="step-failed")
    return StepResult(data=facts)
