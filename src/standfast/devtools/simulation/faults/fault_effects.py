"""Injects faults into the simulation and clears them."""

from functools import partial
from random import Random
from typing import assert_never

from msgspec.structs import replace

from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.participant_events import AttributeSubmitted
from standfast.conf.instances import (
    get_configured_name,
    is_copy,
    list_instances,
    make_copy_name,
    make_primary_name,
)
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.config.configs import apply_config_update, change_fence_disks, service_name
from standfast.devtools.simulation.config.policy_configs import HEALTH, edit_policy
from standfast.devtools.simulation.config.service_edits import edit_service
from standfast.devtools.simulation.config.structured_services import apply_random_config_edits
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.faults.fault import Aimed, Blow, Fault
from standfast.devtools.simulation.full_stop import start_cluster, stop_cluster
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.maintenance import abandon_requests, move_by_hand, switch_maintenance
from standfast.devtools.simulation.shutdown import shut_down_machines
from standfast.devtools.simulation.world import World
from standfast.engine.contract import EngineEvent
from standfast.errors import RefusedError
from standfast.ids import NodeId, ServiceName
from standfast.membership.votes import build_vote_table
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.bans import Ban, build_ban_write, list_bans
from standfast.wire.operations import Operation

KNOCK_MS = 3_000  # restart interval of a foreign machine's daemon


def inject_fault(world: World, fault: Fault) -> None:
    """Inject a fault."""
    world.counts[f"faults: {type(fault).__name__}"] += 1
    if world.time.keep_log:
        world.time.log_line(f"FAULT {fault}")
    world.idleness.look()
    _record_conditions(world, fault)
    if isinstance(fault, faults.MachineFault):
        _inject_machine_fault(world, fault)
    elif isinstance(fault, faults.NetworkFault):
        _inject_network_fault(world, fault)
    elif isinstance(fault, faults.ServiceFault):
        _inject_service_fault(world, fault)
    elif isinstance(fault, faults.DeviceFault):
        _inject_device_fault(world, fault)
    elif isinstance(fault, faults.OperatorAction):
        _perform_operator_action(world, fault)
    else:
        world.aims.arm(fault, partial(_fire_triggered_fault, world))


def end_faults(world: World) -> None:
    """Clear all link, agent, fencing and disk faults. Machines that are off stay off."""
    world.time.log_line("faults end")
    world.chronicle.append(steps.ConditionsChanged(world.time.now_ms))
    world.aims.disarm()
    world.links.heal_all()
    world.clients.clear_faults()
    world.links.record_quorum_reachability(world.machines.values())
    world.fences.clear_faults()
    world.sockets.clear_faults()
    world.agents.broken_until.clear()
    world.agents.crashing_until.clear()
    world.power_off(world.stranger)
    for machine in world.machines.values():
        machine.clear_agent_faults()
        machine.disk_full_until = 0
        machine.countdown = None
        world.thaw(machine)
        machine.alias = None
        if not machine.has_true_identity:
            world.kill_daemon(machine)


def start_everything(world: World) -> None:
    """Power on everything that is off."""
    for machine in world.machines.values():
        start(world, machine)


def start(world: World, machine: Machine) -> None:
    """Switch a machine on, if it is off, and start its daemon, if it does not run."""
    world.power_on(machine)
    world.start_daemon(machine)


def send_noop_requests(world: World) -> None:
    """Send no-op requests to advance the log until the nodes have compared their states."""
    for machine in world.machines.values():
        _send_operator_request(world, faults.Ask(machine.nodeid, Operation.UNFREEZE, 0, None))


