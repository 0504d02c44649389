"""The service subsystem: resource agents, resource trees and event-driven failure detection.

The simulator runs this same class, with its own processes, clock and directories.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import assert_never, override

from standfast.cluster.maintenance.manual_starts import list_possible_manual_starts
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.participant_effects import (
    MaintenanceTask,
    ResumeServices,
    SurveyServices,
    SuspendServices,
    TakeInventory,
)
from standfast.cluster.participant_events import Event
from standfast.cluster.services.endpoint_recovery import is_interrupted_by_endpoint
from standfast.cluster.services.floating_addresses import (
    choose_conflict_response,
    index_possible_holders,
    may_announce,
)
from standfast.cluster.services.start_permission import may_start_resources
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.cluster.store.durable_store import FREEZE, select_kind
from standfast.cluster.store.fencing_limit import find_caused_fencing
from standfast.ids import ServiceName
from standfast.node.agents.discovery import AgentDiscovery
from standfast.node.agents.executor import AgentExecutorProtocol
from standfast.node.agents.installed_agents import InstalledAgents
from standfast.node.control.status_line import is_monitoring_suspended, is_service_frozen
from standfast.node.daemon.exit_reason import ExitReason
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.fencing.unfencing import Unfence, unfence_node, was_fenced_this_boot
from standfast.node.files.node_paths import NodePaths
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.linkwatch import LinkWatch, is_affected_by_link_change
from standfast.node.services.replica_driver import ReplicaDriver
from standfast.node.services.runner_context import RecordEventCallback
from standfast.node.services.trees import ServiceDefinitions, TreeStore
from standfast.node.services.unitwatch import SystemdUnitMonitor, get_systemd_unit
from standfast.node.services.walker import ResourceTreeWalker
from standfast.services.state.proposal import ServiceRequest
from standfast.services.work import tasks as service_tasks
from standfast.wire.guest_disks import GuestDisks
from standfast.wire.operations import Operation
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE


class ServiceSubsystem(Subsystem):
    """Connects the service runners, the discovery of new agents, and the link and unit monitors."""

    def __init__(
        self,
        paths: NodePaths,
        agents: InstalledAgents,
        executor: AgentExecutorProtocol,
        gate: AgentCallGate,
        *,
        agent_directories: Sequence[Path],
        bus: str,
        get_participant: Callable[[], Participant],
        dispatch: Callable[[Event], None],
        note: RecordEventCallback,
        unfence: Unfence,
        tasks: asyncio.TaskGroup,
    ) -> None:
        """`bus` is the address of the system's D-Bus; `unfence` runs a node's unfence devices."""
        me = get_participant().session.me
        self._paths = paths
        self._get_participant = get_participant
        self._unfence = unfence
        gate.set_start_permission_check(lambda service: may_start_resources(get_participant(), service))
        self.discovery = AgentDiscovery(
            agents, agent_directories, paths.metadata_cache, on_change=self._rebuild_trees
        )
        self.service_manager = LocalServiceManager(
            tasks=tasks,
            walker=ResourceTreeWalker(
                executor,
                gate,
                agents.programs,
                output_directory=paths.output,
                prefix=paths.prefix,
                nodename=me.name,
            ),
            store=TreeStore(paths.running_trees, me.boot_id),
            definitions=ServiceDefinitions(
                agents.metadata,
                lambda: self.discovery.rescan_agents(get_participant().session.document),
                me.name,
            ),
            units=SystemdUnitMonitor(bus, tasks, self._handle_unit_failure),
            boot_marker=paths.boot_marker,
            boot_id=me.boot_id,
            prefix=paths.prefix,
            dispatch=dispatch,
            note=note,
            is_frozen=lambda service: is_service_frozen(get_participant(), service),
            is_check_suspended=lambda service: is_monitoring_suspended(get_participant(), service),
        )
        self.replicas = ReplicaDriver(self.service_manager, get_participant)
        self.service_manager.walker.get_replica_order = self.replicas.get_order
        self.service_manager.walker.is_address_released = self.replicas.outages.is_address_released
        self.service_manager.walker.may_announce = self._may_announce
        self.service_manager.walker.may_self_fence = self._may_self_fence
        self.service_manager.walker.has_safe_defaults = self._has_safe_defaults
        self.service_manager.walker.get_guest_disks = self._get_guest_disks
        self.service_manager.walker.get_conflict_response = lambda service: choose_conflict_response(
            get_participant().session.state, get_participant().own_work.get_service(service)
        )
        self._announced_for: dict[ServiceName, object] = {}
        self._links = LinkWatch(
            lambda gone: self.service_manager.check_now(lambda node: is_affected_by_link_change(gone, node))
        )

    @override
    def start(self) -> None:
        """Load the configuration that the daemon starts with, and the notes of earlier daemons. Raises OSError."""
        self._rebuild_trees()
        self.service_manager.rebuild_corrupt_trees()

    @override
    async def run(self) -> None:
        """Begin to watch the network links."""
        self._links.start()

    @override
    def handle_state_change(self) -> None:
        """Start or wake the loops of replicated clones, and end the restart delays that a cleanup waits for."""
        self.replicas.handle_state_change()
        session = self._get_participant().session
        if (state := session.state) is None:
            return
        self._check_pointers_after_membership_change(state)
        self._announce_after_merge()
        for request in state.requests:
            if isinstance(request, ServiceRequest) and request.operation is Operation.CLEANUP:
                record = state.service(request.service)
                if record is not None and record.owner == session.me.nodeid:
                    self.service_manager.get_runner(record.name).end_restart_delays()

    def _may_announce(self, name: ServiceName) -> bool:
        local_ms = int(asyncio.get_running_loop().time() * 1000)
        return may_announce(self._get_participant().session, name, local_ms)

    def _announce_after_merge(self) -> None:
        """Announce the addresses that another node may just have removed, since clients may still send to that node.

        The monitor of a virtual IP announces it.
        """
        session = self._get_participant().session
        if session.state is None or session.view is None:
            return
        holders = index_possible_holders(session.state, session.me.nodeid)
        earlier = self._announced_for
        self._announced_for = {
            name: (session.view.view_id, value) for name, value in holders.items() if self._may_announce(name)
        }
        for name, value in self._announced_for.items():
            if earlier.get(name) != value:
                self.service_manager.get_runner(name).check_now(lambda node: node.type.lower() == "ip")

    @override
    async def close(self, _exit_reason: ExitReason) -> None:
        """Stop watching the network links."""
        self._links.close()

    def perform(
        self,
        task: service_tasks.ServiceTask
        | service_tasks.InitializeService
        | service_tasks.NotifyCopy
        | MaintenanceTask
        | TakeInventory,
    ) -> None:
        """Begin a task; its result is reported as an event."""
        get_runner = self.service_manager.get_runner
        match task:
            case service_tasks.StartService(service=service):
                get_runner(service).start(task.plan)
            case service_tasks.ChangeService(service=service):
                get_runner(service).apply_definition(task.stop_only)
            case service_tasks.StopService(service=service, is_confirmed=True):
                get_runner(service).accept_confirmed_stop()
            case service_tasks.StopService(service=service):
                get_runner(service).delay_operation(self.replicas.switchovers.prepare_stop(service))
                get_runner(service).stop(task.plan)
            case service_tasks.NotifyCopy(service=service):
                self.service_manager.get_copy_runner(service).notify(task)
            case service_tasks.InitializeService(service=service):
                get_runner(service).initialize()
            case service_tasks.RepairService(service=service):
                get_runner(service).repair()
            case service_tasks.MigrateService(service=service, target=target):
                # An earlier daemon's target may no longer be configured; the agent then rejects it.
                get_runner(service).migrate(self.service_manager.names.get(target, f"node-{target}"))
            case service_tasks.ProbeService(service=service, is_expected=is_expected):
                get_runner(service).begin_guest_probe(is_expected=is_expected)
            case service_tasks.TrackDebugStart(service=service):
                get_runner(service).track_debug_start()
            case service_tasks.ReleaseService(service=service):
                get_runner(service).release()
            case service_tasks.AbortWork(service=service):
                get_runner(service).cancel_operation()
            case SuspendServices():
                self.service_manager.suspend()
            case SurveyServices(key=key, scope=scope):
                self.service_manager.tasks.create_task(self.service_manager.survey(key, scope))
            case ResumeServices():
                self.service_manager.resume(task)
            case TakeInventory():
                self.service_manager.tasks.create_task(self._start_service_probes())
            case _:
                assert_never(task)

    async def _start_service_probes(self) -> None:
        # The cluster's configuration may differ from the one that this node read from disk.
        await self.discovery.discover_agents(self._get_participant().session.document)
        session = self._get_participant().session
        node = next((node for node in session.config.nodes if node.nodeid == session.me.nodeid), None)
        # What was started by hand is left to the unfreeze, unless this node has missed that or may miss it.
        spared = list_possible_manual_starts(session.state, session.me.nodeid)
        suspected = [ServiceName(r.name) for r in select_kind(session.me.store, FREEZE) if r.value]
        if session.state is not None:
            suspected = [name for name in suspected if not is_service_frozen(self._get_participant(), name)]
        if node is None or not node.unfence:
            self.service_manager.start_probes(spared=spared, suspected=suspected)
        else:
            self.service_manager.start_probes(
                partial(unfence_node, node, self._unfence, self.service_manager.record_event),
                is_fenced=was_fenced_this_boot(session),
                spared=spared,
                suspected=suspected,
            )

    def _may_self_fence(self, service: ServiceName) -> bool:
        """Return False if the service has already reset a node, stops because of an endpoint, or repeats a stop.

        Without quorum it may always, since the others may take over at any time.
        """
        participant = self._get_participant()
        state = participant.session.state
        return (
            state is None
            or not compute_permission(participant).may_act
            or not (
                find_caused_fencing(state, service)
                or is_interrupted_by_endpoint(state, service)
                or participant.own_work.get_service(service).retry_delay_ms
            )
        )

    def _has_safe_defaults(self) -> bool:
        state = self._get_participant().session.state
        return state is None or state.protocol >= SAFE_DEFAULTS_SINCE

    def _get_guest_disks(self, service: ServiceName) -> tuple[GuestDisks, ...]:
        state = self._get_participant().session.state
        record = None if state is None else state.service(service)
        return () if record is None else record.disks

    def _check_pointers_after_membership_change(self, state: ClusterState) -> None:
        """Check the pointers when a node leaves or joins, since it may have changed them."""
        online = (member for member in state.members if member.status is MemberStatus.ONLINE)
        members = tuple(self.service_manager.names.get(member.nodeid, "") for member in online)
        if members != self.service_manager.walker.members:
            self.service_manager.walker.members = members
            self.service_manager.check_now(lambda node: node.type.lower() == "pointer")

    def _handle_unit_failure(self, unit: str) -> None:
        self.service_manager.check_now(lambda node: get_systemd_unit(node) == unit)

    def _rebuild_trees(self) -> None:
        self.service_manager.set_config(self._get_participant().session.config)
