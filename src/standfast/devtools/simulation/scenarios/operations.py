"""Adds defects, bans, edits, restarts and manual work to a scenario of any kind: amid its faults, and after them."""

from random import Random

from msgspec.structs import replace

from standfast.devtools.simulation.config.configs import FIRST_GUEST
from standfast.devtools.simulation.config.policy_configs import DURABLE, SERVICES_MAX
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Edit, Fault, IdleOperation, ManualWork
from standfast.devtools.simulation.scenario import SETTLED_MS, Scenario, Scheduled
from standfast.devtools.simulation.scenarios.self_fencing import SINGLE_EVENT
from standfast.ids import NodeId
from standfast.wire.operations import Operation

AWAY_MS = (50, 300, 800)  # of a daemon that restarts; within post_join_delay on the fastest clock
EVERY = 4  # one in so many seeds gets operations

_AMID_FAULTS: dict[type[IdleOperation], int] = {
    faults.Defect: 8,
    faults.EditService: 10,
    faults.BanService: 4,
}
_WEIGHTS: dict[type[IdleOperation], int] = {
    **_AMID_FAULTS,
    faults.RestartDaemons: 7,
    faults.Suspend: 7,
    faults.Ask: 8,
    faults.InstanceDies: 6,
    faults.Crash: 3,
    faults.Drain: 2,
    faults.Restructure: 3,
    faults.SetAttribute: 1,
    faults.ReplaceNode: 3,
    faults.ConfirmStop: 2,
}
_EDITS = tuple(edit for edit in Edit if edit not in (Edit.FAILBACK_DELAY, Edit.REQUIRES))
_REQUESTS = (
    *3 * (Operation.RELOCATE,),
    Operation.RESTART,
    Operation.DISABLE,
    Operation.ENABLE,
    Operation.FREEZE,
)


def draw_operations_scenario(seed: int) -> Scenario:
    """Generate a cluster with clones and constraints that has no other faults than its operations."""
    rng = Random(f"{seed} idle")
    nodes = rng.choice((2, 3, 3, 4))
    scenario = Scenario(
        seed=seed,
        nodes=nodes,
        services=rng.randint(2, SERVICES_MAX - 2),
        two_node=nodes == 2,
        structural=True,
        policy=seed,
        faults_end_ms=SETTLED_MS,
    )
    operations = _draw_operations(rng, scenario, _WEIGHTS, 10)
    # Whatever the operations have left in the state must survive a restart.
    restart = faults.RestartDaemons(
        tuple(NodeId(n + 1) for n in range(nodes)), tuple(rng.choices(AWAY_MS, k=nodes))
    )
    return replace(scenario, operations=(*operations, restart, *_draw_procedure(rng, scenario)))


def add_operations(scenario: Scenario) -> Scenario:
    """Return the scenario, for some seeds with more kinds of faults in its schedule and with operations after it."""
    rng = Random(f"{scenario.seed} operations")
    if scenario.operations or scenario.scene == SINGLE_EVENT or rng.randrange(EVERY):
        return scenario
    schedule = list(scenario.schedule)
    for scheduled in scenario.schedule:
        match scheduled.fault:
            case faults.Maintain() | faults.Ask(operation=Operation.FREEZE | Operation.UNFREEZE) if (
                rng.random() < 0.3
            ):
                schedule.append(
                    Scheduled(
                        scheduled.at_ms + rng.randint(1, 200), faults.AbandonRequests(scheduled.fault.nodeid)
                    )
                )
            case _:
                pass
    is_timed = (
        scenario.wires is not None
    )  # client outages are measured, so nothing else may keep a service down
    for fault in _draw_operations(rng, scenario, _AMID_FAULTS, 0 if is_timed else rng.choice((0, 1, 3))):
        assert isinstance(fault, Fault)
        schedule.append(Scheduled(rng.randint(0, scenario.faults_end_ms), fault))
    return replace(
        scenario,
        schedule=tuple(sorted(schedule, key=lambda scheduled: scheduled.at_ms)),
        operations=(
            *_draw_operations(rng, scenario, _WEIGHTS, rng.randint(2, 5)),
            *_draw_procedure(rng, scenario),
        ),
    )


