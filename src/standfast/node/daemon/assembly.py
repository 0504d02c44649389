"""Assembles the daemon's components, starts them, and closes them in order."""

import asyncio
import os
import signal
import socket
from collections.abc import Mapping
from contextlib import suppress

from standfast.cluster import participant as core
from standfast.cluster.explanation.cman_status import Addresses
from standfast.cluster.participant_events import StallEnded, TimePassed
from standfast.conf.corosync.timers import compute_stall_tolerance_ms
from standfast.conf.model import Cluster, ClusterNode
from standfast.engine.contract import Engine
from standfast.engine.corosync.corosync import CorosyncEngine
from standfast.engine.votequorum_info import VoteCount
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.linux.file_replacement import remove_file
from standfast.linux.systemd import RUNTIME_UNIT_DIR, find_systemd
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.agreed_timers import get_effective_config
from standfast.node.control.call_gate import CallGate
from standfast.node.control.call_handler import CallHandler
from standfast.node.control.config_archive import ConfigArchiveReader
from standfast.node.control.config_handler import ConfigHandler
from standfast.node.control.control_socket import ControlServer
from standfast.node.control.event_log_handler import EventLogHandler
from standfast.node.control.forecaster import Forecaster
from standfast.node.control.log_responder import LogResponder
from standfast.node.control.membership_handler import can_leave_gracefully
from standfast.node.control.peer_credentials import find_operator_groups
from standfast.node.control.peer_questions import PeerQuestionHandler
from standfast.node.control.readiness_handler import ReadinessHandler
from standfast.node.control.status_line import (
    format_status_line,
    is_active_member,
    is_leaving,
    needs_watchdog,
)
from standfast.node.daemon.address_lifetime_subsystem import AddressLifetimeSubsystem, ObservedExecutor
from standfast.node.daemon.agent_preloading import AgentPreloader
from standfast.node.daemon.attribute_subsystem import AttributeSubsystem
from standfast.node.daemon.config_subsystem import ConfigSubsystem
from standfast.node.daemon.corosync_subsystem import CorosyncSubsystem, describe_unreachable_nodes
from standfast.node.daemon.directory_subsystem import DirectorySubsystem
from standfast.node.daemon.effect_executor import EffectExecutor
from standfast.node.daemon.endpoint_subsystem import EndpointSubsystem
from standfast.node.daemon.event_log_subsystem import EventLogSubsystem
from standfast.node.daemon.exit_reason import (
    EngineLost,
    ExitReason,
    Left,
    Restarting,
    Told,
    describe_exit_reason,
    get_exit_problem,
    is_planned_exit,
)
from standfast.node.daemon.exit_sequence import ExitSequence
from standfast.node.daemon.fencing.fence_subsystem import FenceSubsystem
from standfast.node.daemon.fencing.self_fencing_subsystem import SelfFencingSubsystem
from standfast.node.daemon.fencing.timer_upgrade import WatchdogTimerUpgrade
from standfast.node.daemon.hang_subsystem import HangSubsystem
from standfast.node.daemon.health.alert_service_watch import AlertServiceWatch
from standfast.node.daemon.health.health_subsystem import HealthSubsystem
from standfast.node.daemon.health.interruption_watch import InterruptionWatch
from standfast.node.daemon.health.link_and_mount_watch import LinkAndMountWatch
from standfast.node.daemon.health.readiness_subsystem import ReadinessSubsystem
from standfast.node.daemon.locks.application_api import ApplicationApi
from standfast.node.daemon.locks.lock_subsystem import LockSubsystem
from standfast.node.daemon.operator_subsystem import OperatorSubsystem
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.receiver import EngineReceiver
from standfast.node.daemon.rollout_subsystem import RolloutSubsystem
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.sender import EngineSender
from standfast.node.daemon.service_subsystem import ServiceSubsystem
from standfast.node.daemon.shutdown_inhibitor import ShutdownInhibitor
from standfast.node.daemon.signals import TerminationSignalHandler
from standfast.node.daemon.startup_inputs import StartupInputs, build_helper_environment
from standfast.node.daemon.storage.dlm_subsystem import DlmSubsystem
from standfast.node.daemon.storage.iscsi_imports import IscsiImporter
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.daemon.support_subsystem import SupportSubsystem
from standfast.node.daemon.unit_guard_subsystem import UnitGuardSubsystem
from standfast.node.daemon.watchdog_keeper import StateMachineCallbacks, WatchdogKeeper
from standfast.node.descriptor_reserve import DescriptorReserve
from standfast.node.fencing.devices import FenceOperationResult
from standfast.node.files.addressbook import NodeAddressCache
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.incidents import IncidentWarnings
from standfast.node.files.log import set_debug_logging
from standfast.node.files.recorder import Record
from standfast.node.services.address_conflicts import explain_address_conflict
from standfast.node.services.gate import AgentCallGate
from standfast.node.services.objections import collect_shutdown_blockers
from standfast.node.services.reload import reload_servers
from standfast.node.stall_detection import StallDetector
from standfast.services.defects import DefectBoundary
from standfast.wire.control.daemon import DaemonReport
from standfast.wire.control.locks import LockSummary
from standfast.wire.control.protocol import Answer, Failure, SwitchManager
from standfast.wire.health import WarningFields

