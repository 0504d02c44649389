"""Dispatches control socket calls to their handlers, and builds the status."""

import time
from collections.abc import Callable
from typing import assert_never

from msgspec.structs import replace

from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.maintenance.local_mode import get_maintenance
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import Event
from standfast.cluster.replication.feature_level import Requirement, describe_unmet_requirement
from standfast.cluster.replication.releases import get_min_protocol_for_type
from standfast.cluster.services.debug_request import is_debug_start_tracked
from standfast.cluster.state import (
    OperatorRequest,
    Outcome,
)
from standfast.cluster.store.durable_store import JOB, get_record
from standfast.ids import Incarnation, NodeId
from standfast.node.control.call_answers import (
    build_acknowledgement,
    build_exiting_failure,
)
from standfast.node.control.call_policy import CALL_POLICIES
from standfast.node.control.config_handler import ConfigHandler
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.defect_answers import compute_answer
from standfast.node.control.event_log_handler import EventLogHandler
from standfast.node.control.fence_handler import FenceHandler
from standfast.node.control.forecaster import Forecaster
from standfast.node.control.handler_context import DaemonContext, HandlerContext
from standfast.node.control.local_status import (
    add_local_node_notes,
    add_quorum_device_votes,
    add_service_warnings,
)
from standfast.node.control.membership_handler import MembershipHandler
from standfast.node.control.monitoring_handler import LinkStatisticsHandler
from standfast.node.control.operator_requests import OutcomeCallback, PendingRequests
from standfast.node.control.peer_credentials import AccessLevel
from standfast.node.control.peer_questions import PeerQuestionHandler
from standfast.node.control.readiness_handler import ReadinessHandler
from standfast.node.control.rollout_handler import RolloutHandler
from standfast.node.control.service_handler import ServiceHandler
from standfast.node.control.status_line import find_view_change_start_ms
from standfast.node.control.status_watch import StatusLongPollHandler
from standfast.node.control.support_handler import SupportHandler
from standfast.node.files.event_history import NodeHistory
from standfast.wire.control import protocol as control
from standfast.wire.control.config import (
    GetChanges,
    GetConfig,
    GetPlan,
    Reconfigure,
    StopCluster,
    UpdateConfig,
)
from standfast.wire.control.daemon import GetDaemon, RestartDaemon, SetDebug
from standfast.wire.control.event_log import GetEventLog
from standfast.wire.control.fencing import CheckFencing, ConfirmFenced, FenceNode, GetFencing
from standfast.wire.control.forecast import GetForecast
from standfast.wire.control.jobs import GetJob
from standfast.wire.control.maintenance import ChangeMaintenance, ChangeNodeMaintenance
from standfast.wire.control.monitoring import GetMonitoring
from standfast.wire.control.objections import GetObjections
from standfast.wire.control.readiness import CheckReadiness
from standfast.wire.control.reload import ReloadServers
from standfast.wire.control.replicas import ChangeReplica
from standfast.wire.control.rollout import BeginRollout, ChangeRollout, GetRollout
from standfast.wire.control.service_logs import GetLogs
from standfast.wire.control.support import GatherSupport
from standfast.wire.control.why_not_elsewhere import GetAlternativeNodes
from standfast.wire.protocol_versions import STORED_JOBS_SINCE
from standfast.wire.reasons import Reason
from standfast.wire.storage_inspection import GrowStorage, InspectStorage, StorageQuestion

_ServiceCall = (
    GetAlternativeNodes
    | GetJob
    | control.OperateService
    | control.PlanOperation
    | control.PlanOperations
    | ChangeReplica
    | ChangeNodeMaintenance
    | ChangeMaintenance
    | control.DrainNode
)
_MembershipCall = (
    control.AcknowledgeFencing
    | control.LeaveCluster
    | RestartDaemon
    | control.SetExpectedVotes
    | control.SetNodeVotes
    | control.KillNode
)


