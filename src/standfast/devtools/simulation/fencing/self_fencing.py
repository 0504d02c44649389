"""Simulated watchdogs, watchers and fence disks, which run the real mailbox procedures, leases and keepalive rule."""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from msgspec.structs import replace

from standfast.cluster.entry import encode
from standfast.cluster.fencing.fence_lease import (
    LeaseNegotiator,
    can_avoid_reset,
    explain_unsafe_wait,
    must_stay_armed,
)
from standfast.cluster.participant_events import EntryDelivered, Event, FenceAttemptEnded, WatchdogArmed
from standfast.cluster.state import MemberStatus
from standfast.conf.fencing.self_fencing import (
    FenceDisk,
    compute_full_wait_s,
    count_required_writes,
    find_plan,
)
from standfast.conf.model import Cluster
from standfast.devtools.sim_engine.sim import SimNetwork
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.config.configs import FENCE_DISKS
from standfast.devtools.simulation.faults.fault import FenceDisksFail, LossyLink
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.operators import Operators
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.shared_disk import SharedDisk
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.fencing import keepalive_rule as rule
from standfast.fencing import link_loss
from standfast.fencing.domain import AttemptId
from standfast.ids import Incarnation, NodeId
from standfast.node.control.status_line import needs_watchdog
from standfast.wire import fence_mailbox as mailbox
from standfast.wire.fence_disk_format import RESET, DiskContentError, Header, encode_header

CHECK_MS = 500
DAEMON_SILENCE_MS = 25_000
_BLANK = bytes(512)


class Environment(Protocol):
    """The part of `World` that self-fencing uses."""

    scenario: Scenario
    time: Timeline
    network: SimNetwork
    operators: Operators
    machines: dict[NodeId, Machine]
    chronicle: list[steps.Step]
    counts: Counter[str]

    def set_power(self, machine: Machine, on: bool) -> None:
        """Power a machine on or off."""

    def start_daemon(self, machine: Machine) -> None:
        """Start a machine's daemon."""

    def kill_daemon(self, machine: Machine) -> None:
        """Terminate a machine's daemon."""

    def deliver_event(self, machine: Machine, incarnation: Incarnation, event: Event) -> None:
        """Deliver an event to a daemon."""


class _Watcher:
    """One watcher process and its watchdog. `reset_at` and `daemon_at` are in virtual time."""

    def __init__(self, machine: Machine, now_ms: int) -> None:
        self.machine = machine
        self.boots = machine.boots
        self.is_released = False
        self.state = rule.WatcherState(watchdog_ms=30_000)
        self.monitors: dict[FenceDisk, mailbox.MailboxMonitor] = {}
        self.reset_at = now_ms + self.state.watchdog_ms
        self.daemon_at = now_ms
        self.may_pet = True
        self.was_stalled = False

    def is_running(self) -> bool:
        return self.machine.powered and self.machine.boots == self.boots and not self.is_released


