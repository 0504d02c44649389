"""The orderly shutdown of machines, as by a UPS: the daemon is told to exit, and the power goes off when it has."""

from functools import partial

from standfast.cluster.fencing.fence_lease import must_stay_armed
from standfast.cluster.leave_delay import choose_exit_order_wait_ms
from standfast.cluster.participant import compute_permission
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.faults.fault import ShutDown
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.world import World
from standfast.node.control.membership_handler import can_leave_gracefully

POLL_MS = 200


def shut_down_machines(world: World, fault: ShutDown) -> None:
    """Shut all machines down, and switch them on again later."""
    world.chronicle.append(steps.ShutdownBegan(world.time.now_ms))
    for delay_ms, machine in zip(fault.delays_ms, world.machines.values(), strict=True):
        machine.stop_ms = fault.stop_ms if machine.nodeid in fault.slow else 0
        world.time.call_in(delay_ms, partial(_shut_down, world, machine))
        world.time.call_in(fault.off_ms, partial(_switch_on, world, machine))


def _shut_down(world: World, machine: Machine) -> None:
    daemon = machine.daemon

    def power_off_after_exit() -> None:
        if machine.daemon is daemon and daemon is not None:
            world.time.call_in(POLL_MS, power_off_after_exit)
        else:
            world.power_off(machine)

    if daemon is not None and can_leave_gracefully(daemon.participant):
        world.send_operator_request(machine, world.operators.leave_request(machine))
    elif daemon is not None:  # this does not model that an armed node keeps its lease in maintenance mode
        world.chronicle.append(steps.ConditionsChanged(world.time.now_ms, (machine.nodeid,)))
        daemon.is_ending = True
        wait_ms = choose_exit_order_wait_ms(
            daemon.participant.session, compute_permission(daemon.participant)
        )
        daemon.services.stop_for_exit(wait_ms, partial(_exit_alone, world, machine, daemon))
    power_off_after_exit()


def _exit_alone(world: World, machine: Machine, daemon: Daemon) -> None:
    assert world.self_fencing is not None
    if not must_stay_armed(daemon.participant, is_leaving=True):
        world.self_fencing.disarm(machine)
    world.kill_daemon(machine)


def _switch_on(world: World, machine: Machine) -> None:
    machine.stop_ms = 0
    world.power_on(machine)