class CallHandler:
    """Dispatches authorized control socket calls."""

    def __init__(
        self,
        *,
        nodeid: NodeId,
        incarnation: Incarnation,
        history: NodeHistory,
        get_participant: Callable[[], Participant],
        dispatch: Callable[[Event], None],
        context: DaemonContext,
        config: ConfigHandler,
        fencing: FenceHandler,
        forecaster: Forecaster,
        support: SupportHandler,
        rollout: RolloutHandler,
        peers: PeerQuestionHandler,
        readiness: ReadinessHandler,
        event_log: EventLogHandler,
        record_alert_heartbeat: Callable[[], None],
    ) -> None:
        self._nodeid = nodeid
        self._history = history
        self._get_participant = get_participant
        self._daemon = context
        self._config = config
        self._fencing = fencing
        self._forecaster = forecaster
        self._support = support
        self._monitoring = LinkStatisticsHandler(get_participant, record_alert_heartbeat)
        self._rollout = rollout
        self._peers = peers
        self._readiness = readiness
        self._event_log = event_log
        self.requests = PendingRequests(nodeid, incarnation, dispatch)
        self.status_watch = StatusLongPollHandler(
            self.build_status, lambda: find_view_change_start_ms(get_participant())
        )
        self._context = HandlerContext(
            nodeid=nodeid,
            history=history,
            get_participant=get_participant,
            daemon=context,
            requests=self.requests,
        )
        self.membership = MembershipHandler(self._context)
        self._services = ServiceHandler(self._context, forecaster, peers)

    def handle_call(
        self, call: control.OperatorCall, access_level: AccessLevel, reply: ReplyCallback
    ) -> None:
        """Handle a call, possibly replying later."""
        if failure := compute_answer(self._route_call, call, access_level, reply):
            reply(failure)

    def _route_call(
        self, call: control.OperatorCall, access_level: AccessLevel, reply: ReplyCallback
    ) -> None:
        if isinstance(call, control.RequestCall):
            self._submit_request(call, reply)
            return
        match call:
            case control.GetStatus():
                self.status_watch.handle_status_call(call, reply)
            case control.AwaitStatus():
                self.status_watch.handle_call(call, reply)
            case GetDaemon():
                reply(self._daemon.build_doctor_report())
            case GetForecast(nodename=nodename):
                count = self._daemon.get_qdevice_votes()
                self._forecaster.handle_call(
                    nodename, self._daemon.build_doctor_report().engine, count, reply
                )
            case GetMonitoring():
                self._monitoring.handle_call(call, self._daemon.build_doctor_report().engine, reply)
            case control.GetHistory(last=last):
                reply(control.History(self._history.list_last(last)))
            case GetEventLog():
                self._event_log.handle_call(call, reply)
            case _ if isinstance(call, _ServiceCall):
                self._route_service_call(call, reply)
            case GetConfig():
                self._config.handle_read(call, reply, with_secrets=access_level is AccessLevel.ALL)
            case UpdateConfig() | GetPlan() | GetChanges() | Reconfigure() | StopCluster():
                self._config.handle_call(call, reply, self._build_and_submit, self.membership.await_full_stop)
            case _ if isinstance(call, _MembershipCall):
                self._route_membership_call(call, reply)
            case control.PlanAttributes():
                self._forecaster.predict_service_moves(call, reply, reply)
            case control.SwitchManager():
                reply(self._daemon.start_or_stop_rgmanager(call))
            case GetFencing() | FenceNode() | CheckFencing() | ConfirmFenced():
                self._fencing.handle_call(call, reply, self._build_and_submit)
            case (
                GetObjections()
                | InspectStorage()
                | GrowStorage()
                | CheckReadiness()
                | ReloadServers()
                | GetLogs()
            ):
                self._ask_nodes(call, reply)
            case GatherSupport():
                self._support.handle_call(call, reply)
            case GetRollout() | BeginRollout() | ChangeRollout():
                self._rollout.handle_call(call, reply)
            case SetDebug(mask=mask):
                self._daemon.set_debug_mask(mask)
                reply(control.Acknowledged())
            case _:
                assert_never(call)

    def _route_service_call(self, call: _ServiceCall, reply: ReplyCallback) -> None:
        match call:
            case GetAlternativeNodes(service=service):
                reply(self._services.list_alternative_nodes(service))
            case GetJob(job=job):
                reply(self._read_job_record(job))
            case control.OperateService() | control.PlanOperation():
                self._services.operate_service(call, reply)
            case control.PlanOperations():
                self._services.plan_operations(call, reply)
            case ChangeReplica():
                self._services.change_replica(call, reply)
            case ChangeNodeMaintenance():
                self._services.change_node_maintenance(call, reply)
            case ChangeMaintenance():
                self._services.change_maintenance(call, reply)
            case control.DrainNode():
                self._services.drain(call, reply)
            case _:
                assert_never(call)

    def _route_membership_call(self, call: _MembershipCall, reply: ReplyCallback) -> None:
        match call:
            case control.AcknowledgeFencing(nodename=nodename):
                self.membership.acknowledge_fencing(nodename, reply)
            case control.LeaveCluster() | RestartDaemon() if self.requests.is_closed:
                reply(build_exiting_failure())
            case control.LeaveCluster() if get_maintenance(self._get_participant().session):
                self.membership.detach(call, reply)
            case control.LeaveCluster():
                self.membership.leave(call, reply)
            case RestartDaemon():
                self.membership.restart_daemon(reply)
            case control.SetExpectedVotes() | control.SetNodeVotes() | control.KillNode():
                self.membership.change_membership(call, reply)
            case _:
                assert_never(call)

    def build_status(self) -> control.Status:
        """Return the current cluster status as this node sees it."""
        addresses, clients = self._daemon.get_addresses(), self._daemon.count_clients()
        return build_cluster_status(
            self._get_participant(),
            int(time.time()),
            addresses=addresses,
            clients=clients,
            add_local_facts=self._add_local_facts,
        )

    def _add_local_facts(self, found: control.Status) -> control.Status:
        if (self.membership.leaves_alone or self.requests.is_closed) and found.election is not None:
            found = replace(found, election=replace(found.election, leaving=True))
        found = replace(found, locks=self._daemon.summarize_locks())
        found = add_quorum_device_votes(found, self._daemon.get_qdevice_votes())
        return add_local_node_notes(
            add_service_warnings(found, self._daemon.get_service_warnings()),
            self._daemon.list_connectivity_warnings(),
        )

    def propose_startup_config(self, document: str, reply: ReplyCallback) -> None:
        """Propose to the cluster the configuration that this node started with."""
        self._config.propose_startup_config(document, reply, self._build_and_submit)

    def propose_config(self, document: str, reply: ReplyCallback) -> None:
        """Propose a configuration that this daemon has derived from the active one."""
        call = UpdateConfig(document=document)
        self._config.handle_call(call, reply, self._build_and_submit, self.membership.await_full_stop)

    def fence_stale_dlm_node(self, nodename: str, because: Reason) -> None:
        """Fence a member whose kernel locks conflict with this node's."""
        self._fencing.fence_stale_dlm_node(nodename, because, self._build_and_submit)

    def _submit_request(self, call: control.RequestCall, reply: ReplyCallback) -> None:
        build_request = CALL_POLICIES[type(call)].build_request
        assert build_request is not None
        request = build_request(call, self.requests.allocate_id(), self._nodeid)
        state = self._context.get_participant().session.state
        needed = Requirement(get_min_protocol_for_type(request), "this request")
        if state and (unmet := str(describe_unmet_requirement(needed, state))):
            reply(control.Failure(code="upgrade-needed", text=unmet))
            return
        self.requests.submit(request, lambda outcome: reply(self._build_request_answer(call, outcome)))

    def _read_job_record(self, job: str) -> control.Answer:
        state = self._get_participant().session.state
        if state is None:
            return control.Failure(code="not-synced", text="this node is not a cluster member")
        if unmet := str(describe_unmet_requirement(Requirement(STORED_JOBS_SINCE, "this request"), state)):
            return control.Failure(code="upgrade-needed", text=unmet)
        return control.Acknowledged(get_record(state.store, JOB, job).value)

    def _build_request_answer(self, call: control.RequestCall, outcome: Outcome) -> control.Answer:
        answer, node = build_acknowledgement(outcome), self._context.get_participant()
        if isinstance(call, control.BeginDebugStart) and isinstance(answer, control.Acknowledged):
            state = node.session.state
            if state is None or not is_debug_start_tracked(state, node.own_work, call.service):
                text = f"this node is still probing or stopping {call.service}; repeat the command"
                return control.Failure(code="request-failed", text=text)
        return answer

    def _ask_nodes(
        self,
        call: GetObjections | StorageQuestion | CheckReadiness | ReloadServers | GetLogs,
        reply: ReplyCallback,
    ) -> None:
        if isinstance(call, CheckReadiness):
            self._readiness.handle_call(call, reply)
        elif (nodeid := self._context.resolve_node(call.nodename, reply)) is not None:
            self._peers.ask_node(call, nodeid, self._context.get_node_name(nodeid), reply)

    def _build_and_submit(self, make: Callable[[str], OperatorRequest], on_outcome: OutcomeCallback) -> None:
        self.requests.submit(make(self.requests.allocate_id()), on_outcome)