def _inject_machine_fault(world: World, fault: faults.MachineFault) -> None:
    machines = world.machines
    match fault:
        case faults.Crash():
            _apply_fault_effect(world, machines[fault.nodeid], Blow.CRASH, fault.off_ms)
        case faults.CrashPrimary():
            _lose_primaries(world, Blow.CRASH, fault.off_ms)
        case faults.LosePrimary():
            _lose_primaries(world, fault.blow, fault.ms)
        case faults.EraseDisk():
            assert world.agents.database is not None
            _apply_fault_effect(world, machines[fault.nodeid], Blow.CRASH, fault.off_ms)
            world.agents.database.erase(machines[fault.nodeid], data=fault.data, records=fault.records)
        case faults.PowerCut():
            _cut_power(world, fault)
        case faults.KillDaemon():
            world.kill_daemon(machines[fault.nodeid])
            if fault.away_ms:
                world.time.call_in(fault.away_ms, partial(world.start_daemon, machines[fault.nodeid]))
        case faults.KillAfterSteps():
            doomed = machines[fault.nodeid]
            doomed.countdown = (
                fault.steps,
                partial(_apply_fault_effect, world, doomed, Blow.KILL, fault.away_ms),
            )
        case faults.KillAllDaemons():
            for away_ms, machine in zip(fault.away_ms, machines.values(), strict=True):
                _apply_fault_effect(world, machine, Blow.KILL, away_ms)
        case faults.ForceDown():
            _force_down(world, machines[fault.nodeid], fault.away_ms)
        case faults.NotesLost():
            machines[fault.nodeid].notes_lost = True
            world.chronicle.append(steps.RunningServiceListLost(world.time.now_ms, fault.nodeid))
        case faults.Freeze():
            _apply_fault_effect(world, machines[fault.nodeid], Blow.FREEZE, fault.ms)
        case faults.SwapFile():
            _reboot_with_other_config(world, fault)
        case faults.ClockJumps():
            machines[fault.nodeid].change_clock(world.time.now_ms, fault.offset_ms, fault.per_mille)
            world.chronicle.append(steps.ClockChanged(world.time.now_ms, fault.nodeid))
        case faults.DiskFull():
            full = machines[fault.nodeid]
            full.disk_full_until = max(full.disk_full_until, world.time.now_ms + fault.ms)
        case faults.Corrupt():
            _corrupt_replicated_state(world, machines[fault.nodeid])
        case _:
            assert_never(fault)


def _lose_primaries(world: World, blow: Blow, ms: int) -> None:
    for machine in world.machines.values():
        if machine.roles:
            _apply_fault_effect(world, machine, blow, ms)


def _hang_primary_disks(world: World, fault: faults.HangPrimaryDisk) -> None:
    def resume(machine: Machine) -> None:
        machine.hung_disk = None

    for machine in world.machines.values():
        if machine.roles and machine.hung_disk is None:
            world.time.log_line(f"FAULT the data disk of {machine.name} hangs for {fault.ms} ms")
            machine.hung_disk = fault
            world.time.call_in(fault.ms, partial(resume, machine))
            for name in filter(is_copy, sorted(machine.services)):
                world.agents.stall_server(machine, name)


def _cut_power(world: World, fault: faults.PowerCut) -> None:
    for machine in world.machines.values():
        world.power_off(machine)
    for off_ms, machine in zip(fault.off_ms, world.machines.values(), strict=True):
        world.time.call_in(off_ms, partial(world.power_on, machine))


def _inject_network_fault(world: World, fault: faults.NetworkFault) -> None:
    machines = world.machines
    match fault:
        case faults.Cut():
            others = [n for n in world.all_node_ids() if n not in fault.side]
            world.cut_links([(a, b) for a in fault.side for b in others], fault.ms)
        case faults.CutLink():
            world.cut_links([(fault.a, fault.b)], fault.ms)
        case faults.LossyLink():
            assert world.self_fencing is not None
            world.self_fencing.impair_link(machines[fault.nodeid], fault)
        case faults.Unplugged():
            world.clients.unplug(fault.nodeid, fault.ms)
            world.cut_links([(fault.nodeid, other) for other in world.all_node_ids()], fault.ms)
        case faults.SwitchesApart():
            world.clients.disconnect_switches(fault.ms)
            world.cut_links([(machines[NodeId(1)].nodeid, machines[NodeId(2)].nodeid)], fault.ms)
        case faults.RouterOff():
            world.clients.stop_router(fault.ms)
        case faults.Stranger():
            _start_foreign_daemon(world, fault)
        case faults.WrongName():
            _restart_with_wrong_identity(world, fault)
        case faults.SecondDaemon():
            _start_duplicate_daemon(world, fault)
        case _:
            assert_never(fault)


