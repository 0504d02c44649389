"""S18 with watchdogs: one lossy link resets at most its own node, and an orderly shutdown resets none.

Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict


def check_only_faulty_node_resets(history: Sequence[steps.Step]) -> Verdict:
    """S18: check the resets from such an event until the faults end. Its scenario has no other fault."""
    event: steps.LinkBecameLossy | steps.ShutdownBegan | None = None
    for step in history:
        match step, event:
            case ((steps.LinkBecameLossy() | steps.ShutdownBegan()) as began, _):
                event = began
            case (steps.ConditionsChanged(nodes=()), _):
                event = None
            case (steps.MachineReset(nodeid=nodeid), steps.ShutdownBegan()):
                return make_broken_verdict("S18", step.at_ms, f"an orderly shutdown resets node {nodeid}")
            case (steps.MachineReset(nodeid=nodeid), steps.LinkBecameLossy(nodeid=lossy)) if nodeid != lossy:
                text = f"the lossy link of node {lossy} resets node {nodeid}"
                return make_broken_verdict("S18", step.at_ms, text)
            case _:
                pass
    return make_held_verdict("S18")
