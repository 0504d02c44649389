"""The story world, with the parts that stories operate by hand running by themselves: monitors, fencing and disks."""

from collections import deque
from functools import partial
from itertools import combinations
from types import MethodType

from tests.simulation.explorer.acknowledgements import Acknowledgements
from tests.simulation.explorer.agents import ResourceAgents
from tests.simulation.explorer.clusters import DB, PRIMARY, VIP, WEB, WORKLOADS, build_config, list_resources
from tests.simulation.explorer.copies import Copies, Copy
from tests.simulation.explorer.database import Database
from tests.simulation.explorer.leases import Leases
from tests.simulation.explorer.machine import ExploredMachine, Fault

from standfast.cluster.explanation.lone_node_status import describe_pending_offer
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.fencing import fence_race_history as history
from standfast.cluster.fencing.fence_deferral import find_fence_deferral
from standfast.cluster.fencing.fence_race import decide_fence_race
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.health_entries import Remark
from standfast.cluster.maintenance.local_mode import can_detach
from standfast.cluster.participant_effects import ExitAfterRejection, Leave, TerminateNode
from standfast.cluster.participant_events import (
    AttributeSubmitted,
    FenceAttemptEnded,
    HealthChecked,
    QuorumReported,
    RequestSubmitted,
)
from standfast.cluster.state import ClusterState, DrainRequest, OperatorRequest
from standfast.cluster.store.lone_updates import get_lone_decision_record
from standfast.cluster.tests.story_machine import Clock
from standfast.cluster.tests.story_network import Line, StoryNetwork
from standfast.cluster.tests.story_world import StoryWorld
from standfast.engine.votequorum_info import VoteCount
from standfast.fencing.two_node_race import Connectivity, RaceAction, RaceDecision
from standfast.membership.view import DepartureReason
from standfast.node.control.local_status import add_quorum_device_votes
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.attributes import NodeAttribute
from standfast.wire.control.protocol import Status
from standfast.wire.health import Check, OverdueAction, Problem, ProblemKind, WarningFields
from standfast.wire.operations import Operation
from standfast.wire.replica_agent import ReplicaOrder

ROUNDS_MAX = 200  # of monitors, reports and fencing at one instant
STEP_MS = 12_000  # the time after each step; longer than a daemon's grace period
_CHECKS = {Fault.CANNOT_FORK: Check.AGENTS, Fault.DISK_FAILS: Check.DISK_FAILURE}


