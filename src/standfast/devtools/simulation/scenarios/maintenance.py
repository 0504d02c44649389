"""Periods of maintenance with lost nodes, partitions, cold starts, updates and manual moves, also at their edges."""

from random import Random

from msgspec.structs import replace

from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Fault
from standfast.devtools.simulation.scenario import QUIET_MS, SETTLED_MS, Scenario, Scheduled
from standfast.devtools.simulation.scenarios.clones import draw_clone_scenario
from standfast.ids import NodeId

_DURATIONS_MS = (50, 2_000, 14_000, 45_000)
_GAPS_MS = (5, 100, 1_500, 6_000, 15_000)


def draw_maintenance_scenario(seed: int) -> Scenario:
    """Generate the scenario for a seed. Every fourth has clones and constraints, and no manual moves."""
    rng = Random(f"{seed} maintenance")
    nodes = rng.choice((2, 3, 3, 4))
    scenario = Scenario(
        seed=seed,
        nodes=nodes,
        services=3,
        post_fail_delay_s=rng.choice((0, 5)),
        two_node=nodes == 2,
        structural=seed % 4 == 1,
        schedule=(),
        faults_end_ms=0,
    )
    if seed % 4 == 0:
        scenario = draw_clone_scenario(seed)
    ids = [NodeId(n) for n in range(1, scenario.nodes + 1)]
    at_ms, schedule = SETTLED_MS, []
    for _ in range(rng.randint(1, 3)):
        for is_on in (True, False):
            at_ms += rng.randint(10_000, 50_000) if is_on else rng.choice(_GAPS_MS)
            if not is_on and scenario.policy is None and rng.random() < 0.4:
                schedule += _hide_services(at_ms, rng.choice(ids), scenario.services)
                at_ms += rng.choice((5, 50, 3_000))
            schedule.append(Scheduled(at_ms, faults.Maintain(rng.choice(ids), is_on)))
            if rng.random() < 0.3:
                schedule.append(Scheduled(at_ms + rng.randint(0, 150), _draw_fault(rng, scenario, ids)))
            at_ms += 2_000
            for _ in range(rng.randint(1, 8) if is_on else 0):
                at_ms += rng.choice(_GAPS_MS)
                schedule.append(Scheduled(at_ms, _draw_fault(rng, scenario, ids)))
    return replace(scenario, maintenance=True, schedule=tuple(schedule), faults_end_ms=at_ms + QUIET_MS)


def _hide_services(at_ms: int, node: NodeId, services: int) -> list[Scheduled]:
    """Move all services to a node, and isolate it."""
    moves = [Scheduled(at_ms, faults.MoveByHand(service, node)) for service in range(services)]
    return [*moves, Scheduled(at_ms, faults.Cut((node,), max(_DURATIONS_MS)))]


def _draw_fault(rng: Random, scenario: Scenario, ids: list[NodeId]) -> Fault:
    node, ms, service = rng.choice(ids), rng.choice(_DURATIONS_MS), rng.randrange(scenario.services)
    if scenario.policy is None and rng.random() < 0.35:
        return faults.MoveByHand(service, node)
    each_ms = tuple(rng.choice(_DURATIONS_MS) for _ in ids)
    choices: tuple[Fault, ...] = (
        faults.Crash(node, ms),
        faults.KillDaemon(node, ms),
        faults.KillAllDaemons(each_ms),
        faults.PowerCut(each_ms),
        faults.Cut((node,), ms),
        faults.Cut((node,), max(_DURATIONS_MS)),
        faults.Freeze(node, ms),
        faults.ServiceDies(service),
        faults.Restructure(node, rng.randrange(1_000))
        if scenario.structural
        else faults.UpdateFile(node, service, "change"),
    )
    return rng.choice(choices)
