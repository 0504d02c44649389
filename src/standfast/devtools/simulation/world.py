"""The simulated environment: machines and daemons in virtual time, running the real core.

This module checks no rules. It only carries out actions and records what happened.
"""

import logging
from collections import Counter
from contextlib import ExitStack
from functools import cache, lru_cache, partial
from typing import Self, assert_never

from standfast.cluster import participant, participant_effects
from standfast.cluster import participant_events as events
from standfast.cluster.entry import Entry, decode, encode
from standfast.cluster.fencing.fence_race_history import update_fence_race_history
from standfast.cluster.invariants import check_invariants
from standfast.cluster.locks.manager import LockManager
from standfast.cluster.locks.table import LockMessage
from standfast.cluster.participant_effects import Effect
from standfast.cluster.participant_events import Event
from standfast.cluster.replication.replica import Identity, find_common_protocol
from standfast.cluster.state import ClusterState, OperatorRequest
from standfast.devtools.sim_engine.sim import SimNetwork
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.agents import ServiceAgents
from standfast.devtools.simulation.boot_server import BootServer
from standfast.devtools.simulation.client_network import ClientNetwork
from standfast.devtools.simulation.config.configs import build_initial_config, make_placeholder_document
from standfast.devtools.simulation.daemon_recordings import RunRecorder
from standfast.devtools.simulation.daemon_services import DaemonServices, ServiceCodeContext
from standfast.devtools.simulation.daemon_tasks import DaemonTasks
from standfast.devtools.simulation.disks import Disks, create_storage_root
from standfast.devtools.simulation.entries import (
    format_log_entry,
    has_committed_config,
    make_config_commit_step,
    make_state_step,
)
from standfast.devtools.simulation.faults.fault import Moment
from standfast.devtools.simulation.faults.fault_triggers import FaultTriggers
from standfast.devtools.simulation.fencing.device_agents import DeviceAgents
from standfast.devtools.simulation.fencing.device_behaviour import SimulatedFenceDevices
from standfast.devtools.simulation.fencing.device_checks import DeviceChecks
from standfast.devtools.simulation.fencing.device_wiring import MISLEADING
from standfast.devtools.simulation.fencing.fence_races import FenceRaces
from standfast.devtools.simulation.fencing.fences import FenceAgents
from standfast.devtools.simulation.fencing.power_probes import PowerProbes
from standfast.devtools.simulation.fencing.self_fencing import SimulatedSelfFencing
from standfast.devtools.simulation.idleness import IdleObserver
from standfast.devtools.simulation.job_schedulers import JobSchedulers
from standfast.devtools.simulation.ledgers import SimulatedEventLogs
from standfast.devtools.simulation.links import Links, is_outvoted_by_foreign_nodes
from standfast.devtools.simulation.lock_clients import LockClients
from standfast.devtools.simulation.machine import Daemon, Machine, make_foreign_machine
from standfast.devtools.simulation.operators import Operators
from standfast.devtools.simulation.plans import Plans
from standfast.devtools.simulation.policy_observer import PolicyObserver
from standfast.devtools.simulation.quorum_disk import SimulatedQuorumDisk
from standfast.devtools.simulation.readiness_checks import start_readiness_checks
from standfast.devtools.simulation.replicated_data import ReplicatedDatabase
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.status_observer import StatusObserver
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.engine.contract import EngineEvent, Message, Notice, Quorum
from standfast.errors import EngineError, RefusedError
from standfast.ids import Incarnation, NodeId
from standfast.membership.view import View
from standfast.membership.votes import build_vote_table
from standfast.node.daemon.startup_inputs import restore_stored_node_state
from standfast.node.files.node_paths import build_node_paths
from standfast.node.files.store_files import remove_volatile_store

FREEZE_NOTICED_MS = 700  # a daemon detects a longer stall when it resumes
SLOW_BOOT_MS = 20_000  # maximum extra delay of a slow boot
RESTART_MS = (20, 300)  # from a daemon's exit to its restart
OWN_NOTES = frozenset({"daemon.woke", "epoch.not-kept", "state.diverged", "cluster.note"})

_decode = lru_cache(maxsize=4096)(decode)