class ExploredWorld(StoryWorld):
    """A healthy cluster that can be copied. It records what happens in a step, and rules.py judges that."""

    def __init__(self, layout: str, workload: str) -> None:
        super().__init__()
        self.layout, self.workload = layout, workload
        self.cluster = build_config(layout, workload)
        self.machines = {
            node.nodeid: ExploredMachine(node.nodeid, self.cluster) for node in self.cluster.nodes
        }
        self.agents = ResourceAgents(self)
        self.database = Database(self) if "replicated" in workload else None
        self.copies = Copies(self) if "directory" in workload else None
        self.leases = Leases(self) if layout == "leases" else None
        self.acknowledged = Acknowledgements()
        self.leader = PRIMARY if self.database or WORKLOADS.get(workload) else DB
        self.has_fence_device = bool(self.cluster.nodes[0].methods)
        self.fencing_by_hand = True
        self.failed_devices: set[str] = set()  # "fence", "quorum"
        self.vote_holder = 1  # the quorum device votes for the partition of this node
        self.asked = 0
        self.unended_freezes: set[str] = set()  # see rules.record_expectations
        self.status: Status | None = None  # on the console, after the last step
        self.problems: list[Problem] = []  # in that status
        self.path: tuple[str, ...] = ()
        self.disturbed: set[str] = set()  # the groups of services that have a cause for an interruption
        self.forget_step()
        for machine in self.machines.values():
            self.boot(machine)
        self.finish_step()

    def fork(self) -> ExploredWorld:
        """Return an independent copy. It shares all records, which are immutable."""
        return _copy_mutable(self, {})

    def forget_step(self) -> None:
        """Discard the records of the last step."""
        self.lines, self.notes, self._states, self.agents.tasks = [], {}, {}, []
        self.requests, self.outcomes = [], {}
        self.interruptions: list[tuple[ExploredMachine, str]] = []
        self.fencings: list[tuple[ExploredMachine, ExploredMachine]] = []  # snapshots of fencer and victim
        self.overlaps: set[tuple[int, int]] = set()  # the nodes that have had the same resource
        self.inquorate: set[int] = set()  # the nodes that had to stop their services
        for machine in self.machines.values():
            machine.took, machine.lived = [], []

    def finish_step(self) -> None:
        """Let the cluster react, and let short timers expire."""
        self.settle()
        self.let_pass(STEP_MS)
        while self.leases and self.leases.expire():
            self.settle()
            self.let_pass(STEP_MS)
        states = filter(None, (machine.state for machine in self.machines.values()))
        if any(not victim.attempts for state in states for victim in state.fence.victims):
            self.let_pass(self.cluster.fence_daemon.post_join_delay_s * 1000)
        if self.copies:
            self.copies.write()
            self.settle()
        if self.database:
            self.database.write()
            self.settle()
            if not self.database.is_writable:  # the first write has exposed any lost secondary
                self.database.write()
                self.settle()
        for machine in self.machines.values():
            if machine.state and len(machine.state.members) > 1:
                machine.known_disk = machine.disk
        self.status = self._build_status(self.console) if self.console else None
        self.problems = self._select_problems(self.status) if self.status else []

    @property
    def console(self) -> ExploredMachine | None:
        """The machine on which the operator runs commands: the first that is quorate, or else has a daemon."""
        running = [machine for machine in self.machines.values() if machine.daemon]
        return min(running, key=lambda machine: not machine.is_quorate, default=None)

    def submit(self, kind: type, machine: ExploredMachine | None = None, **fields) -> str:
        """Submit a request on a machine, by default on the console. Return its ID."""
        machine = machine or self.console
        self.asked += 1
        request = kind(id=f"r{self.asked}", asked_by=machine.nodeid, **fields)
        if _is_refused_by_command(machine.state, request):
            self._say(f"the command refuses {request.id}, because a service could not start again")
            return request.id
        self.requests.append(request)
        self.open_requests[request.id] = machine.nodeid
        self.acknowledged.record_request(request, machine.state)
        self.feed(machine, RequestSubmitted(request))
        self.settle()
        return request.id

    def list_problems(self, machine: ExploredMachine) -> list[Problem]:
        """Return the problems that the status shows on a machine. Nothing here checks fence devices."""
        return self._select_problems(self._build_status(machine))

    def _build_status(self, machine: ExploredMachine) -> Status:
        return build_cluster_status(
            machine.daemon,
            1_000_000 + self.now_ms // 1000,
            addresses={},
            clients=0,
            add_local_facts=partial(self._add_device_vote, machine),
        )

    def _select_problems(self, status: Status) -> list[Problem]:
        lasting = {ProblemKind.FENCE_DEVICE_UNTESTED}
        services = (service for other in self.machines.values() for service in other.disk.rm.services)
        if not self.has_fence_device and any(service.requires_fencing for service in services):
            lasting.add(ProblemKind.FENCE_DEVICE_MISSING)
        return [problem for problem in status.problems if problem.kind not in lasting]

    def _add_device_vote(self, machine: ExploredMachine, status: Status) -> Status:
        if self.layout != "qdevice":
            return status
        vote = int(self._has_device_vote(machine))
        count = VoteCount(
            quorate=status.quorate,
            quorum=2,
            total_votes=machine.ballot.total + vote,
            expected_votes=3,
            device_votes=vote,
            device_votes_max=1,
            flags=0,
        )
        return add_quorum_device_votes(status, count)

    def locate_services(self) -> dict[str, ExploredMachine | None]:
        """Return where the leader, vip and web really run, judging by the resource that each has in all versions."""
        machines = sorted(self.machines.values(), key=lambda machine: not machine.daemon)
        resources = {name: min(list_resources(self.cluster, name)) for name in (self.leader, VIP, WEB)}
        return {name: next((m for m in machines if own in m.active), None) for name, own in resources.items()}

    def are_connected(self, first: ExploredMachine, second: ExploredMachine) -> bool:
        return self._side(first.nodeid) == self._side(second.nodeid)

    def handle_start(self, machine: ExploredMachine, name: str) -> None:
        if name == WEB and self.copies:
            self.copies.start(machine)
        elif name == PRIMARY and self.database:
            self.database.promote(machine)
        elif name == machine.copy and self.database:
            machine.order = ReplicaOrder(node=machine.name)
        elif name == machine.copy:
            machine.waiting.append(AttributeSubmitted(NodeAttribute(machine.name, "master-server", "10")))

    def handle_stop(self, machine: ExploredMachine, name: str) -> None:
        self.interruptions.append((machine, name))
        if name == WEB and self.copies:
            self.copies.stop(machine)
        if machine.daemon.session.quorate is False or machine.daemon.session.evicted:
            self.inquorate.add(machine.nodeid)
        elif self.leases and (state := machine.state):
            # With leases, the services stop just before the departure that ends the quorum.
            staying = sum(not member.leaving for member in state.members)
            if staying < len(state.members) and 2 * staying <= state.ballot.expected:
                self.inquorate.add(machine.nodeid)
        if name in (PRIMARY, machine.copy):
            machine.stalled_source = ""
            machine.order = ReplicaOrder(node=machine.name)

    def settle(self) -> None:
        for _ in range(ROUNDS_MAX):
            self.network.form_views()
            super().settle()
            busy = [machine for machine in self.machines.values() if machine.daemon and self._poll(machine)]
            if not busy and not self._finish_first_attempt():
                return
        raise AssertionError("L2: the cluster never becomes idle")

    def staged(self, machine: ExploredMachine, *, ok: bool, text: str = "") -> None:
        super().staged(machine, ok=not machine.store_error, text=machine.store_error)

    def stored(self, machine: ExploredMachine, what: str, *, ok: bool, text: str = "") -> None:
        super().stored(machine, what, ok=not machine.store_error, text=machine.store_error)

    def _poll(self, machine: ExploredMachine) -> bool:
        """Run a daemon's periodic checks. Return True if any had a new result."""
        daemon, has_new_order = machine.daemon, False
        if (remarks := _list_warnings(machine)) != (daemon.own_work.remarks or ()):
            machine.waiting.append(HealthChecked(remarks=remarks))
        if machine.has_device_vote is not None and machine.has_device_vote != self._has_device_vote(machine):
            machine.waiting.append(self._build_quorum_report(machine, daemon.session.view))
        if self.leases:
            self.leases.arm_watchdog(machine)
        if machine.fault is not Fault.CANNOT_FORK:
            self.agents.resume_blocked(machine)
            self.agents.monitor(machine)
            has_new_order = self.database is not None and self.database.replicate(machine)
        has_new_order |= self.copies is not None and self.copies.poll(machine)
        has_events = bool(machine.waiting)
        self.drain(machine)
        return has_events or has_new_order

    def _has_device_vote(self, machine: ExploredMachine) -> bool:
        if self.vote_holder not in self.network.hosts or not self.network.sides:
            self.vote_holder = min(self.network.hosts)
        return "quorum" not in self.failed_devices and self.are_connected(
            machine, self.machines[self.vote_holder]
        )

    def _build_quorum_report(self, machine: ExploredMachine, view) -> QuorumReported:
        report = super()._build_quorum_report(machine, view)
        if self.layout != "qdevice":
            return report
        machine.has_device_vote = self._has_device_vote(machine)
        return (
            QuorumReported(view.view_id, quorate=True, attainable=True) if machine.has_device_vote else report
        )

    def _finish_first_attempt(self) -> bool:
        """End the fencing attempt that would end first. Return False if there is none."""
        races = [(self._decide_race(m), m) for m in self.machines.values() if m.attempts]
        if not races:
            return False
        decision, machine = min(races, key=lambda race: race[0].head_start_ms)
        attempt = machine.attempts[0]
        if decision.stance is RaceAction.STAND_BACK:
            text = decision.describe_deferral(machine.name, self.machines[attempt[0]].name)
            machine.attempts.remove(attempt)
            machine.waiting.append(
                FenceAttemptEnded(attempt, fenced=False, text=text, deferral=decision.deferral)
            )
        else:
            snapshots = tuple(_copy_mutable([machine, self.machines[attempt[0]]], {}))
            failure = self.run_fence_device(machine, self.machines[attempt[0]])
            if not failure:
                self.fencings.append(snapshots)
            if attempt in machine.attempts:  # its own lease may have expired during the wait
                machine.attempts.remove(attempt)
                machine.waiting.append(FenceAttemptEnded(attempt, not failure, failure or "fenced"))
        self.drain(machine)
        return True

    def run_fence_device(self, fencer: ExploredMachine, victim: ExploredMachine) -> str:
        """Switch the victim off, or wait for the end of its lease. Return why that has failed, or ""."""
        if not self._can_fence(fencer):
            return "the switch does not answer"
        if self.leases:
            return self.leases.wait_for(fencer, victim)
        self.take_power(victim)
        return ""

    def _can_fence(self, machine: ExploredMachine) -> bool:
        return (
            self.has_fence_device
            and "fence" not in self.failed_devices
            and machine.fault is not Fault.CANNOT_FORK
        )

    def _decide_race(self, machine: ExploredMachine) -> RaceDecision:
        """Apply the daemon's race policy. The client network works, so a peer answers there if it has power."""
        state, peer = machine.state, self.machines[machine.attempts[0][0]]
        is_off = not peer.is_powered and self._can_fence(machine)
        if deferral := find_fence_deferral(
            state, machine.nodeid, peer.nodeid, machine.race.now, is_off=is_off
        ):
            return deferral
        if self.layout != "two":
            return RaceDecision(RaceAction.FENCE, "has quorum")
        may_serve = peer.is_powered and bool(peer.active)
        seen = Connectivity(other_answers=peer.is_powered, other_is_off=is_off, other_may_serve=may_serve)
        return decide_fence_race(state, machine.nodeid, state.fence.victim(peer.nodeid), machine.race, seen)

    def _act(self, machine: ExploredMachine, effect) -> None:
        if self.leases and isinstance(effect, Leave | TerminateNode | ExitAfterRejection):
            self.leases.close_watchdog(machine, effect)
        if isinstance(effect, Leave):
            machine.race = history.record_clean_shutdown(machine.race, machine.state)
            machine.is_initialized = False
            self.network.hosts.discard(machine.nodeid)  # corosync stops with the daemon
            if can_detach(machine.daemon.session):  # its services keep running
                self.end_daemon(machine, DepartureReason.LEAVE)
                return
        elif isinstance(effect, TerminateNode):
            machine.active.difference_update(*machine.trees.values())
            machine.trees = {}
        super()._act(machine, effect)

    def _answered(self, machine: ExploredMachine, effect) -> None:
        self.outcomes[effect.outcome.request] = effect.outcome
        is_lone = machine.state and get_lone_decision_record(machine.state, machine.nodeid).value
        self.acknowledged.record_outcome(
            effect.outcome, has_warning=bool(is_lone) or effect.outcome.not_durable
        )
        super()._answered(machine, effect)

    def _noted(self, nodeid: int, note) -> None:
        if self.machines[nodeid] is self.console:
            self._say(f"{note.event} {note.subject}: {note.text}")

    def _check_state(self, machine: ExploredMachine, before) -> None:
        super()._check_state(machine, before)
        if (state := machine.state) is not None and state is not before:
            machine.race = history.update_fence_race_history(machine.race, state, machine.nodeid)

    def _check_owners(self) -> None:
        for pair in combinations(self.machines.values(), 2):
            if common := pair[0].active & pair[1].active:
                common &= pair[0].list_protected_resources() | pair[1].list_protected_resources()
                assert not common, f"S1: {min(common)} is active on two nodes"
                self.overlaps.add((pair[0].nodeid, pair[1].nodeid))


