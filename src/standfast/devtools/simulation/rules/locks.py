"""Checks the mutual exclusion and the fencing tokens of application locks.

Pure.
"""

from collections.abc import Sequence

from standfast.cluster.locks.table import Claim
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId


def check_one_lock_holder(history: Sequence[steps.Step]) -> Verdict:
    """S7: conflicting locks are never held at once, and each has a greater token than all that it conflicts with.

    The locks of a machine that lost power count as held until it is fenced or back, since no other node can know.
    """
    held: set[Claim] = set()
    off: set[NodeId] = set()
    earlier: list[Claim] = []
    for step in history:
        match step:
            case steps.LockTaken(claim=claim):
                for other in earlier:
                    if other.name != claim.name or (other.shared and claim.shared):
                        continue
                    if other in held or other.token >= claim.token:
                        problem = "is still held by" if other in held else "had no lower token on"
                        text = f"node {claim.nodeid} takes lock {claim.name}, which {problem} node {other.nodeid}"
                        return make_broken_verdict("S7", step.at_ms, text)
                held.add(claim)
                earlier.append(claim)
            case steps.LockReleased():
                held.discard(step.claim)
            case steps.PowerOff():
                off.add(step.nodeid)
            case (
                steps.FenceEnded(victim=nodeid, ok=True)
                | steps.FencingOverridden(victim=nodeid)
                | steps.DaemonUp(nodeid=nodeid)
            ) if nodeid in off:
                off.remove(nodeid)
                held = {claim for claim in held if claim.nodeid != nodeid}
            case _:
                pass
    return make_held_verdict("S7")
