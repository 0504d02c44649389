"""After the faults of a structural run, an operator removes the obstacles that only an operator can remove."""

from standfast.cluster.state import ClusterState
from standfast.services.record import ServiceState
from standfast.simulation.chronicle import DecisionsSeen
from standfast.simulation.fault import Ask, Drain
from standfast.simulation.structured_services import remove_unknown_resources
from standfast.simulation.world import World
from standfast.wire.operations import Operation


def clean_up(world: World, state: ClusterState) -> None:
    """Record the decisions in effect; then undrain, unfreeze, stop what has failed, and remove what has no agent."""
    machine, operators = next(iter(world.machines.values())), world.operators
    in_effect = (
        *(("freeze", record.name) for record in state.services if record.frozen),
        *(("drain", f"node{drain.nodeid}") for drain in state.drained),
    )
    subjects = (*(s.name for s in state.config.rm.services), *(node.name for node in state.config.nodes))
    world.chronicle.append(DecisionsSeen(world.time.now_ms, subjects, in_effect))
    for drain in state.drained:
        world.ask(
            machine, operators.drain_request(machine, Drain(machine.nodeid, drain.nodeid, drained=False))
        )
    for record in state.services:
        is_stuck = record.state in (ServiceState.FAILED, ServiceState.DISABLED) and record.may_run_on
        if record.frozen or (is_stuck and record.name in world.agents.stuck):
            ask = Ask(machine.nodeid, Operation.UNFREEZE if record.frozen else Operation.DISABLE, 0, None)
            world.ask(machine, operators.service_request(machine, ask, record.name))
    if remove_unknown_resources(state.config).rm != state.config.rm:
        world.ask(machine, operators.config_request(machine, remove_unknown_resources))