def _is_refused_by_command(state: ClusterState | None, request: OperatorRequest) -> bool:
    """Return True if the plan of a restart, move or standby stops a service that then has to wait for a fencing."""
    is_move = isinstance(request, ServiceRequest) and request.operation in (
        Operation.RESTART,
        Operation.RELOCATE,
    )
    if state is None or not state.fence.victims or not (is_move or isinstance(request, DrainRequest)):
        return False
    return any(move.obstacle and move.target is None for move in forecast_moves(state, request).moves)


def _list_warnings(machine: ExploredMachine) -> tuple[Remark, ...]:
    """Return the results of a daemon's health checks."""
    offer = describe_pending_offer(machine.daemon)
    pending = (Remark("", offer.text, Check.CONFIG_PENDING.value, offer),) if offer else ()
    return (*_list_fault_warnings(machine), *pending)


def _list_fault_warnings(machine: ExploredMachine) -> tuple[Remark, ...]:
    if machine.fault not in _CHECKS:
        return ()
    fields = WarningFields(machine.fault.value, "repair it")
    overdue = (
        Remark(name, fields.text, OverdueAction.STOP.value, fields) for name in sorted(machine.overdue)
    )
    return (Remark("", fields.text, _CHECKS[machine.fault].value, fields), *overdue)


_OBJECTS = {
    ExploredWorld,
    ExploredMachine,
    ResourceAgents,
    Database,
    Copies,
    Copy,
    Leases,
    Acknowledgements,
    StoryNetwork,
    Line,
    Clock,
}
_MUTABLE = {*_OBJECTS, dict, list, set, deque, MethodType}


def _copy_mutable(value, copies: dict[int, object]):
    """Copy the world's objects and containers. copy.deepcopy would also copy every record, at many times the cost."""
    kind = type(value)
    if kind not in _MUTABLE:
        return value
    if id(value) not in copies:
        if kind in _OBJECTS:
            copies[id(value)] = copy = object.__new__(kind)
            copy.__dict__ = _copy_mutable(vars(value), copies)
        elif kind is dict:
            copies[id(value)] = {key: _copy_mutable(item, copies) for key, item in value.items()}
        elif kind is MethodType:
            copies[id(value)] = MethodType(value.__func__, _copy_mutable(value.__self__, copies))
        else:
            copies[id(value)] = kind([_copy_mutable(item, copies) for item in value])
    return copies[id(value)]
