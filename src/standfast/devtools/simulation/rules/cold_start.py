"""Checks that the newest configuration becomes active after a cold start, whichever machine boots first.

Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.chronicle import Step
from standfast.devtools.simulation.rules import verdict
from standfast.ids import NodeId


def check_newest_config_wins(history: Sequence[Step]) -> verdict.Verdict:
    """C1: after all daemons have stopped, the newest file with which one restarts eventually becomes active.

    Unless operators have proposed another since or have put one there.
    """
    disks: dict[NodeId, int] = {}
    active: dict[NodeId, int] = {}
    up: set[NodeId] = set()
    newest = 0
    is_exempt = False
    for step in history:
        match step:
            case steps.InitialSetup():
                disks.update(step.disks)
            case steps.ConfigWrittenToDisk() | steps.BootConfigFetched():
                disks[step.nodeid] = step.version
                is_exempt |= isinstance(step, steps.ConfigWrittenToDisk) and step.by_hand
            case steps.DisklessFilesLost():
                disks[step.nodeid] = 0
            case steps.OperatorRequestSent(operation="update"):
                is_exempt = True
            case steps.ConfigActivatedOnNode():
                active[step.nodeid] = step.version
            case steps.DaemonUp(claim=steps.ClaimedIdentity.TRUE):
                if step.nodeid not in disks:
                    return verdict.make_unknown_verdict(
                        "C1", step.at_ms, f"what is on the disk of node {step.nodeid} is not known"
                    )
                up.add(step.nodeid)
                newest = max(newest, disks[step.nodeid])
            case steps.DaemonDown() | steps.PowerOff():
                up.discard(step.nodeid)
                active.pop(step.nodeid, None)
                if not up:
                    newest, is_exempt = 0, False
            case steps.RecoveryPeriodEnded() if not is_exempt:
                behind = next((n for n, version in sorted(active.items()) if version < newest), None)
                if behind is not None:
                    text = f"node {behind} uses version {active[behind]}, and {newest} was there when all started"
                    return verdict.make_broken_verdict("C1", step.at_ms, text)
            case _:
                pass
    return verdict.make_held_verdict("C1")