class World:
    """The complete state of a simulation. Machines can run only inside `with world`."""

    def __init__(
        self, scenario: Scenario, *, keep_log: bool = False, tape: RunRecorder | None = None
    ) -> None:
        self.scenario = scenario
        self.tape = tape
        self.time = Timeline(keep_log=keep_log)
        self.chronicle: list[steps.Step] = []
        self.ledgers = SimulatedEventLogs(self.chronicle)
        self.counts: Counter[str] = Counter()
        self.steps = 0  # of all daemons
        self._rng = derive_rng(scenario.seed, "machines")
        self._network_rng = derive_rng(scenario.seed, "network")
        ids = tuple(NodeId(n) for n in range(1, scenario.nodes + 1))
        versions = scenario.first_versions or tuple(1 for _ in ids)
        file = cache(partial(build_initial_config, scenario))
        self.machines = {
            n: Machine(n, file(versions[n - 1]), clock_ms=self._rng.randint(0, 10_000_000)) for n in ids
        }
        self.stranger = make_foreign_machine(scenario)
        self.network = SimNetwork(
            rng=self._network_rng,
            call_at=self.time.call_at,
            now_ms=lambda: self.time.now_ms,
            delivery_ms=scenario.delivery_ms,
            silent_votes=scenario.silent_votes,
        )
        self.votes = dict(build_vote_table(self.machines[ids[0]].disk).votes)
        self.links = Links(self.time, self.chronicle, self.network, self.votes, scenario.silent_votes)
        self.quorum_disk = (
            None
            if scenario.quorum_disk is None
            else SimulatedQuorumDisk(
                self.time,
                self.chronicle,
                scenario.quorum_disk,
                seed=scenario.seed,
                machines=self.machines,
                network=self.network,
                links=self.links,
            )
        )
        self.aims = FaultTriggers(ids)
        told = (self.time, self.chronicle, self.counts)
        see = self.aims.fire_on_event
        self.agents = ServiceAgents(
            *told, scenario=scenario, machines=self.machines, see=see, reach=self.links.are_connected
        )
        if scenario.replication is not None:
            self.agents.database = ReplicatedDatabase(
                *told,
                scenario=scenario,
                machines=self.machines,
                reach=self.links.are_connected,
                ask=lambda machine, change: self.send_operator_request(
                    machine, self.operators.replica_request(machine, change)
                ),
            )
        self.fences = FenceAgents(
            *told, seed=scenario.seed, feed=self.deliver_event, see=see, switch=self.set_power
        )
        self.sockets = SimulatedFenceDevices(
            self.time,
            self.chronicle,
            scenario.devices,
            self.machines,
            seed=scenario.seed,
            switch=self.set_power,
        )
        self.devices = DeviceAgents(*told, sockets=self.sockets, feed=self.deliver_event)
        self.device_checks = DeviceChecks(
            self.time,
            self.counts,
            machines=self.machines,
            links=self.links,
            sockets=self.sockets,
            feed=self.deliver_event,
        )
        self.probes = PowerProbes(
            *told, machines=self.machines, links=self.links, network=self.network, sockets=self.sockets
        )
        self.disks = Disks(self.time, self.chronicle, seed=scenario.seed, feed=self.deliver_event)
        copy = file(scenario.copy_version)
        self.boot_server = BootServer(self.time, self.chronicle, copy, scenario.copy_late_ms)
        for nodeid in scenario.diskless:
            self.machines[nodeid].diskless = self.machines[nodeid].blank = True
        self.operators = Operators(self.time, self.chronicle, self.counts)
        self.clients = ClientNetwork(scenario.wires, ids, self.time, self.chronicle)
        self.fences.has_device = scenario.has_fence_device
        self.fences.site = scenario.wires
        self.self_fencing: SimulatedSelfFencing | None = (
            None if scenario.fence_disks is None else SimulatedSelfFencing(self)
        )
        fencing = self.self_fencing or (self.devices if scenario.devices else self.fences)
        self.races = FenceRaces(
            self.time, self.counts, self.clients, self.links, fencing=fencing, feed=self.deliver_event
        )
        self.tasks = DaemonTasks(
            time=self.time,
            chronicle=self.chronicle,
            machines=self.machines,
            fencing=self.races,
            disks=self.disks,
            self_fencing=self.self_fencing,
            offer=lambda machine, offer: self.send_operator_request(
                machine, self.operators.propose_startup_config(machine, offer)
            ),
        )
        self.context = ServiceCodeContext(
            time=self.time,
            chronicle=self.chronicle,
            ledgers=self.ledgers,
            agents=self.agents,
            sockets=self.sockets,
            feed=self.deliver_event,
            has_health_checks=scenario.policy is not None,
        )
        self.policy = PolicyObserver(self.time, self.chronicle, has_health_checks=scenario.policy is not None)
        self._status = StatusObserver(self.time, self.chronicle, scenario)
        self.idleness = IdleObserver(self.time, self.chronicle, self.machines)
        self.plans = Plans(self.time, self.chronicle, self.counts, self.idleness)
        self.locks = LockClients(*told, scenario=scenario, feed=self.deliver_event)
        self.jobs = JobSchedulers(*told, scenario=scenario, feed=self.deliver_event)
        self._cleanup = ExitStack()
        self.corrupted = False
        self._judged: dict[NodeId, ClusterState] = {}
        disks = tuple((n, m.disk.config_version) for n, m in self.machines.items())
        self.chronicle.append(steps.InitialSetup(0, scenario.two_node, disks))

    def vary_delays(self, variant: int) -> None:
        """Draw the delays of agents, messages and boots from other sequences of random numbers.

        The messages of a run draw from one sequence. Unless that changes too, all variants of a run decide a race
        between two messages in the same way. Variant 0 is the seed's own run, and keeps its network.
        """
        self.agents.vary_delays(variant)
        if variant:
            self._network_rng.seed(f"{self.scenario.seed} network {variant}")
            self._rng.seed(f"{self.scenario.seed} machines {variant}")

    def __enter__(self) -> Self:
        """Give the machines their directories, and silence the daemons' logs."""
        self._cleanup.callback(logging.disable, logging.root.manager.disable)
        logging.disable()
        directory = self._cleanup.enter_context(create_storage_root())
        for machine in (*self.machines.values(), self.stranger):
            machine.place = build_node_paths(f"{directory}/{machine.name}")
        return self

    def __exit__(self, *_: object) -> None:
        """Close the daemons' event loops and remove their files."""
        length = len(self.chronicle)
        self._cleanup.close()
        del self.chronicle[length:]  # what tasks do while they are unwound is not part of the run

    # Machines

    def set_power(self, machine: Machine, on: bool) -> None:
        """Power a machine on or off."""
        if on:
            self.power_on(machine)
        else:
            self.power_off(machine)

    def power_on(self, machine: Machine) -> None:
        """Switch a machine on; its daemon starts when it has booted."""
        if machine.powered:
            return
        machine.powered = True
        self.sockets.handle_manual_power_on(machine)
        machine.boots += 1
        self.network.host_up(machine.nodeid)
        self._record_machine_change(machine, steps.PowerOn(self.time.now_ms, machine.nodeid), "on")
        self._release_watchdog(machine)
        boot = machine.boots

        def booted() -> None:
            if machine.powered and machine.boots == boot:
                self.boot_server.boot(machine)
                self.start_daemon(machine)

        ms = self._rng.randint(*self.scenario.boot_ms)
        if self._rng.randrange(100) < 5:
            ms += self._rng.randint(0, SLOW_BOOT_MS)
        self.time.call_in(ms, booted)

    def power_off(self, machine: Machine) -> None:
        """Power a machine off, ending everything that runs on it."""
        if not machine.powered:
            return
        self._handle_daemon_exit(machine)
        if machine.frozen_since is not None:
            machine.frozen_since = None
            self.network.thaw(machine.nodeid)
        machine.waiting.clear()
        machine.lock_holders.clear()
        machine.powered = False
        self.agents.handle_power_loss(machine)
        self.disks.discard_volatile_files(machine)
        self.boot_server.discard_diskless_files(machine)
        self.network.host_down(machine.nodeid)
        self._record_machine_change(machine, steps.PowerOff(self.time.now_ms, machine.nodeid), "off")

    def freeze(self, machine: Machine) -> None:
        """Suspend all processes on a machine."""
        if machine.powered and machine.frozen_since is None:
            machine.frozen_since = self.time.now_ms
            self.network.freeze(machine.nodeid)
            self._record_machine_change(
                machine, steps.MachineSuspended(self.time.now_ms, machine.nodeid), "frozen"
            )

    def thaw(self, machine: Machine) -> None:
        """Resume a machine. The daemon sees its clock jump first, then other events in any order."""
        if not machine.powered or machine.frozen_since is None:
            return
        ms = self.time.now_ms - machine.frozen_since
        machine.frozen_since = None
        self._record_machine_change(
            machine, steps.MachineResumed(self.time.now_ms, machine.nodeid), f"thawed after {ms} ms"
        )
        if machine.daemon is not None and ms >= FREEZE_NOTICED_MS:
            self._process_event_in_order(machine, machine.daemon, events.StallEnded(ms))
        waiting, machine.waiting = machine.waiting, []
        self.network.thaw(machine.nodeid)
        for act in waiting:
            self.time.call_in(self._rng.randint(0, 30), act)

    # Daemons

    def start_daemon(self, machine: Machine) -> None:
        """Start the daemon, if it does not run."""
        if not machine.powered or machine.blank or machine.daemon is not None:
            return
        if machine.defer_if_frozen(lambda: self.start_daemon(machine)):
            return
        name, cluster = machine.alias or (machine.name, machine.disk.name)
        me = Identity(
            cluster=cluster,
            nodeid=machine.nodeid,
            name=name,
            incarnation=machine.next_incarnation(),
            boot_id=machine.boot_id,
        )
        deliver = partial(self._deliver, machine, me.incarnation)
        try:
            port = self.network.attach(machine.nodeid, machine.name, build_vote_table(machine.disk), deliver)
        except RefusedError:
            # its previous incarnation has not fully exited
            self.time.call_in(500, lambda: self.start_daemon(machine))
            return
        self.disks.create_daemon_directories(machine)
        me = restore_stored_node_state(machine.place, me)
        document = make_placeholder_document(machine.disk)
        node = machine.core.create(me, machine.disk, document)
        if self.tape is not None:
            self.tape.begin(me, machine.disk, document)
        claim = steps.ClaimedIdentity.TRUE
        if not machine.belongs or name != machine.name:
            claim = steps.ClaimedIdentity.NOT_LISTED
        elif cluster != machine.disk.name:
            claim = steps.ClaimedIdentity.OTHER_CLUSTER
        machine.daemon = daemon = Daemon(node, port, claim)
        daemon.locks = LockManager(machine.lock_holders.values())
        daemon.services = self.make_services(machine, daemon)
        self._cleanup.callback(daemon.services.loop.close)
        self.counts["daemons: started"] += 1
        step = steps.DaemonUp(self.time.now_ms, machine.nodeid, claim, machine.protocol)
        self._record_machine_change(machine, step, f"daemon {me.incarnation} starts")
        daemon.services.loop.run_ready()
        self.races.monitor_connectivity(machine, machine.daemon)
        if any(device.trouble in MISLEADING for device in self.scenario.devices):
            self.device_checks.watch(machine, daemon)
        if self.scenario.devices:
            self.devices.watch(machine, daemon)
        if self.scenario.readiness:
            start_readiness_checks(
                self.time,
                machine,
                self.agents.defects,
                self.scenario.seed,
                lambda event: self.deliver_event(machine, me.incarnation, event),
            )
        if self.scenario.power_probe:
            self.probes.watch(machine, daemon)
        self.aims.fire_on_event(Moment.DAEMON_UP, machine.nodeid, machine.nodeid)

    def make_services(self, machine: Machine, daemon: Daemon) -> DaemonServices:
        """Return the service code of a daemon that starts; tests of earlier releases override this."""
        return DaemonServices(self.context, machine, daemon)

    def kill_daemon(self, machine: Machine) -> None:
        """Terminate the daemon. Its services keep running."""
        if machine.daemon is None or not machine.powered:
            return
        self.time.log_line(f"{machine.name} daemon ends")
        self._handle_daemon_exit(machine)
        self.network.process_down(machine.nodeid)

    def _release_watchdog(self, machine: Machine) -> None:
        if self.self_fencing is not None:
            self.self_fencing.release(machine)

    def _handle_daemon_exit(self, machine: Machine) -> None:
        if machine.daemon is None:
            return
        machine.daemon.services.loop.kill()
        machine.daemon = None
        self._judged.pop(machine.nodeid, None)
        self._record_machine_change(
            machine, steps.DaemonDown(self.time.now_ms, machine.nodeid), "daemon gone"
        )

    def send_operator_request(self, machine: Machine, request: OperatorRequest | None) -> None:
        """Send an operator's request to a responsive daemon."""
        if request is not None and machine.daemon is not None:
            self.plans.show_request_plan(machine.daemon.participant.session.state, request)
            self._process_event_in_order(machine, machine.daemon, events.RequestSubmitted(request))

    def deliver_event(self, machine: Machine, incarnation: Incarnation, event: Event) -> None:
        """Deliver an event unless that incarnation has exited. Delivery to a frozen daemon is deferred."""
        if machine.defer_if_frozen(lambda: self.deliver_event(machine, incarnation, event)):
            return
        if machine.daemon is not None and machine.daemon.incarnation == incarnation:
            self._process_event_in_order(machine, machine.daemon, event)

    def _deliver(self, machine: Machine, incarnation: Incarnation, event: EngineEvent) -> None:
        daemon = machine.daemon
        if daemon is None or daemon.incarnation != incarnation:
            return
        match event:
            case Message() if isinstance(entry := _decode(event.payload), LockMessage):
                daemon.locks.deliver(event.sender, entry)
                self.locks.advance(machine)
            case Message():
                state = daemon.participant.session.state
                if state is not None and self.network.was_delivered_to_one_side(event):
                    point = (state.epoch, state.begun_view, state.index + 1)
                    self.chronicle.append(steps.PartitionOnlyEntry(self.time.now_ms, machine.nodeid, point))
                self._process_event_in_order(
                    machine, daemon, events.EntryDelivered(event.sender, _decode(event.payload))
                )
            case View():
                if self.time.keep_log:
                    self.time.log_line(
                        f"{machine.name} view {event.view_id} {event.members} hosts {event.hosts}"
                    )
                self.counts["views"] += 1
                self._process_event_in_order(machine, daemon, events.ViewChanged(event))
            case Quorum():
                self._process_event_in_order(
                    machine, daemon, events.QuorumReported(event.view_id, event.quorate, event.attainable)
                )
            case Notice():
                self.counts["engine notices"] += 1
            case _:
                assert_never(event)

    def _process_event_in_order(self, machine: Machine, daemon: Daemon, event: Event) -> None:
        """Process an event; one that an effect causes waits for the remaining effects."""
        daemon.events.append(event)
        if len(daemon.events) == 1:
            while daemon.events and machine.daemon is daemon and not daemon.is_ending:
                self._step_daemon(machine, daemon, daemon.events[0])
                daemon.events.popleft()

    def _step_daemon(self, machine: Machine, daemon: Daemon, event: Event) -> None:
        local_ms = machine.local_ms(self.time.now_ms)
        wall_ms = 1_000_000_000 + self.time.now_ms
        node, effects = machine.core.step(daemon.participant, event, local_ms, wall_ms // 1000)
        if self.ledgers.is_kept:
            self.ledgers.log_event_results(daemon.participant, event, node, effects, self.time.now_ms)
        daemon.participant = node
        if self.tape is not None:
            self.tape.record_event(node, event, local_ms, wall_ms)
        self.steps += 1
        state = node.session.state
        before = self._judged.get(machine.nodeid)
        if state is not None and before is not state:
            if before is not None and has_committed_config(before, state):
                self.chronicle.append(make_config_commit_step(self.time.now_ms, machine.nodeid, state))
            check_invariants(state)
            self._judged[machine.nodeid] = state
            self.chronicle.append(make_state_step(self.time.now_ms, machine.nodeid, state))
            machine.memory = update_fence_race_history(machine.memory, state, machine.nodeid)
        if machine.belongs:
            self.policy.observe_step(machine.nodeid, daemon, effects)
        if machine.has_true_identity and machine.core is participant:
            self._status.observe_step(node, wall_ms // 1000, self.sockets.cut_in_vain)
        daemon.services.handle_core_step()
        if self.self_fencing is not None:
            self.self_fencing.handle_step(machine, daemon, event)
        for effect in effects:
            if machine.daemon is not daemon:
                return
            self._execute_effect(machine, daemon, effect)
            machine.count_step()
        if self.scenario.locks:
            self.locks.advance(machine)
        if (wake_ms := machine.core.next_wake_ms(daemon.participant, local_ms)) is None:
            daemon.wake_at = None
        else:
            self._schedule_wakeup(machine, daemon, max(self.time.now_ms + 1, machine.virtual_ms(wake_ms)))

    def _schedule_wakeup(self, machine: Machine, daemon: Daemon, at_ms: int) -> None:
        if daemon.wake_at == at_ms:
            return
        daemon.wake_at = at_ms

        def wake() -> None:
            if machine.daemon is daemon and daemon.wake_at == at_ms:
                daemon.wake_at = None
                self.deliver_event(machine, daemon.incarnation, events.TimePassed())

        self.time.call_at(at_ms, wake)

    def _execute_effect(self, machine: Machine, daemon: Daemon, effect: Effect) -> None:
        if self.aims.armed:
            self.aims.fire_on_effect(effect, machine.nodeid, daemon.participant.session.state)
        match effect:
            case participant_effects.LogEvent():
                if effect.event in OWN_NOTES:
                    self.counts[f"notes: {effect.event}"] += 1
                if effect.event == "service.disabled":
                    self.chronicle.append(steps.ServiceDisabled(self.time.now_ms, effect.subject))
                if effect.event == "state.diverged":
                    self.chronicle.append(steps.DivergenceDetected(self.time.now_ms, machine.nodeid))
                if self.time.keep_log:
                    self.time.log_line(f"{machine.name} {effect.event} {effect.subject} {effect.text}")
            case participant_effects.Send():
                self._send_log_entry(machine, daemon, effect.entry)
            case participant_effects.UseConfig():
                daemon.services.activate_config(effect.cluster)
                self.boot_server.record_activation(machine, effect.cluster)
                if machine.has_true_identity:
                    self.chronicle.append(
                        steps.ConfigActivatedOnNode(
                            self.time.now_ms,
                            machine.nodeid,
                            effect.cluster.config_version,
                            hash(effect.cluster),
                            effect.cluster.rm.services,
                        )
                    )
            case participant_effects.AnswerRequest():
                is_job = self.jobs.accept_outcome(machine, effect.outcome)
                told = None if is_job else self.operators.record_outcome(machine, effect.outcome)
                if told is not None:
                    self.time.call_in(1, partial(self.deliver_event, machine, daemon.incarnation, told))
            case participant_effects.ExitAfterRejection():
                self.counts["daemons: refused"] += 1
                outnumbered = is_outvoted_by_foreign_nodes(daemon, self.machines.values(), self.votes)
                step = steps.DaemonRejected(self.time.now_ms, machine.nodeid, effect.text, outnumbered)
                self._record_machine_change(machine, step, f"refused: {effect.text}")
                daemon.is_ending = True
                daemon.services.stop_all(partial(self.kill_daemon, machine))
            case participant_effects.Restart():
                self.time.log_line(f"{machine.name} restarts: {effect.because}")
                self.counts["daemons: evicted"] += 1
                self._release_watchdog(machine)
                self.kill_daemon(machine)
                self.time.call_in(self._rng.randint(*RESTART_MS), lambda: self.start_daemon(machine))
            case participant_effects.WriteStore():
                self.disks.write_store(machine, daemon, effect)
            case participant_effects.UseVotes():
                daemon.port.configure(effect.table)
            case participant_effects.TerminateNode():
                self.counts["daemons: killed by an operator"] += 1
                self.time.log_line(f"{machine.name} dies: {effect.because}")
                self.kill_daemon(machine)
                self.agents.kill_all(machine)
            case participant_effects.Leave():
                remove_volatile_store(machine.place)
                self.counts["daemons: left"] += 1
                self._record_machine_change(
                    machine, steps.DaemonLeft(self.time.now_ms, machine.nodeid), "leaves"
                )
                daemon.port.leave()
                self._release_watchdog(machine)
                self._handle_daemon_exit(machine)
            case _:
                self.tasks.begin(machine, daemon, effect)

    def _send_log_entry(self, machine: Machine, daemon: Daemon, entry: Entry) -> None:
        if self.time.keep_log:
            self.time.log_line(f"{machine.name} sends {format_log_entry(entry)}")
        self.counts[f"messages: {type(entry).__name__}"] += 1
        try:
            daemon.port.send(encode(entry, find_common_protocol(daemon.participant.session)))
        except EngineError as error:
            self.chronicle.append(
                steps.InvalidAction(self.time.now_ms, f"the engine refused a message: {error}")
            )

    # Links

    def cut_links(self, pairs: list[tuple[NodeId, NodeId]], ms: int) -> None:
        """Cut links for a while."""
        self.links.cut(pairs, ms, lambda: self.links.record_quorum_reachability(self.machines.values()))

    def all_node_ids(self) -> tuple[NodeId, ...]:
        """The IDs of all machines, with the foreign machine last."""
        return (*self.machines, self.stranger.nodeid)

    def _record_machine_change(self, machine: Machine, step: steps.Step, text: str) -> None:
        """Record a machine's state change and its effect on quorum."""
        self.time.log_line(f"{machine.name} {text}")
        if machine.belongs:
            self.chronicle.append(step)
            self.links.record_quorum_reachability(self.machines.values())
