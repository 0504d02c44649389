"""Scenarios that mix services with and without requires="quorum", and change them while nodes are lost and unfenced."""

from random import Random

from standfast.devtools.simulation.config.structural_edits import SERVICES_MAX
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Fault
from standfast.devtools.simulation.scenario import QUIET_MS, SETTLED_MS, Scenario, Scheduled
from standfast.devtools.simulation.scenarios.structural import GAPS_MS, WEIGHTS, draw_operation
from standfast.ids import NodeId

_WEIGHTS: dict[type[Fault], int] = WEIGHTS | {
    faults.EditService: 25,
    faults.Ask: 10,
    faults.Cut: 20,
    faults.CutLink: 3,
    faults.Freeze: 10,
    faults.FencingFails: 8,
    faults.AskOverride: 2,
    faults.Aimed: 10,
}
_UPDATE_MOMENTS = (
    faults.Moment.ACTIVATE_CONFIG,
    faults.Moment.WRITE_CONFIG,
    faults.Moment.FINISH_DISTRIBUTION,
)


def draw_requires_quorum_scenario(seed: int) -> Scenario:
    """Generate the scenario for a seed. Half of the clusters have no fence device."""
    rng = Random(f"{seed} requires")
    ids = [NodeId(n) for n in range(1, rng.choice((2, 3)) + 1)]
    weights = [weight * rng.choice((0.01, 0.3, 1, 1, 3)) for weight in _WEIGHTS.values()]
    at_ms, schedule = SETTLED_MS, []
    if rng.random() < 0.25:  # a single fault, for which rule V2 requires a failover
        schedule.append(Scheduled(4 * SETTLED_MS, faults.Crash(rng.choice(ids), 30_000)))
        at_ms = 5 * SETTLED_MS
    for kind in rng.choices(list(_WEIGHTS), weights, k=rng.choice((8, 16, 32))):
        at_ms += rng.choice(GAPS_MS)
        schedule.append(Scheduled(at_ms, _draw_fault(rng, kind, ids)))
    return Scenario(
        seed=seed,
        nodes=len(ids),
        services=rng.randint(2, 3),
        two_node=len(ids) == 2,
        structural=True,
        quorum_services=rng.randint(1, 3),
        has_fence_device=rng.random() < 0.5,
        schedule=tuple(schedule),
        faults_end_ms=at_ms + QUIET_MS,
    )


def _draw_fault(rng: Random, kind: type[Fault], ids: list[NodeId]) -> Fault:
    match kind:
        case faults.EditService:
            return faults.EditService(rng.choice(ids), rng.randrange(SERVICES_MAX), faults.Edit.REQUIRES, 0)
        case faults.FencingFails:
            return faults.FencingFails(60_000, fails=100, slow=0)
        case faults.Aimed if rng.random() < 0.6:  # the nodes may be left with different configurations
            whom = rng.choice((faults.Whom.ACTOR, faults.Whom.OTHER))
            blow = rng.choice(
                (faults.Blow.CUT_OFF, faults.Blow.CUT_OFF, faults.Blow.FREEZE, faults.Blow.KILL)
            )
            return faults.Aimed(rng.choice(_UPDATE_MOMENTS), 0, whom, rng.choice((0, 3, 25)), blow, 15_000)
        case _:
            return draw_operation(rng, kind, ids)
