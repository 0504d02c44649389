"""Operators who stop the whole cluster, start it again, and repair a stop that has failed."""

from collections.abc import Callable

from standfast.cluster.explanation.full_stop_status import describe_full_stop
from standfast.devtools.simulation.faults.fault import Ask
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.world import World
from standfast.services.state.record import ServiceState
from standfast.wire.control.full_stop import FullStop, StopPhase
from standfast.wire.operations import Operation

REMEDY_MS = 7_000  # the interval at which the operator reads the status
REMEDIES_MAX = 60


def stop_cluster(world: World, machine: Machine) -> None:
    """Ask a machine's daemon for a full stop, if it responds."""
    if machine.is_daemon_responsive():
        world.send_operator_request(machine, world.operators.stop_request(machine))


def start_cluster(world: World, machine: Machine) -> None:
    """Cancel a full stop through a machine's daemon, and start the daemons that have exited."""
    if machine.is_daemon_responsive() and _read_stop(machine):
        world.send_operator_request(machine, world.operators.cancel_stop_request(machine))
    for other in world.machines.values():
        if other.powered:
            world.start_daemon(other)


def end_remaining_stop(world: World, wait: Callable[[int], bool]) -> list[str]:
    """FS1: after the faults, a full stop ends by itself, or by the remedies of a status that says it has failed.

    Return the violations. Half of the seeds finish a failed stop, and the others cancel it.
    """
    stops: list[tuple[Machine, FullStop]] = []
    for _ in range(REMEDIES_MAX):
        if not (stops := [(m, stop) for m in world.machines.values() if (stop := _read_stop(m))]):
            return []
        if failed := [machine for machine, stop in stops if stop.phase == StopPhase.FAILED]:
            _apply_remedies(world, failed[0])
        if not wait(REMEDY_MS):
            break
    return [f"FS1 the full stop does not end on {m.name}: {stop.detail}" for m, stop in stops]


def _read_stop(machine: Machine) -> FullStop | None:
    return None if machine.daemon is None else describe_full_stop(machine.daemon.participant.session)


def _apply_remedies(world: World, machine: Machine) -> None:
    assert machine.daemon is not None
    session = machine.daemon.participant.session
    assert session.state is not None
    world.counts["full stops: repaired"] += 1
    if not session.quorate:
        for other in world.machines.values():
            world.power_on(other)
            world.start_daemon(other)
        return
    for record in session.state.services:
        if record.may_run_on and record.state in (ServiceState.FAILED, ServiceState.DISABLED):
            operation = Operation.CLEANUP if record.state is ServiceState.FAILED else Operation.DISABLE
            ask = Ask(machine.nodeid, operation, 0, None)
            world.send_operator_request(machine, world.operators.service_request(machine, ask, record.name))
    (stop_cluster if world.scenario.seed % 2 else start_cluster)(world, machine)
