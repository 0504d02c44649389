"""Checks that the quorum disk votes for one partition, and that a survivor keeps its votes. Pure."""

from collections.abc import Sequence

from standfast.devtools.simulation.chronicle import DiskClaimWritten, DiskVoteChanged, PowerOff, Step
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId

CLAIM_MS = 15_000  # for how long a claim can make another node yield: the disk's timeout, plus slow I/O


def check_one_partition_has_disk(history: Sequence[Step]) -> Verdict:
    """Q1: any two nodes that cast the disk's votes are in each other's membership."""
    voters: dict[NodeId, tuple[NodeId, ...]] = {}
    for step in history:
        if isinstance(step, PowerOff | DiskVoteChanged):
            voters.pop(step.nodeid, None)
        if isinstance(step, DiskVoteChanged) and step.casts:
            for other, members in voters.items():
                if other not in step.members or step.nodeid not in members:
                    text = f"the partitions {members} and {step.members} both have the quorum disk's votes"
                    return make_broken_verdict("Q1", step.at_ms, text)
            voters[step.nodeid] = step.members
    return make_held_verdict("Q1")


def check_survivor_keeps_disk(history: Sequence[Step]) -> Verdict:
    """Q2: a healthy node stops casting the disk's votes only if another partition has claimed them."""
    voters: set[NodeId] = set()
    contested_until_ms: dict[NodeId, int] = {}
    for step in history:
        match step:
            case DiskClaimWritten():
                contested_until_ms |= dict.fromkeys(step.excluded, step.at_ms + CLAIM_MS)
            case DiskVoteChanged(casts=True):
                voters.add(step.nodeid)
            case DiskVoteChanged(casts=False, is_healthy=True) if (
                step.nodeid in voters and step.at_ms > contested_until_ms.get(step.nodeid, 0)
            ):
                text = f"node {step.nodeid} gives up the quorum disk's votes without a rival"
                return make_broken_verdict("Q2", step.at_ms, text)
            case DiskVoteChanged(casts=False) | PowerOff():
                voters.discard(step.nodeid)
            case _:
                pass
    return make_held_verdict("Q2")
