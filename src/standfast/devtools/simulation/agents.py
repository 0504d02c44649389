"""The processes of resource agents on simulated machines: they take time, fail, hang, and outlive their daemon.

Guests migrate, also in the moment in which the machine that they leave loses its power, or its daemon is replaced.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from random import Random

from msgspec.structs import replace

from standfast.cluster.participant_events import Event
from standfast.conf.instances import get_configured_name, is_copy, make_primary_name
from standfast.conf.model import Cluster
from standfast.devtools.simulation.chronicle import (
    ActualState,
    AgentCalled,
    InvalidAction,
    Notified,
    ServiceActionEnded,
    Step,
)
from standfast.devtools.simulation.faults.defects import Defects
from standfast.devtools.simulation.faults.fault import Agents, Moment
from standfast.devtools.simulation.machine import AgentCall, Machine, Resource
from standfast.devtools.simulation.replicated_data import ReplicatedDatabase
from standfast.devtools.simulation.resources import Resources
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.devtools.simulation.trees import STATEFUL, is_shared, list_exclusive_resources
from standfast.ids import Incarnation, NodeId, ServiceName
from standfast.node.agents.executor import AgentOutcome
from standfast.node.services.storage_watch import WATCHED_AGENTS
from standfast.resources.agent_call import (
    FAILED_PROMOTED,
    NOT_RUNNING,
    RUNNING_PROMOTED,
    STILL_HERE,
    AgentOperation,
)

AGENT_MS = (5, 400)  # how long a start or a stop takes
SLOW_MS = 8_000  # maximum extra delay of a slow agent
HANG_MS = 15_000  # the timeout of agents that hang
TOLD_MS = (1, 20)  # from a failure notification to the status check
MIGRATE_MS = (50, 4_000)  # duration of a guest migration
LOOK_MS = (1, 20)  # how long a status check, or a call with nothing to do, takes

SUCCESS = AgentOutcome(exit_code=0)
PROMOTED = AgentOutcome(exit_code=RUNNING_PROMOTED)
FAILURE = AgentOutcome(exit_code=1, output="simulated")
REJECTION = AgentOutcome(exit_code=6, output="simulated")  # OCF_ERR_CONFIGURED
TIMEOUT = AgentOutcome(exit_code=None, timed_out=True)
KILLED = AgentOutcome(exit_code=None, cancelled=True)

_ROLE_CHANGES = (AgentOperation.PROMOTE, AgentOperation.DEMOTE)
_MAY_OVERLAP = {AgentOperation.STATUS, AgentOperation.REPLICATE}

Feed = Callable[[Machine, Incarnation, Event], None]
See = Callable[[Moment, NodeId, NodeId], None]
Reach = Callable[[NodeId, NodeId], bool]


class ServiceAgents:
    """All resource agents of all machines."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        counts: Counter[str],
        *,
        scenario: Scenario,
        machines: Mapping[NodeId, Machine],
        see: See,
        reach: Reach,
    ) -> None:
        """`see` notifies the fault triggers; `reach` tests connectivity between two machines."""
        self.resources = Resources(time, chronicle, counts)
        self.defects = Defects()
        self.database: ReplicatedDatabase | None = None
        self._scenario = scenario
        self._time = time
        self._chronicle = chronicle
        self._counts = counts
        self._machines = {machine.name: machine for machine in machines.values()}
        self._see = see
        self._reach = reach
        self._chance: dict[NodeId, Random] = {}
        self._seen: set[str] = set()  # services and resources that an agent was called for
        self.stuck: set[ServiceName] = set()  # services of which some stop ever failed
        self.broken_until: dict[ServiceName, int] = {}  # no start of these succeeds before
        self.crashing_until: dict[ServiceName, int] = {}  # these fail right after every start before

    def vary_delays(self, variant: int) -> None:
        """Draw the agents' delays and outcomes from another sequence of random numbers."""
        for nodeid, rng in self._chance.items():
            rng.seed(f"{self._scenario.seed} {nodeid} {variant}")

    def launch(self, machine: Machine, call: AgentCall) -> None:
        """Start an agent's process."""
        there = machine.resources.get(call.resource)
        self._seen.update((call.service, call.resource))
        if call.operation is not AgentOperation.STATUS or (
            there is not None and there.truth is ActualState.PART
        ):
            self._record_agent_call(machine, call)
        if any(o.service == call.service and not _may_overlap(o, call) for o in machine.calls):
            text = f"{machine.name} runs two agents of {call.service} at once"
            self._chronicle.append(InvalidAction(self._time.now_ms, text))
        is_rejected = self.defects.is_rejected(call.resource)
        if call.starts and not is_rejected and (there is None or there.truth is not ActualState.WHOLE):
            is_early = self._scenario.structural and self._get_rng(machine).random() < 0.5
            self.resources.set_resource_state(
                machine, call.resource, Resource(call.service, ActualState.PART, is_early)
            )
        if call.operation is AgentOperation.PROMOTE and there is not None:
            self.resources.set_role(machine, call.service, ActualState.PART)
        if call.notice is not None and not call.notice.is_pre:
            self._record_notification(call.notice)
        machine.calls.append(call)
        ms, outcome = (LOOK_MS[1], REJECTION) if is_rejected else self._draw_outcome(machine, call)
        self._time.call_in(ms, partial(self.finish, machine, call, outcome))
        if call.starts or call.operation in (AgentOperation.STOP, AgentOperation.NOTIFY, *_ROLE_CHANGES):
            self._see(Moment.AGENT_CALLED, machine.nodeid, machine.nodeid)

    def finish(self, machine: Machine, call: AgentCall, outcome: AgentOutcome) -> None:
        """End an agent's process, unless it has ended, and apply what it has done."""
        if call not in machine.calls or machine.defer_if_frozen(partial(self.finish, machine, call, outcome)):
            return
        machine.calls.remove(call)
        if call.starts:
            self._apply_start_result(machine, call, ok=outcome is SUCCESS)
        elif call.operation is AgentOperation.STOP:
            outcome = self._apply_stop_result(machine, call, outcome)
        elif call.operation is AgentOperation.MIGRATE:
            has_left = (
                outcome is SUCCESS or not self._get_rng(machine).randrange(3)
            ) and self._migrate_guest(machine, call)
            outcome = FAILURE if outcome is SUCCESS and not has_left else outcome
        elif call.operation is AgentOperation.STATUS and outcome is SUCCESS:
            outcome = self._check_status(machine, call)
        elif call.operation in _ROLE_CHANGES:
            outcome = self._apply_role_change(machine, call, outcome)
        elif call.notice is not None and call.notice.is_pre:
            self._record_notification(call.notice)
        if self.database is not None and call.order is not None:
            outcome = self.database.finish_action(machine, call.operation, call.order, outcome)
        if self._time.keep_log and (
            call.operation is not AgentOperation.STATUS or outcome not in (SUCCESS, PROMOTED)
        ):
            self._time.log_line(
                f"{machine.name} agent exits {outcome.exit_code}: {call.operation} {call.resource}"
            )
        if not call.exited.cancelled():
            call.exited.set_result(outcome)

    def kill_all(self, machine: Machine) -> None:
        """Kill every agent and every server on a machine."""
        for call in tuple(machine.calls):
            self.finish(machine, call, KILLED)
        self.resources.kill_servers(machine)

    def start_by_hand(self, machine: Machine, cluster: Cluster, service: ServiceName) -> None:
        """Mark a new service as already running, as if an administrator had started it manually."""
        names = list_exclusive_resources(cluster, service)
        if (
            machine.agents is Agents.OURS
            and not self._scenario.structural
            and self._seen.isdisjoint((service, *names))
        ):
            self._seen.add(service)
            for name in sorted(names):
                self.resources.set_resource_state(machine, name, Resource(service, ActualState.WHOLE))

    def crash_resource(self, machine: Machine, service: ServiceName, rng: Random | None = None) -> None:
        """Fail one resource of a service, or its primary role. In half of the cases, the daemon is notified immediately."""
        if machine.services.get(service) is not ActualState.WHOLE:
            return
        rng = rng or self._get_rng(machine)
        name = rng.choice(
            [n for n, r in machine.resources.items() if r.service == service and not is_shared(n)]
        )
        if self.resources.get_role(machine, service) is ActualState.WHOLE and not rng.randrange(3):
            self.resources.set_role(machine, service, ActualState.DEAD)
        else:
            self.resources.fail(machine, name)
        if machine.daemon is not None and rng.randrange(2):
            self._time.call_in(rng.randint(*TOLD_MS), partial(machine.daemon.services.check_now, name))

    def stall_server(self, machine: Machine, service: ServiceName) -> None:
        """Fail a copy without ending its server, which therefore remains writable."""
        assert self.database is not None
        for name in [name for name, resource in machine.resources.items() if resource.service == service]:
            self.resources.fail(machine, name)
            if machine.daemon is not None:
                self._time.call_in(TOLD_MS[1], partial(machine.daemon.services.check_now, name))
        self.database.keep_writable(machine)

    def handle_power_loss(self, machine: Machine) -> None:
        """Nothing runs on a machine without power; a guest may just have left it."""
        for call in machine.calls:
            if call.operation is AgentOperation.MIGRATE and self._get_rng(machine).randrange(2):
                self._migrate_guest(machine, call)
        machine.services.clear()
        machine.resources.clear()
        machine.roles.clear()
        machine.calls.clear()

    def _check_status(self, machine: Machine, call: AgentCall) -> AgentOutcome:
        if (there := machine.resources.get(call.resource)) is None:
            return AgentOutcome(exit_code=NOT_RUNNING, output="simulated")
        is_healthy = there.truth is ActualState.WHOLE or there.passes_early
        role = self.resources.get_role(machine, there.service) if call.resource.startswith(STATEFUL) else None
        if role in (None, ActualState.DEAD):
            return SUCCESS if is_healthy else FAILURE
        return PROMOTED if is_healthy else AgentOutcome(exit_code=FAILED_PROMOTED, output="simulated")

    def _apply_role_change(self, machine: Machine, call: AgentCall, outcome: AgentOutcome) -> AgentOutcome:
        """After a promotion or demotion that fails or is killed, the copy acts as a primary."""
        there, promotes = machine.resources.get(call.resource), call.operation is AgentOperation.PROMOTE
        if outcome is SUCCESS and promotes and (there is None or there.truth is not ActualState.WHOLE):
            outcome = FAILURE
        ok, name = outcome is SUCCESS, make_primary_name(get_configured_name(call.service))
        self._counts[f"roles: {call.operation} {'done' if ok else 'failed'}"] += 1
        if ok and there is not None:
            self.resources.set_role(machine, call.service, ActualState.WHOLE if promotes else None)
        self._chronicle.append(
            ServiceActionEnded(self._time.now_ms, machine.nodeid, name, start=promotes, ok=ok)
        )
        return outcome

    def _record_notification(self, notice: Notified) -> None:
        self._counts["roles: notify"] += 1
        self._chronicle.append(replace(notice, at_ms=self._time.now_ms))
        if self._time.keep_log:
            self._time.log_line(f"node{notice.nodeid} {self._chronicle[-1]}")

    def _record_agent_call(self, machine: Machine, call: AgentCall) -> None:
        state = None if machine.daemon is None else machine.daemon.participant.session.state
        record = None if state is None else state.service(call.service)
        is_owner = record is not None and record.owner == machine.nodeid
        self._time.log_line(f"{machine.name} agent: {call.operation} {call.resource} of {call.service}")
        self._chronicle.append(
            AgentCalled(
                self._time.now_ms, machine.nodeid, call.service, call.resource, call.operation, is_owner
            )
        )

    def _draw_outcome(self, machine: Machine, call: AgentCall) -> tuple[int, AgentOutcome]:
        rng = self._get_rng(machine)
        if (disk := machine.hung_disk) is not None and (
            is_copy(call.service) or (disk.affects_followers and call.operation is AgentOperation.STOP)
        ):
            is_stopping = call.operation in (AgentOperation.STOP, AgentOperation.DEMOTE)
            hangs = disk.stop_hangs and is_stopping and call.resource in machine.resources
            if call.starts or call.resource in machine.resources:
                return (HANG_MS, TIMEOUT) if hangs else (rng.randint(*LOOK_MS), FAILURE)
        if call.operation in (AgentOperation.STATUS, AgentOperation.RECONFIG, AgentOperation.REPLICATE):
            return rng.randint(*LOOK_MS), SUCCESS
        fails = rng.randrange(100) < (
            machine.stop_fails if call.operation is AgentOperation.STOP else machine.start_fails
        )
        if call.operation is AgentOperation.MIGRATE:
            return rng.randint(*MIGRATE_MS), FAILURE if fails else SUCCESS
        if rng.randrange(100) < machine.hangs:
            return HANG_MS, TIMEOUT
        ms = rng.randint(*(AGENT_MS if call.resource in machine.resources else LOOK_MS))
        if rng.randrange(100) < machine.slow:
            ms += rng.randint(0, SLOW_MS)
        if call.operation is AgentOperation.STOP and call.resource in machine.resources:
            ms += machine.stop_ms
        is_broken = self.defects.is_failing(machine, call) or (
            call.starts and self.broken_until.get(get_configured_name(call.service), 0) > self._time.now_ms
        )
        return ms, FAILURE if fails or is_broken or call.operation in machine.failing_actions else SUCCESS

    def _apply_start_result(self, machine: Machine, call: AgentCall, *, ok: bool) -> None:
        self._counts[f"starts: {'done' if ok else 'failed'}"] += 1
        if ok:
            self.resources.set_resource_state(
                machine, call.resource, Resource(call.service, ActualState.WHOLE)
            )
        if not ok or machine.services.get(call.service) is ActualState.WHOLE:
            self._chronicle.append(
                ServiceActionEnded(self._time.now_ms, machine.nodeid, call.service, start=True, ok=ok)
            )
            self._see(Moment.SERVICE_STARTED, machine.nodeid, machine.nodeid)
        if self.crashing_until.get(get_configured_name(call.service), 0) > self._time.now_ms:
            self._time.call_in(AGENT_MS[1], partial(self.crash_resource, machine, call.service))

    def _apply_stop_result(self, machine: Machine, call: AgentCall, outcome: AgentOutcome) -> AgentOutcome:
        """A stop that fails or is killed leaves the resource as it was."""
        ok, there = outcome is SUCCESS, machine.resources.get(call.resource)
        self._counts[f"stops: {'done' if ok else 'failed'}"] += 1
        if not ok:
            self.stuck.add(call.service)
        elif not (is_shared(call.resource) and call.has_other_users):
            self.resources.remove(machine, call.resource)
        if not ok or (there is not None and call.service not in machine.services):
            self._chronicle.append(
                ServiceActionEnded(self._time.now_ms, machine.nodeid, call.service, start=False, ok=ok)
            )
            self._see(Moment.SERVICE_STOPPED, machine.nodeid, machine.nodeid)
        if outcome in (FAILURE, TIMEOUT) and there is not None and there.truth is not ActualState.WHOLE:
            return AgentOutcome(exit_code=STILL_HERE, output="simulated")  # a status check would not tell
        return outcome

    def _migrate_guest(self, machine: Machine, call: AgentCall) -> bool:
        """Move a running guest in one instant, if it can reach its target; return whether it has moved."""
        aim, guest = self._machines[call.target], machine.resources.get(call.resource)
        is_there = aim.powered and aim.frozen_since is None and self._reach(machine.nodeid, aim.nodeid)
        if (
            guest is None
            or guest.truth is not ActualState.WHOLE
            or not is_there
            or call.resource in aim.resources
        ):
            return False
        self.resources.remove(machine, call.resource)
        self.resources.set_resource_state(aim, call.resource, guest)
        self._counts["migrations"] += 1
        return True

    def _get_rng(self, machine: Machine) -> Random:
        if machine.nodeid not in self._chance:
            self._chance[machine.nodeid] = derive_rng(self._scenario.seed, f"agents of {machine.name}")
        return self._chance[machine.nodeid]


def _may_overlap(running: AgentCall, new: AgentCall) -> bool:
    """Return True for a monitor beside `replicate`, and for that of a file system during the stop of another resource."""
    is_storage_probe = (
        (running.operation, new.operation) == (AgentOperation.STOP, AgentOperation.STATUS)
        and new.resource.partition(" ")[0] in WATCHED_AGENTS
        and new.resource != running.resource
    )
    return is_storage_probe or {running.operation, new.operation} == _MAY_OVERLAP