def _inject_service_fault(world: World, fault: faults.ServiceFault) -> None:
    machines = world.machines
    match fault:
        case faults.CrashLoop():
            world.agents.crashing_until[select_target_service(world, fault.service)] = (
                world.time.now_ms + fault.ms
            )
            inject_fault(world, faults.ServiceDies(fault.service))
        case faults.Defect():
            _add_defect(world, fault)
        case faults.ServiceDies():
            name = select_target_service(world, fault.service)
            for machine in machines.values():
                for instance in (name, make_copy_name(name, machine.name)):
                    world.agents.crash_resource(machine, instance)
        case faults.InstanceDies():
            if local := sorted(machines[fault.nodeid].services):
                # Both runs that S9 compares must have the same crash.
                rng = Random(fault.number) if world.scenario.operations else None
                world.agents.crash_resource(machines[fault.nodeid], local[fault.number % len(local)], rng)
        case faults.HangPrimaryDisk():
            _hang_primary_disks(world, fault)
        case faults.RoleActionsFail():
            machines[fault.nodeid].failing_actions.add(fault.action)
            world.time.call_in(fault.ms, machines[fault.nodeid].failing_actions.clear)
        case faults.SetAttribute() | faults.SetScore():
            _set_attribute(world, machines[fault.nodeid], fault)
        case faults.ResourceBroken():
            name = select_target_service(world, fault.service)
            until_ms = max(world.agents.broken_until.get(name, 0), world.time.now_ms + fault.ms)
            world.agents.broken_until[name] = until_ms
        case faults.AgentsDiffer():
            machines[fault.nodeid].install_agents(fault.agents)
            world.time.call_in(fault.ms, machines[fault.nodeid].clear_agent_faults)
        case faults.AgentsFail():
            _inject_agent_failures(world, fault)
        case _:
            assert_never(fault)


def _inject_device_fault(world: World, fault: faults.DeviceFault) -> None:
    match fault:
        case faults.FenceDisksFail():
            assert world.self_fencing is not None
            world.self_fencing.impair_disks(fault)
        case faults.FencingFails():
            fences = world.fences
            fences.fails, fences.slow, fences.lies = fault.fails, fault.slow, fault.lies
            world.time.call_in(fault.ms, fences.clear_faults)
        case faults.QuorumDiskFails() | faults.QdiskdStalls() | faults.HeuristicFails():
            assert world.quorum_disk is not None
            world.quorum_disk.inject_fault(fault)
        case _:
            assert_never(fault)


def _perform_operator_action(world: World, fault: faults.OperatorAction) -> None:
    machines = world.machines
    match fault:
        case faults.BanService():
            _switch_ban(world, fault)
        case faults.ChangeFenceDisks():
            edit = partial(change_fence_disks, fault.disks)
            world.send_operator_request(
                machines[fault.nodeid], world.operators.config_request(machines[fault.nodeid], edit)
            )
        case (
            faults.Ask()
            | faults.AskOverride()
            | faults.AskVotes()
            | faults.UpdateFile()
            | faults.Restructure()
            | faults.EditService()
            | faults.Drain()
            | faults.LeaveOrderly()
        ):
            _send_operator_request(world, fault)
        case faults.ShutDown():
            shut_down_machines(world, fault)
        case faults.Maintain():
            switch_maintenance(world, machines[fault.nodeid], is_on=fault.is_on)
        case faults.StopCluster():
            stop_cluster(world, machines[fault.nodeid])
        case faults.StartCluster():
            start_cluster(world, machines[fault.nodeid])
        case faults.AbandonRequests():
            abandon_requests(world, machines[fault.nodeid])
        case faults.MoveByHand():
            move_by_hand(world, select_target_service(world, fault.service), machines[fault.target])
        case _:
            assert_never(fault)


def _record_conditions(world: World, fault: Fault) -> None:
    """Record the beginning and the end of a fault that no other step of the history shows."""
    nodes: tuple[NodeId, ...] = ()
    match fault:
        case faults.Defect():
            ms = 0
        case faults.AgentsFail() | faults.RoleActionsFail() | faults.ResourceBroken() | faults.CrashLoop():
            ms = fault.ms
        case faults.HangPrimaryDisk():
            ms = fault.ms
        case faults.AgentsDiffer() | faults.DiskFull() | faults.LossyLink():
            nodes, ms = (fault.nodeid,), fault.ms
        case (
            faults.FenceDisksFail()
            | faults.QuorumDiskFails()
            | faults.QdiskdStalls()
            | faults.HeuristicFails()
        ):
            nodes, ms = fault.nodeids, fault.ms
        case _:
            return

    def record() -> None:
        world.chronicle.append(steps.ConditionsChanged(world.time.now_ms, nodes))

    record()
    world.time.call_in(ms, record)
    world.idleness.postpone(ms)


def _add_defect(world: World, fault: faults.Defect) -> None:
    """Add a defect. One that prevents starts on several nodes also crashes what runs there."""
    name = select_target_service(world, fault.service)
    world.agents.defects.add(name, fault.nodeids, fault.action)
    if fault.action == "start" and len(fault.nodeids) > 1:
        for machine in map(world.machines.__getitem__, fault.nodeids):
            for instance in (name, make_copy_name(name, machine.name)):
                world.agents.crash_resource(machine, instance, Random(fault.service))


