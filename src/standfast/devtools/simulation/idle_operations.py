"""Carries out a scenario's operations one at a time, each on an idle cluster, and checks the placement after each."""

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, is_primary
from standfast.conf.model import Cluster
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation import maintenance
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import IdleOperation, ManualWork
from standfast.devtools.simulation.faults.fault_effects import (
    inject_fault,
    select_target_service,
    start,
    start_everything,
)
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.world import World
from standfast.ids import ServiceName
from standfast.services.state.handover import Handovers
from standfast.services.state.proposal import ServiceRequest
from standfast.services.state.record import ServiceState
from standfast.wire.attributes import AttributeKind
from standfast.wire.bans import list_bans
from standfast.wire.control.maintenance import MaintenanceAction
from standfast.wire.operations import Operation

RETRY_MS = 61_000  # the longest retry interval of the cluster, on a clock with normal speed
PATIENCE_MS = 300_000  # until a cluster must be idle, with every service where it can run
VARIANT_MS = 2_500  # shifts the next operation against the cluster's retries
LOOK_MS = 1_000
RESTART_MS = 7_000  # interval for restarting daemons and machines that are down


class UnsettledError(Exception):
    """The cluster has not become idle, or its placement is wrong. The arguments are the violations."""


class IdleOperations:
    """The phase of a run between its faults and its final recovery, during which only the defects persist."""

    def __init__(self, world: World, advance: Callable[[int], bool]) -> None:
        """`advance` lets that many milliseconds pass, and returns False on a livelock."""
        self._world = world
        self._advance = advance

    def run(self) -> list[str]:
        """Carry out all operations, end the defects, and return the violations."""
        world = self._world
        try:
            state = self._repeat_failed_stops(self._settle())
            for machine in world.machines.values():
                if machine.disk != state.config:  # an operator discards a file that has drifted
                    world.disks.replace_config_manually(machine, state.config)
            for operation in world.scenario.operations:
                world.chronicle.append(steps.OperationBegan(world.time.now_ms))
                self._perform(operation, state)
                state = self._settle()
            if world.agents.defects.exist(state.config):
                self._wait(2 * RETRY_MS)
                self._settle()
        except UnsettledError as error:
            return list(error.args)
        finally:
            world.chronicle.append(steps.OperationsEnded(world.time.now_ms))
        return []

    def _repeat_failed_stops(self, state: ClusterState) -> ClusterState:
        """Disable what failed to stop during the faults. A new daemon would repeat that stop, and now succeed."""
        stuck = [
            r.name
            for r in state.services
            if r.may_run_on and r.owner is None and r.name in self._world.agents.stuck
        ]
        for name in stuck:
            self._ask(next(iter(self._world.machines.values())), Operation.DISABLE, name)
        return self._settle() if stuck else state

    def _settle(self) -> ClusterState:
        """Wait until the cluster is idle, no retry can succeed, and every service runs where it can."""
        world = self._world
        deadline_ms = world.time.now_ms + PATIENCE_MS
        while True:
            state = self._await_idle(may_repair=True)
            placement = world.policy.read_placement(state, world.machines.values())
            violations = list(
                placement.iter_violations(partial(world.agents.defects.prevent_start, state.config))
            )
            if not violations:
                return state
            if world.time.now_ms >= deadline_ms:
                raise UnsettledError(*violations)
            self._wait(RESTART_MS)

    def _await_idle(self, *, may_repair: bool = False) -> ClusterState:
        """Wait until the cluster is idle. With `may_repair`, start what is down, and end what blocks it."""
        world = self._world
        for waited_ms in range(0, PATIENCE_MS, LOOK_MS):
            self._wait(LOOK_MS)
            if may_repair and waited_ms % RESTART_MS == RESTART_MS - LOOK_MS:
                start_everything(world)
                maintenance.end_remaining_maintenance(world)
                self._unfreeze_awaited_services()
            if (state := world.idleness.look()) is not None and not (may_repair and state.maintenance):
                return state
        raise UnsettledError(f"L6 at {world.time.now_ms} ms: the cluster does not become idle")

    def _unfreeze_awaited_services(self) -> None:
        """Do as the status says if a request waits for a start that needs the old resources of a frozen service."""
        machine = next(iter(self._world.machines.values()))
        if machine.daemon is None or (state := machine.daemon.participant.session.state) is None:
            return
        names = (request.service for request in state.requests if isinstance(request, ServiceRequest))
        for record in filter(None, map(state.service, names)):
            for holder in Handovers(state.services).find_holders(record):
                if holder.frozen:
                    self._ask(machine, Operation.UNFREEZE, get_configured_name(holder.name))

    def _wait(self, ms: int) -> None:
        if not self._advance(ms):
            raise UnsettledError(f"L2 at {self._world.time.now_ms} ms: livelock")

    def _perform(self, operation: IdleOperation, state: ClusterState) -> None:
        world = self._world
        if isinstance(operation, faults.Fault):
            inject_fault(world, operation)
            world.idleness.postpone(0)
            if isinstance(operation, faults.EditService) and operation.edit is faults.Edit.RENAME:
                self._check_rename(state)
            return
        world.idleness.postpone(0)
        world.counts[f"faults: {type(operation).__name__}"] += 1
        world.time.log_line(f"OPERATION {operation}")
        match operation:
            case faults.RestartDaemons():
                for nodeid, ms in zip(operation.nodeids, operation.away_ms, strict=True):
                    if not operation.is_skipped:
                        inject_fault(world, faults.KillDaemon(nodeid, ms))
                world.idleness.postpone(max(operation.away_ms) + operation.variant * VARIANT_MS)
                world.vary_delays(operation.variant)
            case faults.Suspend(is_freeze=True):
                self._work_during_freeze(operation)
            case faults.Suspend():
                self._work_during_maintenance(operation)
            case faults.MaintainNode():
                self._maintain_node(operation, state)
            case faults.RollBack():
                self._roll_back(operation, state.config)
            case faults.ConfirmStop():
                for record in state.services:
                    if record.failed_stop and not record.frozen and not is_primary(record.name):
                        maintenance.stop_by_hand(world, record.name)
                        self._ask(world.machines[operation.nodeid], Operation.CONFIRM_STOPPED, record.name)
            case faults.ReplaceNode(by_restore=True):
                self._restore_without(operation, state.config)
            case faults.ReplaceNode():
                self._remove_and_add(world.machines[operation.nodeid], state.config)

    def _maintain_node(self, operation: faults.MaintainNode, before: ClusterState) -> None:
        """Inject a fault during a node's maintenance or standby. The end of maintenance must end its freezes."""
        world = self._world
        self._switch_node(operation, is_on=True)
        inject_fault(world, operation.fault)
        world.idleness.postpone(operation.fault.ms if isinstance(operation.fault, faults.Cut) else 0)
        self._await_idle(may_repair=True)
        after = self._switch_node(operation, is_on=False)
        if kept := _list_frozen(after) - _list_frozen(before):
            raise UnsettledError(
                f"O3 at {world.time.now_ms} ms: {min(kept)} stays frozen after the maintenance of its node"
            )

    def _switch_node(self, operation: faults.MaintainNode, *, is_on: bool) -> ClusterState:
        world, machine = self._world, self._world.machines[operation.nodeid]
        if operation.is_standby:
            inject_fault(world, faults.Drain(operation.nodeid, operation.target, drained=is_on))
        else:
            request = world.operators.node_maintenance_request(machine, operation.target, is_on=is_on)
            world.send_operator_request(machine, request)
        return self._await_idle(may_repair=True)

    def _roll_back(self, operation: faults.RollBack, config: Cluster) -> None:
        world, machine = self._world, self._world.machines[operation.nodeid]
        inject_fault(
            world, faults.EditService(operation.nodeid, operation.service, faults.Edit.BAD_CHANGE, 0)
        )
        self._await_idle(may_repair=True)
        self._propose_again(machine, config)

    def _propose_again(self, machine: Machine, config: Cluster) -> None:
        """Propose an earlier configuration as the next version."""
        request = self._world.operators.config_request(
            machine, lambda active: replace(config, config_version=active.config_version + 1)
        )
        self._world.send_operator_request(machine, request)

    def _work_during_freeze(self, operation: faults.Suspend) -> None:
        world = self._world
        machine, name = world.machines[operation.nodeid], select_target_service(world, operation.service)
        self._ask(machine, Operation.FREEZE, name)
        self._await_idle(may_repair=True)
        if world.operators.has_last_request_succeeded():
            self._work_by_hand(operation, name)
        self._ask(machine, Operation.UNFREEZE, name)

    def _work_during_maintenance(self, operation: faults.Suspend) -> None:
        world = self._world
        machine = world.machines[operation.nodeid]
        if not self._enter_maintenance(machine):
            return
        self._work_by_hand(operation, select_target_service(world, operation.service))
        world.send_operator_request(
            machine, world.operators.maintenance_request(machine, MaintenanceAction.PROBE)
        )
        state = self._await_idle()
        maintenance.switch_maintenance(world, machine, is_on=False)
        world.plans.show_maintenance_plan(state)

    def _enter_maintenance(self, machine: Machine) -> bool:
        maintenance.switch_maintenance(self._world, machine, is_on=True)
        self._await_idle()
        return self._world.operators.may_work_by_hand

    def _work_by_hand(self, operation: faults.Suspend, name: ServiceName) -> None:
        world = self._world
        match operation.work:
            case ManualWork.SWITCH if world.agents.database is None:
                maintenance.switch_over_by_hand(world, name, world.machines[operation.target])
                maintenance.move_by_hand(world, name, world.machines[operation.target])
            case ManualWork.STOP_PART:
                maintenance.stop_part_by_hand(world, name)
            case ManualWork.ABANDON if operation.target != operation.nodeid:
                self._abandon_resumption(operation, name)
            case ManualWork.RESTART_DAEMONS:
                inject_fault(world, faults.KillAllDaemons(tuple(500 for _ in world.machines)))
            case _:
                return
        self._await_idle()

    def _abandon_resumption(self, operation: faults.Suspend, name: ServiceName) -> None:
        """Ask to resume while the answer has to wait for a daemon, and kill the command. Nothing may resume later."""
        world = self._world
        machine = world.machines[operation.nodeid]
        inject_fault(world, faults.KillDaemon(operation.target, 2 * LOOK_MS))
        if operation.is_freeze:
            self._ask(machine, Operation.UNFREEZE, name)
        else:
            maintenance.switch_maintenance(world, machine, is_on=False)
        self._wait(LOOK_MS)
        if maintenance.abandon_requests(world, machine):
            state = self._await_idle()
            is_frozen = any(r.frozen for r in state.services if get_configured_name(r.name) == name)
            if not (is_frozen if operation.is_freeze else state.maintenance):
                raise UnsettledError(
                    f"O3 at {world.time.now_ms} ms: management resumes after its command was killed"
                )

    def _check_rename(self, before: ClusterState) -> None:
        """Wait for a rename. The service must stay disabled, frozen and banned as it was."""
        after = self._await_idle(may_repair=True)
        old, new = ({service.name for service in state.config.rm.services} for state in (before, after))
        for name, new_name in zip(old - new, new - old, strict=False):
            if lost := _list_decisions(before, name) - _list_decisions(after, new_name):
                raise UnsettledError(
                    f"O3 at {self._world.time.now_ms} ms: {name} was renamed, and is no longer {min(lost)}"
                )

    def _ask(self, machine: Machine, operation: Operation, name: ServiceName) -> None:
        ask = faults.Ask(machine.nodeid, operation, 0, None)
        self._world.send_operator_request(machine, self._world.operators.service_request(machine, ask, name))

    def _restore_without(self, operation: faults.ReplaceNode, config: Cluster) -> None:
        """Restore a file without a node whose services keep running, resume management, and restore the node."""
        world = self._world
        omitted = world.machines[operation.nodeid]
        others = [machine for machine in world.machines.values() if machine is not omitted]
        if not self._enter_maintenance(others[0]):
            return
        self._restart_with(others, _omit_node(config, omitted))
        self._wait(RESTART_MS)
        if operation.confirms_off:
            world.power_off(omitted)
            self._wait(RESTART_MS)
            inject_fault(world, faults.AskOverride(others[0].nodeid))
        maintenance.switch_maintenance(world, others[0], is_on=False)
        self._wait(2 * RESTART_MS)
        maintenance.switch_maintenance(world, others[0], is_on=True)
        self._wait(RESTART_MS)
        version = max(machine.disk.config_version for machine in others) + 1
        self._restart_with([*others, omitted], replace(config, config_version=version))

    def _restart_with(self, machines: list[Machine], config: Cluster) -> None:
        world = self._world
        for machine in world.machines.values():
            world.kill_daemon(machine)
        self._wait(LOOK_MS)
        for machine in machines:
            world.disks.replace_config_manually(machine, config)
            start(world, machine)

    def _remove_and_add(self, removed: Machine, config: Cluster) -> None:
        """Remove a node and add it again. It must come back without a drain, bans or durable attributes."""
        world = self._world
        other = next(machine for machine in world.machines.values() if machine is not removed)
        world.send_operator_request(removed, world.operators.leave_request(removed))
        self._wait(RESTART_MS)
        if removed.daemon is not None:
            return
        world.power_off(removed)
        world.send_operator_request(
            other, world.operators.config_request(other, partial(_omit_node, machine=removed))
        )
        self._wait(RESTART_MS)
        if not world.operators.has_last_request_succeeded():
            return
        self._propose_again(other, config)
        self._wait(RESTART_MS)
        world.disks.replace_config_manually(removed, other.disk)
        state = self._await_idle(may_repair=True)
        kept = [
            a.name
            for a in list_attributes(state)
            if (a.node, a.kind) == (removed.name, AttributeKind.DURABLE)
        ]
        kept += ("its drain" for drain in state.drained if drain.nodeid == removed.nodeid)
        if kept:
            raise UnsettledError(
                f"O3 at {world.time.now_ms} ms: {removed.name} was removed, and has kept {kept[0]}"
            )


def _list_frozen(state: ClusterState) -> set[ServiceName]:
    return {get_configured_name(record.name) for record in state.services if record.frozen}


def _list_decisions(state: ClusterState, name: ServiceName) -> set[str]:
    decisions = {
        f"banned from {ban.node}" for ban in list_bans(list_attributes(state)) if ban.service == name
    }
    if (record := state.service(name)) is not None and record.frozen:
        decisions.add("frozen")
    if record is not None and record.state is ServiceState.DISABLED:
        decisions.add("disabled")
    return decisions


def _omit_node(config: Cluster, machine: Machine) -> Cluster:
    domains = (
        replace(d, members=tuple(m for m in d.members if m.name != machine.name)) for d in config.rm.domains
    )
    return replace(
        config,
        config_version=config.config_version + 1,
        nodes=tuple(node for node in config.nodes if node.nodeid != machine.nodeid),
        rm=replace(config.rm, domains=tuple(domains)),
    )
