"""Runs the daemon's real service code for one incarnation of a simulated daemon."""

import asyncio
from collections.abc import Callable
from functools import partial
from urllib.parse import unquote

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.cluster.participant_effects import (
    MaintenanceTask,
    ResumeServices,
    SuspendServices,
    TakeInventory,
)
from standfast.cluster.participant_events import AttributeSubmitted, CheckFailed, Event, WorkEnded
from standfast.conf.instances import is_primary
from standfast.conf.model import Cluster, ClusterNode, Recovery
from standfast.decoding import from_json
from standfast.devtools.simulation.agents import KILLED, PROMOTED, SUCCESS, Feed, ServiceAgents
from standfast.devtools.simulation.chronicle import (
    DisablePolicyTriggered,
    ManagementSwitched,
    Notified,
    ServiceActionBegan,
    ServiceReconfigBegan,
    StartedResourceCounts,
    Step,
)
from standfast.devtools.simulation.config.policy_configs import HEALTH
from standfast.devtools.simulation.event_loop import VirtualLoop
from standfast.devtools.simulation.faults.fault import Agents
from standfast.devtools.simulation.fencing.device_behaviour import SimulatedFenceDevices
from standfast.devtools.simulation.ledgers import SimulatedEventLogs
from standfast.devtools.simulation.machine import AgentCall, Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.devtools.simulation.trees import (
    CHECK_S,
    build_agent_metadata,
    identify_resource,
    list_elements,
)
from standfast.ids import NodeId, ServiceName
from standfast.node.agents import installed_agents
from standfast.node.agents.concurrency_limit import AgentSlots
from standfast.node.agents.executor import AgentCommand, AgentOutcome
from standfast.node.agents.hung import HungAgents
from standfast.node.control.status_line import is_leaving
from standfast.node.daemon.service_subsystem import ServiceSubsystem
from standfast.node.fencing.devices import FenceOperationResult
from standfast.node.services.gate import AgentCallGate
from standfast.resources.agent_call import AgentOperation
from standfast.services.work.tasks import (
    ChangeService,
    InitializeService,
    NotifyCopy,
    ServiceTask,
    StartService,
    StopService,
)
from standfast.wire.attributes import NodeAttribute
from standfast.wire.ledger import LedgerLine
from standfast.wire.replica_agent import ORDER_VARIABLE, ReplicaOrder

UNFENCE_S = 0.1

_PROGRAMS = {kind: installed_agents.AgentProgram(kind, "/") for kind in build_agent_metadata(Agents.OURS)}
_META = "OCF_RESKEY_CRM_meta_"
_ORDER_DECODER = json.Decoder(ReplicaOrder)
TURNS = 64
KILL_S = 0.04  # until an agent that is terminated is gone


class ServiceCodeContext(Struct, frozen=True, kw_only=True):
    """The parts of the world that the service code of a daemon touches."""

    time: Timeline
    chronicle: list[Step]
    ledgers: SimulatedEventLogs
    agents: ServiceAgents
    sockets: SimulatedFenceDevices
    feed: Feed
    has_health_checks: bool


class SimulatedAgentProcesses:
    """The AgentProcesses of one daemon. An agent knows only its arguments and its environment."""

    def __init__(
        self,
        machine: Machine,
        agents: ServiceAgents,
        count_start: Callable[[ServiceName], None],
        set_attribute: Callable[[str, str | None], None],
    ) -> None:
        self.hung = HungAgents(machine.place.agents)
        self.slots = AgentSlots(TURNS)
        self._machine = machine
        self._agents = agents
        self._count_start = count_start
        self._set_attribute = set_attribute
        self._left_over = tuple(machine.calls)
        self._loop = asyncio.get_running_loop()
        self._daemon = machine.daemon

    async def run(self, order: AgentCommand, give_up: asyncio.Future[None]) -> AgentOutcome:
        """Run one agent until it exits, times out or is given up."""
        if self._machine.daemon is not self._daemon:  # it was killed in the middle of this task's step
            await self._loop.create_future()
        environment = dict(order.environment)
        service, operation = (
            ServiceName(unquote(order.record.rpartition(".")[0])),
            AgentOperation(order.arguments[0].replace("monitor", "status")),
        )
        if operation is AgentOperation.START:
            self._count_start(service)
        resource = identify_resource(order.program, lambda name: environment.get(f"OCF_RESKEY_{name}"))
        if not resource:
            return SUCCESS
        told = environment.get(ORDER_VARIABLE)
        call = AgentCall(
            service=service,
            resource=resource,
            operation=operation,
            target=order.arguments[-1],
            has_other_users=environment["OCF_RESKEY_RGMANAGER_meta_refcnt"] != "0",
            notice=self._read_notice(service, environment) if operation is AgentOperation.NOTIFY else None,
            order=from_json(told, _ORDER_DECODER, bytes_max=len(told)) if told else None,
            exited=self._loop.create_future(),
        )

        def terminate(_: object) -> None:
            self._loop.call_later(KILL_S, self._agents.finish, self._machine, call, KILLED)

        self._agents.launch(self._machine, call)
        give_up.add_done_callback(terminate)
        outcome = await call.exited
        give_up.remove_done_callback(terminate)
        if f"{_META}promotable" in environment and not told and outcome in (SUCCESS, PROMOTED):
            score = self._machine.score if resource in self._machine.resources else None
            self._set_attribute(f"master-{environment['OCF_RESOURCE_INSTANCE']}", score)
        return outcome

    def _read_notice(self, service: ServiceName, environment: dict[str, str]) -> Notified:
        action = environment[f"{_META}notify_operation"]
        names = environment[f"{_META}notify_{action}_uname"].split()
        nodes = tuple(NodeId(int(name.removeprefix("node"))) for name in names)
        return Notified(
            0, self._machine.nodeid, service, environment[f"{_META}notify_type"] == "pre", action, nodes
        )

    async def terminate_orphans(self) -> None:
        """Terminate the agents that an earlier daemon left running."""
        if any(call in self._machine.calls for call in self._left_over):
            await asyncio.sleep(KILL_S)
        for call in self._left_over:
            self._agents.finish(self._machine, call, KILLED)


