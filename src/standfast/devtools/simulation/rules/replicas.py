"""The rule for replicated data."""

from collections.abc import Sequence

from standfast.devtools.simulation.chronicle import ReplicaPromoted, Step, WriteLost
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict


def check_no_stale_promotion(history: Sequence[Step]) -> Verdict:
    """S6: a copy is promoted only if it has every acknowledged write, and no other copy acknowledges one later."""
    for step in history:
        if isinstance(step, WriteLost):
            text = f"node {step.nodeid} acknowledged a write that its successor lacks"
            return make_broken_verdict("S6", step.at_ms, text)
        if isinstance(step, ReplicaPromoted) and (step.missing or step.rivals):
            fault = (
                f"without {step.missing} acknowledged writes" if step.missing else "beside another primary"
            )
            return make_broken_verdict("S6", step.at_ms, f"node {step.nodeid} was promoted {fault}")
    return make_held_verdict("S6")
