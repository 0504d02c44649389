"""An operator who uses maintenance mode, and moves services without telling the cluster."""

from standfast.ids import ServiceName
from standfast.simulation.chronicle import ActualState, StoppedByHand
from standfast.simulation.machine import Machine
from standfast.simulation.trees import is_shared, list_exclusive_resources
from standfast.simulation.world import World


def switch_maintenance(world: World, machine: Machine, *, is_on: bool) -> None:
    """Ask a machine's daemon to turn maintenance mode on or off, if it responds."""
    if machine.is_daemon_responsive():
        world.send_operator_request(machine, world.operators.maintenance_request(machine, is_on=is_on))


def end_remaining_maintenance(world: World) -> bool:
    """Ask to end maintenance mode wherever it is on, and return whether it is on anywhere."""
    is_on = False
    for machine in world.machines.values():
        if world.scenario.maintenance and machine.daemon and machine.daemon.participant.own_work.is_suspended:
            is_on = True
            if not machine.daemon.participant.own_work.asked:
                switch_maintenance(world, machine, is_on=False)
    return is_on


def move_by_hand(world: World, service: ServiceName, target: Machine) -> None:
    """Move a service that runs as configured. The target needs neither a daemon nor a network."""
    machines = world.machines.values()
    source = next((m for m in machines if m.services.get(service) is ActualState.WHOLE), target)
    if not world.operators.may_work_by_hand or source is target or not target.powered:
        return
    moved = {
        name: one for name, one in source.resources.items() if one.service == service and not is_shared(name)
    }
    if any(m.disk != target.disk for m in machines) or moved.keys() != list_exclusive_resources(
        target.disk, service
    ):
        return
    world.counts["moves: by hand"] += 1
    world.time.log_line(f"operator moves {service} from {source.name} to {target.name}")
    for name in moved:
        world.chronicle.append(StoppedByHand(world.time.now_ms, source.nodeid, name))
        world.agents.resources.remove(source, name)
    for name, resource in moved.items():
        world.agents.resources.set_resource_state(target, name, resource)