ANSWERS_S_MAX = 1.0  # how long clients may take to read their answers at exit


class Daemon:
    """Holds the daemon's components and routes notifications between them."""

    def __init__(
        self,
        setup: StartupInputs,
        engine: Engine,
        stall_detector: StallDetector,
        watchdog_keeper: WatchdogKeeper,
        corosync: CorosyncEngine | None,
        *,
        history: NodeHistory,
        incidents: IncidentWarnings,
        record: Record,
        listener: socket.socket,
        tasks: asyncio.TaskGroup,
        exit_reason: asyncio.Future[ExitReason],
    ) -> None:
        paths, me = setup.paths, setup.me
        self._setup = setup
        self._engine = engine
        self._stall_detector = stall_detector
        self._watchdog_keeper = watchdog_keeper
        self._published_config: Cluster | None = None  # whose stall tolerance systemd knows
        self._tasks = tasks
        self._exit_reason = exit_reason
        self._is_leaving = False
        self._gate = AgentCallGate(stall_detector.detect_stall)
        self._dispatcher = EventDispatcher(
            core.create(me, setup.config, setup.document),
            self._gate,
            stall_detector.detect_stall,
            self._handle_state_change,
            record,
        )
        self._history, self._incidents = history, incidents
        self._sender = EngineSender(engine)
        self._runtime = runtime = DaemonRuntime(
            setup, self._dispatcher, self._sender, history, tasks, self._request_exit
        )
        event_log = EventLogSubsystem(runtime)
        self._locks = LockSubsystem(runtime)
        self._receiver = EngineReceiver(runtime, engine, self._locks, corosync)
        self._corosync: CorosyncSubsystem | None = None
        if corosync is not None:
            self._corosync = CorosyncSubsystem(
                runtime, corosync, stall_detector, lambda: bool(self._receiver.warning)
            )
        reloader = None if self._corosync is None else self._corosync.reloader
        self._server = ForkServer(build_helper_environment(setup), tasks)
        executor = AgentExecutor(paths.agents, self._server)
        self._addresses = NodeAddressCache(paths.prefix)
        self._self_fencing = SelfFencingSubsystem(runtime, watchdog_keeper)
        self._iscsi = IscsiImporter(runtime, executor)
        self._fencing = FenceSubsystem(
            runtime,
            executor,
            self._gate,
            self._addresses,
            self._iscsi.wait_for_disks,
            compute_credit_s=self._self_fencing.compute_credit_s,
        )
        lifetimes = AddressLifetimeSubsystem(runtime)
        self._services = services = ServiceSubsystem(
            paths,
            setup.agents,
            ObservedExecutor(executor, lifetimes),
            self._gate,
            agent_directories=setup.agent_directories,
            bus=setup.bus,
            get_participant=runtime.get_participant,
            dispatch=self._dispatcher.dispatch,
            note=history.add,
            unfence=self._unfence,
            tasks=tasks,
        )
        self._service_manager, self._discovery = services.service_manager, services.discovery
        lifetimes.list_running_trees = self._service_manager.iter_running_trees
        self._endpoints = EndpointSubsystem(runtime, executor, self._service_manager)
        self._readiness = ReadinessSubsystem(runtime, services, executor, self._server)
        peers = PeerQuestionHandler(
            runtime.get_participant,
            runtime.send,
            lambda: collect_shutdown_blockers(self._service_manager),
            self._readiness.answer_question,
            lambda call: reload_servers(self._service_manager, runtime.get_participant(), call),
            read_logs=LogResponder(
                runtime.get_participant, self._readiness.collect_needs, build_helper_environment(setup)
            ).read_logs,
            tasks=tasks,
        )
        readiness = ReadinessHandler(runtime.get_participant, peers, self._readiness.collect_needs, tasks)
        self._dispatcher.step_listeners.append(peers.handle_event)
        self._config = ConfigSubsystem(runtime)
        self._alert_service = AlertServiceWatch()
        self._call_handler = CallHandler(
            nodeid=me.nodeid,
            incarnation=me.incarnation,
            history=self._history,
            get_participant=runtime.get_participant,
            dispatch=self._dispatcher.dispatch,
            context=self,
            config=ConfigHandler(
                me=me.nodeid,
                get_participant=runtime.get_participant,
                build_forest=self._service_manager.definitions.build_forest,
                validate_config=self._discovery.validate_proposed_config,
                tasks=tasks,
                reloader=reloader,
                archive=ConfigArchiveReader(setup.paths.cluster_conf, setup.paths.versions),
                boot_copy=self._config.boot_copy,
                readiness=readiness,
                fence_devices=self._fencing.planned_devices,
                is_solo=setup.engine == "solo",
            ),
            fencing=self._fencing.handler,
            event_log=EventLogHandler(setup.paths.ledger, tasks),
            record_alert_heartbeat=self._alert_service.record_heartbeat,
            forecaster=Forecaster(runtime.get_participant, tasks),
            support=SupportSubsystem(runtime).handler,
            rollout=RolloutSubsystem(runtime).handler,
            peers=peers,
            readiness=readiness,
        )
        gate = CallGate(
            groups=find_operator_groups(),
            get_participant=lambda: self._dispatcher.participant,
            allocate_id=self._call_handler.requests.create_id,
            wrap_reply=self._config.delay_reply_until_stored,
            record=event_log.writer.record_local_event,
        )
        self._attributes = AttributeSubsystem(runtime, executor, gate)
        self._operators = OperatorSubsystem(runtime, executor, gate, self._call_handler)
        self._dlm = DlmSubsystem(
            runtime, fence=self._call_handler.fence_stale_dlm_node, report_blocked_leave=self._fail_leave
        )
        self._exit_sequence = ExitSequence(
            nodename=me.name,
            prefix=paths.prefix,
            engine=engine,
            dispatcher=self._dispatcher,
            sender=self._sender,
            service_manager=self._service_manager,
            stop_storage=self._dlm.stop,
            attempts=self._fencing.attempts,
            reloader=reloader,
            locks=self._locks,
            watchdog_keeper=watchdog_keeper,
            handler=self._call_handler,
            history=history,
            tasks=tasks,
        )
        self._shutdown = ShutdownInhibitor(setup.bus)
        self._signals = TerminationSignalHandler(
            me.name,
            history,
            watchdog_keeper,
            can_leave=lambda: not exit_reason.done() and can_leave_gracefully(self._dispatcher.participant),
            request_leave=self._call_handler.membership.request_leave,
            request_exit=self._request_exit,
            stop_waiting=self._exit_sequence.abort_service_stop_wait,
            release_inhibitor=self._shutdown.release,
        )
        self._reserve = DescriptorReserve()
        self._control = ControlServer(
            paths.control_socket,
            listener,
            gate,
            handle_call=self._call_handler.handle_call,
            reserve=self._reserve,
            handle_application_call=ApplicationApi(self._locks, self._attributes, history).handle_call,
        )
        systemd = None if paths.prefix else find_systemd()  # nodes below a prefix share the machine's units
        self._guards = (
            [] if systemd is None else [UnitGuardSubsystem(runtime, self._service_manager, systemd)]
        )
        self._subsystems: tuple[Subsystem, ...] = (
            AgentPreloader(runtime, self._server),
            lifetimes,
            self._fencing,
            WatchdogTimerUpgrade(runtime, self._call_handler.propose_config),
            self._config,
            self._services,
            *self._guards,
            self._iscsi,
            DirectorySubsystem(runtime, self.get_addresses),
            self._endpoints,
            HangSubsystem(runtime, self._service_manager),
            self._locks,
            self._attributes,
            self._operators,
            self._readiness,
            InterruptionWatch(runtime, self._service_manager),
            *([] if self._corosync is None else [self._corosync]),
        )

    async def start(self, longest_silence_ms: int | None) -> None:
        """Start all components and begin handling control calls, engine events, kernel events and signals."""
        setup = self._setup
        self._server.start()
        self._addresses.set_config(setup.config)
        actions = EffectExecutor(
            self._runtime,
            engine=self._engine,
            services=self._services,
            addresses=self._addresses,
            reloader=None if self._corosync is None else self._corosync.reloader,
            attempts=self._fencing.attempts,
            self_fencing=self._self_fencing,
            handler=self._call_handler,
        )
        self._dispatcher.start(actions.perform)
        for subsystem in self._subsystems:
            subsystem.start()
        self._reserve.start()
        await self._control.start()
        warnings = self._service_manager.walker.resource_warnings
        warnings.explain_conflict = lambda problem: explain_address_conflict(
            problem, self._runtime.get_participant().session.state, self._addresses.known
        )
        health = HealthSubsystem(
            setup,
            self._dispatcher,
            warnings,
            corosync=self._corosync,
            boot_copy=self._config.boot_copy,
            drift=self._config.drift,
            incidents=self._incidents,
            readiness=self._readiness,
            send=self._runtime.send,
            alert_service=self._alert_service,
            warning_sources=(
                self._attributes.list_warnings,
                *(guards.list_warnings for guards in self._guards),
            ),
            list_watcher_items=self._self_fencing.list_storage_items,
            addresses=self._addresses,
            stall_detector=self._stall_detector,
            history=self._history,
        )
        self._subsystems += health, LinkAndMountWatch(self._dispatcher)
        for subsystem in self._subsystems:
            self._tasks.create_task(subsystem.run())
        for part in (self._receiver, self._sender):
            self._tasks.create_task(self._run_engine_task(part))
        loop = asyncio.get_running_loop()
        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, self._signals.handle_signal, signum.name)
        loop.add_signal_handler(signal.SIGHUP, self._handle_sighup)
        if not setup.paths.prefix and RUNTIME_UNIT_DIR.is_dir():
            self._tasks.create_task(self._shutdown.run(self._signals.handle_system_shutdown))
        remove_file(setup.paths.planned_stop)
        self._runtime.record_event("daemon.started", f"incarnation {setup.me.incarnation}")
        if longest_silence_ms is not None:
            self._stall_detector.start(
                longest_silence_ms, lambda ms: self._dispatcher.dispatch(StallEnded(ms))
            )
        self._watchdog_keeper.attach_state_machine(
            StateMachineCallbacks(
                self._tick_state_machine,
                lambda: is_active_member(self._dispatcher.participant),
                lambda found_at_start: (
                    bool(self._locks.count_holders())
                    or needs_watchdog(self._dispatcher.participant, found_at_start)
                ),
            )
        )
        self._publish_status_line()
        self._publish_stall_tolerance()

    def get_addresses(self) -> Addresses:
        """Return the known node addresses."""
        return self._addresses.known

    def get_qdevice_votes(self) -> VoteCount | None:
        """Return corosync's vote count if the cluster has a quorum device."""
        return None if self._corosync is None else self._corosync.get_qdevice_votes()

    def count_clients(self) -> int:
        """Return the number of open connections to the control socket."""
        return self._control.client_count

    def count_lock_holders(self) -> int:
        """Return the number of application locks that local processes hold."""
        return self._locks.count_holders()

    def summarize_locks(self) -> LockSummary | None:
        """Return the numbers of lock holders and waiters in the cluster, if there are any."""
        return self._locks.summarize()

    def build_doctor_report(self) -> DaemonReport:
        """Return the daemon's runtime state for `standfast doctor`."""
        watchdog = self._watchdog_keeper.watchdog
        session = self._dispatcher.participant.session
        config = session.config if session.state is None else get_effective_config(session.state)
        return DaemonReport(
            pid=os.getpid(),
            engine=self._setup.engine,
            standing=format_status_line(self._dispatcher.participant),
            memory_refusal=self._setup.privileges.memory_refusal,
            oom_score_adj=self._setup.privileges.oom_score_adj,
            watchdog="" if watchdog is None else watchdog.name,
            watchdog_ms=0 if watchdog is None else self._self_fencing.watchdog_ms or watchdog.timeout_ms,
            is_petted=self._watchdog_keeper.is_petting,
            shutdown_wait_s=self._shutdown.wait_s,
            version=self._setup.version,
            incarnation=session.me.incarnation,
            stall_tolerance_ms=compute_stall_tolerance_ms(config) if self._setup.engine == "corosync" else 0,
        )

    def list_connectivity_warnings(self) -> tuple[WarningFields | None, ...]:
        """Return the warnings about the engine and connectivity; None stands for a check that passes."""
        notice = WarningFields(self._receiver.warning) if self._receiver.warning else None
        if self._corosync is None:
            return notice, describe_unreachable_nodes(self._dispatcher.participant)
        return notice, *self._corosync.list_connectivity_warnings()

    def get_service_warnings(self) -> Mapping[ServiceName, tuple[WarningFields, ...]]:
        """Return this node's warnings about services."""
        return self._service_manager.get_warnings()

    def stop_waiting_for_absent_nodes(self) -> None:
        """Stop waiting for absent nodes, because an operator has lowered the expected votes to the nodes present."""
        if self._corosync is not None:
            self._tasks.create_task(self._corosync.stop_waiting_for_absent_nodes())

    def set_debug_mask(self, mask: int) -> None:
        """Enable debug logging, or disable it if `mask` is 0."""
        set_debug_logging(mask)

    def start_or_stop_rgmanager(self, call: SwitchManager) -> Answer:
        """Stop or start the service manager."""
        return self._operators.manager_switch.handle_call(call)

    def is_waiting_for_address(self, service: ServiceName) -> bool:
        """Return True if the start of a service is only waiting for another machine to give up its virtual IP."""
        return service in self._service_manager.walker.resource_warnings.delays.address_conflicts

    def restart(self) -> None:
        """Restart the daemon and leave its services running."""
        self._request_exit(Restarting("requested by an operator"))

    def exit_without_leaving(self) -> None:
        """Stop all local services and exit without the cluster's consent."""
        self._request_exit(Told(at_once=False))

    async def shut_down(self, exit_reason: ExitReason) -> ExitReason:
        """Run the exit sequence, close all components, and return the final exit reason."""
        self._watchdog_keeper.stop_state_machine_checks()
        if isinstance(exit_reason, EngineLost) and self._setup.engine == "corosync":
            # The node may be fenced before its services have stopped and the exit is recorded.
            detail = WarningFields(exit_reason.problem, exit_reason.remedy).text
            self._runtime.record_event("corosync.gone", describe_exit_reason(exit_reason), detail=detail)
        if not isinstance(exit_reason, Restarting):
            self._watchdog_keeper.notifier.send_stopping()
        if isinstance(exit_reason, Left):
            await self._config.boot_copy.wait_for_callbacks()
        self._dlm.stop_following()
        exit_reason = await self._exit_sequence.run(
            exit_reason, is_system_shutdown=self._signals.is_system_shutdown
        )
        self._dispatcher.close()
        for subsystem in self._subsystems:
            await subsystem.close(exit_reason)
        if is_planned_exit(exit_reason):
            with suppress(OSError):  # at worst, the stop raises an alert
                self._runtime.setup.paths.planned_stop.touch()
        await self._control.close(ANSWERS_S_MAX)
        self._reserve.close()
        await self._server.close()
        self._runtime.record_event(
            "daemon.ended", describe_exit_reason(exit_reason), detail=get_exit_problem(exit_reason)
        )
        return exit_reason

    async def _run_engine_task(self, part: EngineReceiver | EngineSender) -> None:
        """Run the receiver or the sender, and terminate the daemon if the engine is lost."""
        try:
            await part.run()
        except StandfastError as failure:
            self._request_exit(EngineLost(str(failure), failure.problem, failure.remedy))

    async def _unfence(self, node: ClusterNode, cancel: asyncio.Future[None]) -> FenceOperationResult:
        await self._locks.stop_earlier_holders()
        return await self._fencing.unfence(node, cancel)

    def _handle_sighup(self) -> None:
        text = "SIGHUP is ignored; activate a new cluster.conf with: standfast config apply FILE"
        self._runtime.record_event("daemon.signalled", text)

    def _request_exit(self, exit_reason: ExitReason) -> None:
        if not self._exit_reason.done():
            self._exit_reason.set_result(exit_reason)

    def _handle_state_change(self) -> None:
        """Notify the components of a possible state change."""
        self._publish_status_line()
        self._publish_stall_tolerance()
        self._call_handler.membership.report_incomplete_stop()
        self._detect_cancelled_leave()
        for subsystem in self._subsystems:
            subsystem.handle_state_change()

    def _detect_cancelled_leave(self) -> None:
        """Notify waiting clients if the cluster has cancelled this node's leave, as it does when a service fails to stop."""
        was_leaving, self._is_leaving = self._is_leaving, is_leaving(self._dispatcher.participant)
        if was_leaving and not self._is_leaving and not self._exit_reason.done():
            text = (
                "the cluster cancelled this node's leave, possibly because a service failed to stop; see: "
                "standfast report --events"
            )
            self._fail_leave(text)

    def _fail_leave(self, text: str) -> None:
        self._call_handler.membership.notify_leave_waiters(Failure(code="request-failed", text=text))
        self._signals.cancel_termination(text)

    def _publish_status_line(self) -> None:
        if self._watchdog_keeper.notifier.is_enabled:
            with DefectBoundary("building the status"):
                self._watchdog_keeper.notifier.send_status(format_status_line(self._dispatcher.participant))

    def _publish_stall_tolerance(self) -> None:
        config = self._dispatcher.participant.session.config
        if config is not self._published_config and self._setup.engine == "corosync":
            self._published_config = config
            self._watchdog_keeper.set_stall_tolerance(compute_stall_tolerance_ms(config))

    def _tick_state_machine(self) -> int:
        """Send a tick to the state machine and return its total number of steps."""
        self._dispatcher.dispatch(TimePassed())
        return self._dispatcher.steps
