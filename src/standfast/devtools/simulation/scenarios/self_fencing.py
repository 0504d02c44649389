"""Scenarios for fence_disk and watchdog leases: disk faults, mixed with node and network faults that outlast a fencing."""

from collections.abc import Iterator
from random import Random

from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.scenario import Scenario, Scheduled, draw_fault
from standfast.devtools.simulation.shared_disk import PathFault
from standfast.ids import NodeId

SINGLE_EVENT = "single event"  # the scene for S18, to which no other fault may be added


def draw_self_fencing_scenario(seed: int) -> Scenario:
    """Generate the scenario for a seed."""
    rng = Random(f"{seed} self-fencing")
    if seed % 5 == 0:
        return _draw_ordinary_event(seed, rng)
    ids = [NodeId(n + 1) for n in range(rng.choice((2, 2, 3, 4)))]
    has_only_disk_faults, at_ms, schedule = rng.random() < 0.1, 28_000, []  # after the slowest boot
    for _ in range(rng.choice((2, 4, 6))):
        node = rng.choice(ids)  # several faults hit the same node
        for _ in range(rng.randint(1, 4)):
            at_ms += rng.choice((10, 500, 3_000, 7_000))
            draw = _draw_disk_fault if has_only_disk_faults or rng.random() < 0.4 else _draw_node_fault
            schedule.append(Scheduled(at_ms, draw(rng, node, ids)))
        at_ms += rng.choice((0, 10_000, 30_000))
    has_maintenance = seed % 5 == 1 and len(ids) > 2 and not has_only_disk_faults
    if has_maintenance:
        schedule = sorted([*schedule, *_draw_maintenance(rng, ids, schedule)], key=lambda step: step.at_ms)
    return Scenario(
        seed=seed,
        nodes=len(ids),
        services=3,
        two_node=len(ids) == 2,
        post_join_delay_s=30 if has_only_disk_faults else rng.choice((6, 30)),
        scene="self-fencing",
        fence_disks=() if has_maintenance else _draw_disks(rng, ids),
        schedule=tuple(schedule),
        faults_end_ms=at_ms + 40_000,
    )


def _draw_ordinary_event(seed: int, rng: Random) -> Scenario:
    """Generate a lossy link or a shutdown of all nodes, without any other fault."""
    ids = [NodeId(n + 1) for n in range(rng.choice((3, 3, 4, 5)))]
    fault: faults.Fault
    if seed % 2:
        ms = rng.choice((10_000, 40_000, 90_000))
        fault = faults.LossyLink(rng.choice(ids), rng.choice((40, 60, 90)), ms)
    else:
        stop_ms = rng.choice((0, 60_000, 180_000))
        ms = 4 * stop_ms + 40_000
        delays_ms = tuple(rng.choice((0, rng.randrange(100), rng.randrange(10_000))) for _ in ids)
        fault = faults.ShutDown(delays_ms, tuple(rng.sample(ids, rng.randint(1, len(ids)))), stop_ms, ms)
    at_ms = rng.randint(28_000, 31_000)
    schedule = [Scheduled(at_ms, fault)]
    if rng.random() < 0.3:
        schedule.insert(0, Scheduled(at_ms - 3_000, faults.Maintain(rng.choice(ids), is_on=True)))
    return Scenario(
        seed=seed,
        nodes=len(ids),
        services=rng.randint(1, 3),
        post_join_delay_s=30,
        scene=SINGLE_EVENT,
        fence_disks=(),
        schedule=tuple(schedule),
        faults_end_ms=at_ms + ms + 40_000,
    )


def _draw_maintenance(rng: Random, ids: list[NodeId], schedule: list[Scheduled]) -> Iterator[Scheduled]:
    """Yield requests that enter maintenance mode, and that end it just before a node is cut off."""
    yield Scheduled(26_000, faults.Maintain(rng.choice(ids), is_on=True))
    for number, step in enumerate(rng.sample(schedule, min(4, len(schedule)))):
        yield Scheduled(step.at_ms, faults.Maintain(rng.choice(ids), is_on=number % 2 == 1))
        if number % 2 == 0:
            yield Scheduled(step.at_ms + rng.randrange(1_500), faults.Cut((rng.choice(ids),), 70_000))


def _draw_disks(rng: Random, ids: list[NodeId]) -> tuple[int, ...]:
    return tuple(rng.sample(range(3), rng.randint(len(ids) == 2, 3)))


def _draw_disk_fault(rng: Random, node: NodeId, ids: list[NodeId]) -> faults.Fault:
    return faults.FenceDisksFail(
        tuple(ids) if rng.random() < 0.2 else (node,),
        tuple(rng.sample(range(3), rng.choice((1, 2, 3, 3)))),
        rng.choice(tuple(PathFault)),
        rng.choice((4_000, 12_000, 25_000, 60_000)),
    )


def _draw_node_fault(rng: Random, node: NodeId, ids: list[NodeId]) -> faults.Fault:
    choices: tuple[faults.Fault, ...] = (
        *(faults.Cut((node,), ms) for ms in (8_000, 45_000, 90_000)),
        faults.Crash(node, rng.choice((50, 15_000))),
        faults.Freeze(node, rng.choice((1_500, 4_000, 30_000))),
        faults.KillDaemon(node, rng.choice((100, 9_000, 14_000))),
        faults.ChangeFenceDisks(rng.choice(ids), _draw_disks(rng, ids)),
        draw_fault(rng, rng.choice((faults.PowerCut, faults.LeaveOrderly, faults.Aimed, faults.Ask)), ids, 3),
    )
    return rng.choice(choices)