class DaemonServices:
    """Runs the service code on a virtual event loop, and records its tasks in the chronicle."""

    def __init__(self, world: ServiceCodeContext, machine: Machine, daemon: Daemon) -> None:
        self.loop = VirtualLoop(world.time, machine)
        self._world = world
        self._machine = machine
        self._daemon = daemon
        self._gate = AgentCallGate(
            lambda: None
        )  # the world reports a freeze before it lets the loop continue
        self._metadata = dict(build_agent_metadata(machine.agents))
        self._starts: dict[ServiceName, StartedResourceCounts] = {}
        self._written: dict[str, str | None] = {}
        self._care: ServiceSubsystem
        world.agents.resources.register_config(machine.disk)
        self.loop.create_task(self._run_service_code()).add_done_callback(self._raise_failure)

    def perform(
        self, task: ServiceTask | InitializeService | NotifyCopy | TakeInventory | MaintenanceTask
    ) -> None:
        """Begin a task of the core."""
        world, machine = self._world, self._machine
        if world.time.keep_log:
            world.time.log_line(f"{machine.name} task {task}")
        match task:
            case StartService():
                world.chronicle.append(
                    ServiceActionBegan(world.time.now_ms, machine.nodeid, task.service, start=True)
                )
                self._starts[task.service] = self._make_start_counts(task.service)
            case StopService():
                world.chronicle.append(
                    ServiceActionBegan(world.time.now_ms, machine.nodeid, task.service, start=False)
                )
            case ChangeService():
                world.chronicle.append(ServiceReconfigBegan(world.time.now_ms, machine.nodeid, task.service))
            case SuspendServices():
                world.chronicle.append(
                    ManagementSwitched(world.time.now_ms, machine.nodeid, is_suspended=True)
                )
            case ResumeServices():
                world.chronicle.append(
                    ManagementSwitched(
                        world.time.now_ms, machine.nodeid, is_suspended=False, scope=task.scope
                    )
                )
            case InitializeService() if not is_leaving(self._daemon.participant):
                world.agents.start_by_hand(machine, self._daemon.participant.session.config, task.service)
            case _:
                pass
        self.loop.call_now(partial(self._care.perform, task))

    def activate_config(self, cluster: Cluster) -> None:
        """Activate a configuration, with the agents that the machine has now."""
        self._world.agents.resources.register_config(cluster)
        self._metadata.clear()
        self._metadata.update(build_agent_metadata(self._machine.agents))
        self.loop.call_now(partial(self._care.service_manager.set_config, cluster))

    def handle_core_step(self) -> None:
        """React to a step of the core, before its effects are performed."""
        if self._daemon.participant.held:
            self._gate.close()
        else:
            self._gate.open()
        if self._world.agents.database is not None:
            self.loop.call_now(self._care.replicas.handle_state_change)

    def check_now(self, resource: str) -> None:
        """Report a resource's failure, as the kernel does for a process or an address."""
        self.loop.call_soon(
            self._care.service_manager.check_now,
            lambda node: identify_resource(node.type, node.get) == resource,
        )

    def stop_all(self, then: Callable[[], None]) -> None:
        """Stop all services locally, as a daemon does when the cluster rejects it."""

        async def stop() -> None:
            self._gate.open()
            await self._care.service_manager.stop_all()
            then()

        self._care.service_manager.tasks.create_task(stop())

    def stop_for_exit(self, order_wait_ms: int, then: Callable[[], None]) -> None:
        """Stop all services locally, as a daemon does that is told to exit and cannot ask to leave."""

        async def stop() -> None:
            self._gate.open()
            await self._care.service_manager.stop_all(is_exiting=True, order_wait_ms=order_wait_ms)
            then()

        self._care.service_manager.tasks.create_task(stop())

    def create_service_subsystem(
        self, agency: SimulatedAgentProcesses, tasks: asyncio.TaskGroup
    ) -> ServiceSubsystem:
        """Create the service code; tests of earlier releases override this."""
        return ServiceSubsystem(
            self._machine.place,
            installed_agents.InstalledAgents(metadata=self._metadata, programs=dict(_PROGRAMS)),
            agency,
            self._gate,
            agent_directories=(),
            bus="",
            get_participant=lambda: self._daemon.participant,
            dispatch=self._deliver_event,
            note=self._log_event,
            unfence=self._unfence,
            tasks=tasks,
        )

    async def _run_service_code(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            self._care = self.create_service_subsystem(
                SimulatedAgentProcesses(
                    self._machine, self._world.agents, self._count_resource_start, self._set_attribute
                ),
                tasks,
            )
            self._care.start()
            while self._world.has_health_checks:
                self._set_attribute(HEALTH, self._machine.health)
                await asyncio.sleep(CHECK_S)
            await self.loop.create_future()

    def _set_attribute(self, name: str, value: str | None) -> None:
        """Write a transient attribute of this node, unless that is its last written and its replicated value."""
        node, state = self._machine.name, self._daemon.participant.session.state
        known = (a.value for a in (state.attributes if state else ()) if (a.node, a.name) == (node, name))
        if not value == self._written.get(name) == next(known, None):
            self._written[name] = value
            self._deliver_event(AttributeSubmitted(NodeAttribute(node, name, value)))

    def _raise_failure(self, life: asyncio.Task[None]) -> None:
        failure = None if life.cancelled() else life.exception()
        while isinstance(failure, BaseExceptionGroup):
            failure = failure.exceptions[0]
        if failure is not None and not self.loop.is_killed:
            raise failure

    def _make_start_counts(self, service: ServiceName) -> StartedResourceCounts:
        named = len(list_elements(self._daemon.participant.session.config, service))
        foreign = int(self._machine.agents is Agents.PACEMAKERS)
        return StartedResourceCounts(
            self._world.time.now_ms, self._machine.nodeid, service, named, 0, foreign
        )

    def _count_resource_start(self, service: ServiceName) -> None:
        if (start := self._starts.get(service)) is not None:
            foreign = start.foreign and self._machine.agents is Agents.PACEMAKERS
            self._starts[service] = replace(start, parts=start.parts + 1, foreign=int(foreign))

    def _deliver_event(self, event: Event) -> None:
        if self.loop.is_killed:
            return
        world = self._world
        if world.time.keep_log:
            world.time.log_line(f"{self._machine.name} event {event}")
        if isinstance(event, WorkEnded) and (start := self._starts.pop(event.service, None)) and event.ok:
            if is_primary(event.service):
                world.agents.resources.count_move(self._machine, event.service)
            else:
                world.chronicle.append(replace(start, at_ms=world.time.now_ms))
        if isinstance(event, CheckFailed):
            services = self._daemon.participant.session.config.rm.services
            if any(
                service.name == event.service and service.recovery is Recovery.DISABLE for service in services
            ):
                world.chronicle.append(DisablePolicyTriggered(world.time.now_ms, event.service))
        world.feed(self._machine, self._daemon.incarnation, event)

    def _log_event(
        self, event: str, subject: str, text: str, unsure_ms: int = 0, /, *, detail: str = ""
    ) -> None:
        if not self.loop.is_killed:
            world, me = self._world, self._daemon.participant.session.me
            world.time.log_line(f"{self._machine.name} {event} {subject} {text}")
            world.ledgers.add(
                me,
                LedgerLine(
                    id="",
                    at_ms=0,
                    event=event,
                    subject=subject,
                    text=text,
                    unsure_ms=unsure_ms,
                    detail=detail,
                ),
                world.time.now_ms,
            )

    async def _unfence(self, node: ClusterNode, _give_up: asyncio.Future[None]) -> FenceOperationResult:
        await asyncio.sleep(UNFENCE_S)
        self._world.sockets.unfence(node)
        return FenceOperationResult(ok=True, text="")
