"""Scenarios with a quorum disk, whose faults tend to coincide with those of nodes and links."""

from random import Random

from msgspec.structs import replace

from standfast.conf.messaging import QuorumDisk
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.scenario import (
    QUIET_MS,
    SETTLED_MS,
    Scenario,
    Scheduled,
    draw_fault,
    draw_scenario,
)
from standfast.devtools.simulation.scenarios.self_fencing import draw_self_fencing_scenario
from standfast.devtools.simulation.shared_disk import PathFault
from standfast.ids import NodeId

SELF_FENCING_SHARE = 0.3
TAKEOVER_SHARE = 0.3
DURATIONS_MS = (2_000, 5_000, 8_000, 11_000, 13_000, 30_000)


def draw_quorum_disk_scenario(seed: int) -> Scenario:
    """Add a quorum disk and its faults to a general or a self-fencing scenario."""
    rng = Random(f"{seed} quorum disk")
    base = draw_self_fencing_scenario(seed) if rng.random() < SELF_FENCING_SHARE else draw_scenario(seed)
    ids = [NodeId(n) for n in range(1, base.nodes + 1)]
    # corosync accepts neither vote changes beside a quorum device nor machines that are not configured.
    # A mistaken override is harmless only without the additional node faults.
    schedule = [
        s
        for s in base.schedule
        if not isinstance(s.fault, faults.AskVotes | faults.Stranger | faults.AskOverride)
    ]
    for _ in range(rng.randint(1, 4)):
        at_ms = rng.randint(SETTLED_MS, max(SETTLED_MS, base.faults_end_ms))
        kind = rng.choice((faults.Cut, faults.Cut, faults.Crash, faults.Freeze))
        schedule.append(Scheduled(at_ms, draw_fault(rng, kind, ids, base.services)))
        schedule += [
            Scheduled(at_ms + rng.randint(-3_000, 3_000), _draw_disk_fault(rng, ids))
            for _ in range(rng.randint(0, 3))
        ]
    if rng.random() < TAKEOVER_SHARE:
        schedule += _draw_takeover(rng, ids, base.faults_end_ms)
    schedule.sort(key=lambda scheduled: scheduled.at_ms)
    fence_disks = (
        () if base.fence_disks and rng.random() < 0.3 else base.fence_disks
    )  # two nodes can do without
    disk = QuorumDisk(label="qd", votes=rng.choice((1, base.nodes - 1)), master_wins=rng.random() < 0.3)
    return replace(
        base,
        two_node=False,
        votes=(),
        silent_votes=disk.votes,
        quorum_disk=disk,
        fence_disks=fence_disks,
        schedule=tuple(schedule),
        faults_end_ms=max(base.faults_end_ms, schedule[-1].at_ms + 2 * QUIET_MS),
    )


def _draw_takeover(rng: Random, ids: list[NodeId], at_ms: int) -> list[Scheduled]:
    """Impair each side of a long split in turn, and stall its qdiskd near the end of its lease, while the other waits."""
    sides = tuple(ids[: len(ids) // 2]), tuple(ids[len(ids) // 2 :])
    schedule = [
        Scheduled(at_ms, faults.Cut(sides[0], 60_000)),
        Scheduled(at_ms, faults.FencingFails(60_000, 100, 0, 0)),
    ]
    for side, start_ms in zip(sides, (at_ms + 15_000, at_ms + 40_000), strict=True):
        schedule += (
            Scheduled(
                start_ms, faults.QuorumDiskFails(side, PathFault.HANG_REPLIES, rng.randint(5_000, 6_500))
            ),
            Scheduled(start_ms + 1_500, faults.QuorumDiskFails(side, PathFault.FAIL_WRITES, 15_000)),
            Scheduled(start_ms + rng.choice((6_000, 9_800, 11_000)), faults.QdiskdStalls(side, 8_000)),
        )
    return schedule


def _draw_disk_fault(rng: Random, ids: list[NodeId]) -> faults.Fault:
    nodeids, ms = tuple(rng.sample(ids, rng.choice((1, 1, len(ids))))), rng.choice(DURATIONS_MS)
    choices: list[faults.Fault] = [faults.QuorumDiskFails(nodeids, how, ms) for how in PathFault]
    return rng.choice([*choices, faults.QdiskdStalls(nodeids, ms), faults.HeuristicFails(nodeids, ms)])
