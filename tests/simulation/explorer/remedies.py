"""An operator who repairs the faults, and then does only what the status says."""

from collections.abc import Iterator

from tests.simulation.explorer.clusters import PRIMARY, list_resources
from tests.simulation.explorer.steps import list_repairs
from tests.simulation.explorer.world import ExploredWorld

from standfast.wire.health import RemedyOperation

DROPPED_UPDATE = "dropped-update"  # the warning asks the operator to repeat a change
SECOND_INSTANCE = "second-instance"  # the warning asks the operator to accept a plan that stops one
_VERBS = {
    RemedyOperation.CLEANUP: "cleanup",
    RemedyOperation.ENABLE: "enable",
    RemedyOperation.DISABLE: "disable",
    RemedyOperation.REPAIR: "convalesce",
    RemedyOperation.UNFREEZE: "unfreeze",
    RemedyOperation.UNLOCK: "unlock",
    RemedyOperation.CONFIRM_FENCING: "fence-confirm",
    RemedyOperation.FENCE_NODE: "fence",
    RemedyOperation.CHECK_FENCING: "fence-check",
    RemedyOperation.START_CLUSTER: "cluster-start",
    RemedyOperation.START_NODE: "node-start",
    RemedyOperation.UNSTANDBY: "unstandby",
    RemedyOperation.END_NODE_MAINTENANCE: "node-maintenance-off",
    RemedyOperation.END_MAINTENANCE: "maintenance-off",
}


def list_remedies(world: ExploredWorld) -> Iterator[str]:
    """Yield what the operator would try next, in order. Yield nothing if the cluster is healthy and idle."""
    yield from list_repairs(world)
    if world.console is None:
        yield "cluster-start"
    problems = world.problems
    for remedy in filter(None, (problem.remedy for problem in problems)):
        for target in remedy.targets or (remedy.node,):
            yield f"{_VERBS[remedy.operation]} {target.removeprefix('service:').removeprefix('node')}".strip()
    if any(problem.key.startswith(DROPPED_UPDATE) for problem in problems):
        yield "resource-move"
    if any(problem.key.startswith(SECOND_INSTANCE) for problem in problems):
        yield "maintenance-off-force"
        # That is refused while a deposed primary is still promoted, and the refusal asks to stop it by hand.
        primary = world.console.state.service(PRIMARY)
        for nodeid, machine in world.machines.items() if primary else ():
            if nodeid != primary.owner and machine.active & list_resources(machine.disk, PRIMARY):
                yield f"stop-by-hand {nodeid}"
    if problems or world.open_requests:
        yield "wait"