def _switch_ban(world: World, fault: faults.BanService) -> None:
    machine, name = world.machines[fault.nodeid], select_target_service(world, fault.service)
    if machine.daemon is None or (state := machine.daemon.participant.session.state) is None:
        return
    is_promotable = any(s.name == name and s.clone and s.clone.primaries for s in state.config.rm.services)
    subject = make_primary_name(name) if fault.is_for_primary and is_promotable else name
    ban = Ban(subject, world.machines[fault.target].name)
    write_ban(world, machine, ban, is_cleared=ban in list_bans(list_attributes(state)))


def write_ban(world: World, machine: Machine, ban: Ban, *, is_cleared: bool) -> None:
    """Set or clear a ban through a machine's daemon."""
    assert machine.daemon is not None
    write = build_ban_write(ban, is_cleared=is_cleared)
    world.chronicle.append(
        steps.AttributeChanged(world.time.now_ms, get_configured_name(ServiceName(ban.service)))
    )
    world.plans.show_attribute_plan(machine.daemon.participant.session.state, write)
    world.deliver_event(machine, machine.daemon.incarnation, AttributeSubmitted(write))


def _set_attribute(world: World, machine: Machine, fault: faults.SetAttribute | faults.SetScore) -> None:
    name = "" if isinstance(fault, faults.SetScore) else fault.name
    world.chronicle.append(steps.AttributeChanged(world.time.now_ms, name=name))
    if isinstance(fault, faults.SetScore):
        machine.score = fault.value
    elif fault.name == HEALTH:
        machine.health = fault.value
    elif machine.daemon is not None:
        attribute = NodeAttribute(machine.name, fault.name, fault.value, AttributeKind.DURABLE)
        world.deliver_event(machine, machine.daemon.incarnation, AttributeSubmitted(attribute))


def select_target_service(world: World, number: int, *, with_instances: bool = False) -> ServiceName:
    """Return a fault's target service. If updates rename services, select it by position in the newest file."""
    if not world.scenario.structural:
        return service_name(number)
    config = max((m.disk for m in world.machines.values()), key=lambda file: file.config_version)
    services = config.rm.services
    if with_instances:
        services += tuple(service for service in (*services, *list_instances(config)) if service.clone)
    return services[number % len(services)].name


def _force_down(world: World, machine: Machine, away_ms: int) -> None:
    if machine.powered and machine.frozen_since is None:
        _apply_fault_effect(world, machine, Blow.KILL, away_ms)
        world.agents.kill_all(machine)
        machine.place.boot_marker.unlink(missing_ok=True)
        world.chronicle.append(steps.RunningServiceListLost(world.time.now_ms, machine.nodeid))


def _fire_triggered_fault(world: World, aimed: Aimed, nodeid: NodeId) -> None:
    """Fire a triggered fault."""
    machine = world.machines.get(nodeid)
    if machine is None:
        return
    world.counts[f"aimed: {aimed.moment.value}"] += 1
    world.time.call_in(aimed.wait_ms, partial(_apply_fault_effect, world, machine, aimed.blow, aimed.ms))


def _apply_fault_effect(world: World, machine: Machine, blow: Blow, ms: int) -> None:
    """Apply a fault to one machine, temporarily if it has a duration."""
    later = world.time.call_in
    world.time.log_line(f"FAULT {blow.value} {machine.name} for {ms} ms")
    match blow:
        case Blow.CRASH:
            world.power_off(machine)
            later(ms, partial(world.power_on, machine))
        case Blow.KILL:
            world.kill_daemon(machine)
            later(ms, partial(world.start_daemon, machine))
        case Blow.FREEZE:
            world.freeze(machine)
            later(ms, partial(world.thaw, machine))
        case Blow.CUT_OFF:
            world.cut_links([(machine.nodeid, other) for other in world.all_node_ids()], ms)
        case Blow.SERVICES_DIE:
            for service in sorted(machine.services):
                world.agents.crash_resource(machine, service)
        case Blow.UPDATE if world.scenario.structural:
            _send_operator_request(world, faults.Restructure(machine.nodeid, ms))
        case Blow.UPDATE:
            _send_operator_request(world, faults.UpdateFile(machine.nodeid, 0, "change"))
        case Blow.RELOCATE:
            _send_operator_request(world, faults.Ask(machine.nodeid, Operation.RELOCATE, 0, None))
        case _:
            assert_never(blow)


def _corrupt_replicated_state(world: World, machine: Machine) -> None:
    """Corrupt state that affects no decision, so that only state comparison can detect it."""
    daemon = machine.daemon
    if daemon is None or not machine.has_true_identity:
        return
    node, state = daemon.participant, daemon.participant.session.state
    if state is None:
        return
    state = replace(state, estranged=((NodeId(99), "nobody"),))
    daemon.participant = replace(node, session=replace(node.session, state=state))
    world.corrupted = True
    world.chronicle.append(steps.StateCorrupted(world.time.now_ms, machine.nodeid))