def _draw_procedure(rng: Random, scenario: Scenario) -> tuple[IdleOperation, ...]:
    """Draw a delayed failback, a rollback, or a fault while a node is in maintenance or standby."""
    ids = [NodeId(n) for n in range(1, scenario.nodes + 1)]
    node, target = rng.choice(ids), rng.choice(ids)
    service = rng.randrange(scenario.services) + FIRST_GUEST * scenario.guests
    match rng.choice(("failback", "rollback", "maintenance", "standby")):
        case "failback":
            edit = faults.EditService(node, service, Edit.FAILBACK_DELAY, ids.index(target))
            return edit, faults.Crash(target, 3_000)
        case "rollback":
            return (faults.RollBack(node, service),)
        case mode:
            choices: list[faults.Crash | faults.Cut | faults.KillAllDaemons | faults.LeaveOrderly] = [
                faults.Crash(rng.choice(ids), 3_000),
                faults.Cut((target,), 20_000),
                faults.KillAllDaemons(tuple(AWAY_MS[0] for _ in ids)),
                faults.LeaveOrderly(target, 5_000),
            ]
            return (faults.MaintainNode(node, target, mode == "standby", rng.choice(choices)),)


def _draw_operations(
    rng: Random, scenario: Scenario, weights: dict[type[IdleOperation], int], count: int
) -> tuple[IdleOperation, ...]:
    """Draw operations. Half of them concern the same service, so that they interact."""
    favourite = rng.randrange(scenario.services)
    return tuple(
        _draw_operation(rng, kind, scenario, rng.choice((favourite, rng.randrange(scenario.services))))
        for kind in rng.choices(list(weights), list(weights.values()), k=count)
    )


def _draw_operation(
    rng: Random, kind: type[IdleOperation], scenario: Scenario, service: int
) -> IdleOperation:
    ids = [NodeId(n) for n in range(1, scenario.nodes + 1)]
    node, target, number = rng.choice(ids), rng.choice(ids), rng.randrange(1_000)
    service += FIRST_GUEST * scenario.guests
    match kind:
        case faults.Defect:
            nodes = rng.sample(ids, rng.choice((1, len(ids) - 1, len(ids))))
            return faults.Defect(
                service, tuple(sorted(nodes)), rng.choice(("start", "start", "start", "stop", "promote"))
            )
        case faults.EditService:
            edits = [edit for edit in _EDITS if scenario.structural or edit is not Edit.RENAME]
            return faults.EditService(node, service, rng.choice(edits), number)
        case faults.BanService:
            return faults.BanService(node, service, target, is_for_primary=rng.random() < 0.5)
        case faults.Suspend:
            work = rng.choice((*ManualWork, ManualWork.SWITCH, ManualWork.SWITCH))
            return faults.Suspend(node, service, target, is_freeze=rng.random() < 0.5, work=work)
        case faults.Ask:
            operation = rng.choice(_REQUESTS)
            return faults.Ask(node, operation, service, target if operation is Operation.RELOCATE else None)
        case faults.InstanceDies:
            return faults.InstanceDies(node, number)
        case faults.Crash:
            return faults.Crash(node, 3_000)
        case faults.Drain:
            return faults.Drain(node, target, drained=rng.random() < 0.6)
        case faults.Restructure if scenario.structural:
            return faults.Restructure(node, number)
        case faults.SetAttribute:
            return faults.SetAttribute(node, DURABLE, rng.choice("01"))
        case faults.ConfirmStop if scenario.policy is not None or not scenario.structural:  # no shared mounts
            return faults.ConfirmStop(node)
        case faults.ReplaceNode if len(ids) > 3 and not scenario.silent_votes and not scenario.votes:
            return faults.ReplaceNode(node, by_restore=rng.random() < 0.7, confirms_off=number % 3 == 0)
        case _:
            restarted = tuple(ids) if rng.random() < 0.75 else (node,)
            # If all restart, one that misses post_join_delay is fenced.
            delays = AWAY_MS if scenario.post_join_delay_s else AWAY_MS[:1]
            return faults.RestartDaemons(restarted, tuple(rng.choice(delays) for _ in restarted))
