"""Full stops during which agents fail or are slow, nodes are lost, and other operators give commands."""

from random import Random

from msgspec.structs import replace

from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Fault
from standfast.devtools.simulation.scenario import QUIET_MS, SETTLED_MS, Scenario, Scheduled
from standfast.devtools.simulation.scenarios.clones import draw_clone_scenario
from standfast.ids import NodeId
from standfast.wire.operations import Operation

_DURATIONS_MS = (50, 2_000, 14_000, 45_000)
_GAPS_MS = (20, 200, 1_500, 15_000)  # upper bounds


def draw_full_stop_scenario(seed: int) -> Scenario:
    """Generate the scenario for a seed. Every third has clones and constraints."""
    rng = Random(f"{seed} full stop")
    nodes = rng.choice((2, 3, 3, 4))
    scenario = Scenario(
        seed=seed,
        nodes=nodes,
        services=3,
        post_fail_delay_s=rng.choice((0, 5)),
        two_node=nodes == 2,
        schedule=(),
        faults_end_ms=0,
    )
    if seed % 3 == 0:
        scenario = draw_clone_scenario(seed)
    ids = [NodeId(n) for n in range(1, scenario.nodes + 1)]
    at_ms, schedule = SETTLED_MS, []
    for remaining in reversed(range(rng.randint(1, 3))):
        at_ms += rng.randint(10_000, 50_000)
        stop_fails, hangs, slow = rng.choice(((0, 0, 0), (100, 0, 0), (100, 0, 0), (0, 50, 0), (0, 0, 100)))
        schedule.append(
            Scheduled(at_ms, faults.AgentsFail(rng.choice(ids), 5_000, 0, stop_fails, hangs, slow))
        )
        schedule.append(Scheduled(at_ms, faults.StopCluster(rng.choice(ids))))
        for _ in range(rng.randint(0, 3)):
            at_ms += rng.randint(0, rng.choice(_GAPS_MS))
            schedule.append(Scheduled(at_ms, _draw_fault(rng, scenario, ids)))
        if remaining:
            at_ms += rng.randint(0, max(_GAPS_MS))
            schedule.append(Scheduled(at_ms, faults.StartCluster(rng.choice(ids))))
    return replace(scenario, schedule=tuple(schedule), faults_end_ms=at_ms + QUIET_MS)


def _draw_fault(rng: Random, scenario: Scenario, ids: list[NodeId]) -> Fault:
    node, ms, service = rng.choice(ids), rng.choice(_DURATIONS_MS), rng.randrange(scenario.services)
    choices: tuple[Fault, ...] = (
        faults.StopCluster(node),
        faults.StartCluster(node),
        faults.StartCluster(node),
        faults.Ask(
            node, rng.choice((Operation.CLEANUP, Operation.ENABLE, Operation.RELOCATE)), service, None
        ),
        faults.Crash(node, ms),
        faults.KillDaemon(node, ms),
        faults.KillAllDaemons(tuple(rng.choice(_DURATIONS_MS) for _ in ids)),
        faults.Cut((node,), ms),
        faults.Freeze(node, ms),
    )
    return rng.choice(choices)