def _inject_agent_failures(world: World, fault: faults.AgentsFail) -> None:
    machine = world.machines[fault.nodeid]
    machine.start_fails, machine.stop_fails = fault.start_fails, fault.stop_fails
    machine.hangs, machine.slow = fault.hangs, fault.slow
    world.time.call_in(fault.ms, machine.clear_agent_faults)


def _send_operator_request(
    world: World,
    fault: faults.Ask
    | faults.AskOverride
    | faults.AskVotes
    | faults.UpdateFile
    | faults.Restructure
    | faults.EditService
    | faults.Drain
    | faults.LeaveOrderly,
) -> None:
    """Send an operator's request to a daemon, unless the daemon is unresponsive."""
    machine = world.machines[fault.nodeid]
    if isinstance(fault, faults.LeaveOrderly):
        world.time.call_in(fault.away_ms, partial(world.start_daemon, machine))
    if isinstance(fault, faults.AskVotes):
        away = world.machines[fault.target if fault.what == "kill" else fault.nodeid]
        world.time.call_in(fault.ms, partial(world.start_daemon, away))
    if not machine.is_daemon_responsive():
        return
    match fault:
        case faults.AskVotes():
            world.send_operator_request(
                machine, world.operators.votes_request(machine, fault, world.machines.values())
            )
        case faults.Ask():
            world.send_operator_request(
                machine,
                world.operators.service_request(
                    machine, fault, select_target_service(world, fault.service, with_instances=True)
                ),
            )
        case faults.UpdateFile():
            world.send_operator_request(
                machine, world.operators.config_request(machine, partial(apply_config_update, update=fault))
            )
        case faults.Restructure():
            edit = apply_random_config_edits if world.scenario.policy is None else edit_policy
            world.send_operator_request(
                machine,
                world.operators.config_request(machine, partial(edit, seed=fault.seed)),
            )
        case faults.EditService():
            name = select_target_service(world, fault.service)
            change = partial(edit_service, name=name, edit=fault.edit, seed=fault.seed)
            world.send_operator_request(machine, world.operators.config_request(machine, change))
        case faults.Drain():
            world.send_operator_request(machine, world.operators.drain_request(machine, fault))
        case faults.LeaveOrderly():
            world.send_operator_request(machine, world.operators.leave_request(machine))
        case faults.AskOverride():
            for request in world.operators.override_requests(
                machine, world.machines.values(), fault.mistaken
            ):
                world.send_operator_request(machine, request)


def _reboot_with_other_config(world: World, fault: faults.SwapFile) -> None:
    machine = world.machines[fault.nodeid]
    _apply_fault_effect(world, machine, Blow.CRASH, fault.off_ms)
    version = max(1, machine.disk.config_version + fault.versions)
    world.disks.replace_config_manually(machine, replace(machine.disk, config_version=version))


def _start_foreign_daemon(world: World, fault: faults.Stranger) -> None:
    until_ms = world.time.now_ms + fault.ms

    def knock() -> None:
        if world.time.now_ms >= until_ms:
            world.power_off(world.stranger)
        else:
            world.power_on(world.stranger)
            world.start_daemon(world.stranger)
            world.time.call_in(min(KNOCK_MS, until_ms - world.time.now_ms), knock)

    knock()


def _restart_with_wrong_identity(world: World, fault: faults.WrongName) -> None:
    machine = world.machines[fault.nodeid]
    machine.alias = (machine.name, "other") if fault.of_cluster else ("impostor", machine.disk.name)
    world.kill_daemon(machine)
    world.start_daemon(machine)

    def mended() -> None:
        machine.alias = None
        if not machine.has_true_identity:
            world.kill_daemon(machine)
        world.start_daemon(machine)

    world.time.call_in(fault.ms, mended)


def _start_duplicate_daemon(world: World, fault: faults.SecondDaemon) -> None:
    machine = world.machines[fault.nodeid]
    if not machine.is_daemon_responsive():
        return

    def deliver(event: EngineEvent) -> None:
        text = f"a second daemon of {machine.name} was given {type(event).__name__}"
        world.chronicle.append(steps.InvalidAction(world.time.now_ms, text))

    try:
        world.network.attach(machine.nodeid, "second", build_vote_table(machine.disk), deliver)
    except RefusedError:
        world.counts["second daemons refused"] += 1