class SimulatedSelfFencing:
    """The self-fencing of all machines."""

    def __init__(self, world: Environment) -> None:
        self._world = world
        self._time = world.time
        self._rng = derive_rng(world.scenario.seed, "self-fencing")
        self._disks = {
            disk: SharedDisk(world.time, self._rng, {0: _build_header(disk)}) for disk in FENCE_DISKS
        }
        self._watchers: dict[NodeId, _Watcher] = {}
        self._leases: defaultdict[Incarnation, LeaseNegotiator] = defaultdict(LeaseNegotiator)
        self._runs: dict[tuple[NodeId, AttemptId], object] = {}  # a cancelled attempt may be run again
        self._online: set[Incarnation] = set()
        self._loss_percent: dict[NodeId, int] = {}
        self._has_only_disk_faults = all(isinstance(s.fault, FenceDisksFail) for s in world.scenario.schedule)

    def impair_disks(self, fault: FenceDisksFail) -> None:
        """Inject a disk fault."""
        for number in fault.disks:
            for nodeid in fault.nodeids:
                self._disks[FENCE_DISKS[number]].inject_fault(nodeid, fault.how, fault.ms)

    def impair_link(self, machine: Machine, fault: LossyLink) -> None:
        """Make a machine's link lose packets. If its daemon has withdrawn, it starts again when the loss ends."""
        world = self._world

        def repair() -> None:
            self._loss_percent.pop(machine.nodeid, None)
            world.network.set_lossy(machine.nodeid, is_lossy=False)
            world.start_daemon(machine)

        world.chronicle.append(steps.LinkBecameLossy(self._time.now_ms, machine.nodeid))
        self._loss_percent[machine.nodeid] = fault.percent
        world.network.set_lossy(machine.nodeid, is_lossy=True)
        self._time.call_in(fault.ms, repair)

    def handle_step(self, machine: Machine, daemon: Daemon, event: Event) -> None:
        """Start the watcher if necessary, and answer lease requests."""
        watcher = self._watchers.get(machine.nodeid)
        if watcher is None or not watcher.is_running():
            watcher = self._watchers[machine.nodeid] = _Watcher(machine, self._time.now_ms)
            self._time.call_in(1, partial(self._check, watcher))
        node, leases = daemon.participant, self._leases[daemon.incarnation]
        if isinstance(event, EntryDelivered) and (
            grant := leases.handle_entry(node, event.sender, event.entry, machine.local_ms(self._time.now_ms))
        ):
            daemon.port.send(encode(grant))
        if watcher.state.plans and (node.session.quorate is False or node.session.evicted):
            self._world.operators.distrust_maintenance()
        member = None if node.session.state is None else node.session.state.member(machine.nodeid)
        if (
            member is not None
            and member.status is MemberStatus.ONLINE
            and daemon.incarnation not in self._online
        ):
            self._online.add(daemon.incarnation)
            self._world.chronicle.append(steps.NodeCameOnline(self._time.now_ms, machine.nodeid))

    def release(self, machine: Machine) -> None:
        """Disarm the watchdog unless the daemon, which is about to exit, believes that services may be running."""
        node = None if machine.daemon is None else machine.daemon.participant
        if node is not None and needs_watchdog(node, node.session.me.inherits):
            return
        self.disarm(machine)

    def disarm(self, machine: Machine) -> None:
        """End the watcher, and disarm the watchdog."""
        if watcher := self._watchers.pop(machine.nodeid, None):
            watcher.is_released = True
        if not machine.resources:
            self._world.chronicle.append(steps.NodeHoldsNothing(self._time.now_ms, machine.nodeid))

    def stage_when_armed(
        self, machine: Machine, daemon: Daemon, cluster: Cluster, stage: Callable[[], None]
    ) -> None:
        """Call `stage` once the plan of a proposed configuration is armed."""
        plan, node = find_plan(cluster, machine.nodeid), daemon.participant
        if machine.daemon is not daemon or node.session.state is None or node.session.state.staging is None:
            return
        watcher = self._watchers.get(machine.nodeid)
        is_armed = plan is not None and watcher is not None and plan.digest in watcher.state.armed_plans
        if is_armed or plan not in self._leases[daemon.incarnation].build_order(node).plans:
            stage()
        else:
            self._time.call_in(CHECK_MS, partial(self.stage_when_armed, machine, daemon, cluster, stage))

    def begin(self, machine: Machine, daemon: Daemon, attempt: AttemptId, victim: Machine) -> None:
        """Run fence_disk or fence_watchdog."""
        world, plan = self._world, find_plan(daemon.participant.session.config, victim.nodeid)
        assert plan is not None
        daemon.attempts.add(attempt)
        run = self._runs[machine.nodeid, attempt] = object()
        world.chronicle.append(steps.FenceBegan(self._time.now_ms, machine.nodeid, victim.nodeid))
        begun_ms = machine.local_ms(self._time.now_ms)
        full_s = compute_full_wait_s(daemon.participant.session.config, victim.nodeid)
        missing = count_required_writes(len(plan.disks)) if plan.disks else 0

        def is_wanted() -> bool:
            return (
                machine.daemon is daemon
                and attempt in daemon.attempts
                and self._runs[machine.nodeid, attempt] is run
            )

        def finish(ok: bool) -> None:
            if is_wanted() and (ok or missing > 0) and not machine.defer_if_frozen(partial(finish, ok)):
                daemon.attempts.discard(attempt)
                world.counts[f"fencing: {'done' if ok else 'failed'}"] += 1
                world.chronicle.append(steps.FenceEnded(self._time.now_ms, machine.nodeid, victim.nodeid, ok))
                world.deliver_event(machine, daemon.incarnation, FenceAttemptEnded(attempt, ok, "simulated"))

        def count_delivery(error: str) -> None:
            nonlocal missing
            if not error and (missing := missing - 1) == 0:
                self._time.call_in(plan.wait_s * 1000, partial(finish, True))

        def wait_for_lease() -> None:
            if not is_wanted() or machine.defer_if_frozen(wait_for_lease):
                return
            credit_s = self._leases[daemon.incarnation].compute_credit_s(
                daemon.participant, victim.nodeid, begun_ms, machine.local_ms(self._time.now_ms)
            )
            if credit_s is None:
                self._time.call_in(100, wait_for_lease)
            else:
                self._time.call_in(max(1, full_s - credit_s) * 1000, partial(finish, True))

        state = daemon.participant.session.state
        if state is not None and explain_unsafe_wait(state, victim.nodeid):
            missing = 1
            self._time.call_in(1, partial(finish, False))
            return
        for disk in plan.disks:
            procedure = mailbox.deliver_message(disk.uuid, victim.name, plan.digest, machine.name, RESET)
            self._run_procedure(machine, disk, procedure, is_wanted, count_delivery)
        if plan.disks:
            self._time.call_in(mailbox.IO_MS_MAX, partial(finish, False))
        else:
            wait_for_lease()

    def _check(self, watcher: _Watcher) -> None:
        if not watcher.is_running():
            return
        machine, now_ms = watcher.machine, self._time.now_ms
        if now_ms >= watcher.reset_at:
            self._reset(machine, "watchdog")
            return
        self._time.call_in(CHECK_MS, partial(self._check, watcher))
        # The worst moment for a stall is between the decision and the keepalive.
        has_stale_permission = watcher.was_stalled and watcher.may_pet
        watcher.was_stalled = machine.frozen_since is not None
        if watcher.was_stalled:
            return
        daemon, local_ms = machine.daemon, machine.local_ms(now_ms)
        if daemon is not None:
            watcher.daemon_at = now_ms
            order = self._leases[daemon.incarnation].build_order(daemon.participant, watcher.state)
            watcher.state = rule.apply_order(watcher.state, order)
        watcher.state = rule.apply_mailboxes(watcher.state, self._collect_mailboxes(watcher), local_ms)
        is_proven = rule.may_send_keepalive(watcher.state, local_ms)
        watcher.may_pet = is_proven and now_ms < watcher.daemon_at + DAEMON_SILENCE_MS
        if watcher.may_pet or has_stale_permission:
            timeout_ms = min((known.plan.watchdog_ms for known in watcher.state.plans), default=30_000)
            watcher.state, watcher.reset_at = (
                replace(watcher.state, watchdog_ms=timeout_ms),
                now_ms + timeout_ms,
            )
        if watcher.state.message is not None:
            self._reset(machine, "message")
        elif daemon is not None and not daemon.is_ending:
            self._report_to_daemon(machine, daemon, watcher.state)

    def _report_to_daemon(self, machine: Machine, daemon: Daemon, state: rule.WatcherState) -> None:
        node, leases, local_ms = daemon.participant, self._leases[daemon.incarnation], state.checked_ms
        if rule.needs_lease(state, local_ms) and (request := leases.request_lease(node, local_ms)):
            daemon.port.send(encode(request))
        report = leases.report_arming(state)
        if self._loss_percent and self._is_link_at_fault(machine, node.session.config, state):
            self._withdraw(machine, daemon)
        elif report != WatchdogArmed(plans=node.own_work.armed_plans, is_disarmed=node.own_work.is_disarmed):
            self._world.deliver_event(machine, daemon.incarnation, report)
        elif rule.is_reset_imminent(state) and can_avoid_reset(
            node, is_busy=needs_watchdog(node, node.session.me.inherits)
        ):
            self._record_reset(machine, "daemon restart")
            self.release(machine)
            self._world.kill_daemon(machine)
            self._time.call_in(CHECK_MS, partial(self._world.start_daemon, machine))

    def _is_link_at_fault(self, machine: Machine, cluster: Cluster, state: rule.WatcherState) -> bool:
        overdue_ms = link_loss.find_overdue_lease_ms(cluster, machine.nodeid)
        if overdue_ms is None or state.proven_ms is None or state.checked_ms < state.proven_ms + overdue_ms:
            return False
        probes = {
            peer.nodeid: [self._probe(machine, peer) for _ in range(link_loss.PROBES_MAX)]
            for peer in self._world.machines.values()
            if peer is not machine
        }
        return bool(link_loss.is_link_at_fault(cluster, machine.nodeid, probes, link_loss.WITHDRAWAL_PERCENT))

    def _probe(self, machine: Machine, peer: Machine) -> link_loss.ProbeResult:
        crossings = [self._loss_percent.get(end.nodeid, 0) for end in (machine, peer, peer, machine)]
        if not peer.powered or any(self._rng.randrange(100) < percent for percent in crossings):
            return link_loss.ProbeResult.LOST
        return link_loss.ProbeResult.REFUSED if peer.daemon is None else link_loss.ProbeResult.ACCEPTED

    def _withdraw(self, machine: Machine, daemon: Daemon) -> None:
        """Kill the engine, stop the services, and exit."""

        def finish() -> None:
            if not must_stay_armed(daemon.participant, is_leaving=False):
                self.disarm(machine)
            self._world.chronicle.append(steps.ConditionsChanged(self._time.now_ms, (machine.nodeid,)))
            self._world.kill_daemon(machine)
            if machine.nodeid not in self._loss_percent:
                self._time.call_in(CHECK_MS, partial(self._world.start_daemon, machine))

        self._record_reset(machine, "withdrawal")
        daemon.is_ending = True
        self._world.network.host_down(machine.nodeid)
        daemon.services.stop_all(finish)

    def _collect_mailboxes(self, watcher: _Watcher) -> dict[FenceDisk, mailbox.MailboxState]:
        machine = watcher.machine
        for disk in (disk for known in watcher.state.plans for disk in known.plan.disks):
            if disk not in watcher.monitors:
                owner = mailbox.SlotOwner(
                    cluster="", name=machine.name, nodeid=machine.nodeid, boot_id=machine.boot_id
                )
                watcher.monitors[disk] = mailbox.MailboxMonitor(
                    owner, disk.uuid, lambda: machine.local_ms(self._time.now_ms)
                )
                self._poll(watcher, disk)
        return {disk: monitor.state for disk, monitor in watcher.monitors.items()}

    def _poll(self, watcher: _Watcher, disk: FenceDisk) -> None:
        def repeat(_: str) -> None:
            self._time.call_in(mailbox.POLL_MS, partial(self._poll, watcher, disk))

        procedure = watcher.monitors[disk].poll(rule.list_announcements(watcher.state, disk))
        self._run_procedure(watcher.machine, disk, procedure, watcher.is_running, repeat)

    def _run_procedure(
        self,
        machine: Machine,
        disk: FenceDisk,
        procedure: mailbox.DiskProcedure[object],
        is_running: Callable[[], bool],
        done: Callable[[str], None],
    ) -> None:
        """Run a procedure as long as its process `is_running`. `done` receives "" or the error."""

        def resume(sectors: Sequence[bytes] | None) -> None:
            if not is_running() or machine.defer_if_frozen(partial(resume, sectors)):
                return
            if sectors is None:
                done("I/O error")
                return
            try:
                request = procedure.send(sectors) if sectors else next(procedure)
            except (StopIteration, DiskContentError) as end:
                done("" if isinstance(end, StopIteration) else str(end))
                return
            if isinstance(request, mailbox.Write):
                data = request.data.ljust(len(_BLANK), b"\0")
                self._disks[disk].write(
                    machine.nodeid, request.sector, data, lambda ok: resume(() if ok else None)
                )
            else:
                span = range(request.sector, request.sector + request.count)
                self._disks[disk].read(
                    machine.nodeid,
                    lambda read: resume(None if read is None else [read.get(n, _BLANK) for n in span]),
                )

        resume(())

    def _reset(self, machine: Machine, cause: str) -> None:
        self._record_reset(machine, cause)
        self._world.chronicle.append(steps.MachineReset(self._time.now_ms, machine.nodeid))
        self._world.set_power(machine, False)
        self._time.call_in(
            self._rng.choice((50, 5_000, 30_000)), partial(self._world.set_power, machine, True)
        )

    def _record_reset(self, machine: Machine, cause: str) -> None:
        self._world.counts[f"self-fencing: {cause}"] += 1
        self._time.log_line(f"{machine.name} fences itself: {cause}")
        if self._has_only_disk_faults and steps.OperationBegan not in map(type, self._world.chronicle):
            text = f"{machine.name} fences itself although only disks have failed"
            self._world.chronicle.append(steps.InvalidAction(self._time.now_ms, text))


def _build_header(disk: FenceDisk) -> bytes:
    header = Header(uuid=disk.uuid, sector_size=len(_BLANK), watchdog_s=5, msgwait_s=20)
    return encode_header(header).ljust(len(_BLANK), b"\0")
