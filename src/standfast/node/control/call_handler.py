"""Dispatches control socket calls, submits them to the cluster as requests, and answers with the outcomes."""

import time
from collections.abc import Callable, Mapping
from typing import Protocol, assert_never

from msgspec.structs import replace

from standfast.cluster.explanation.cman_status import (
    Addresses,
    compute_current_votes,
    describe_qdevice_expected_votes,
)
from standfast.cluster.explanation.service_reason import advise_after_failed_request
from standfast.cluster.explanation.state_change_text import STOP_WARNING
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.explanation.why_not_elsewhere import explain_other_nodes
from standfast.cluster.maintenance.local_mode import get_maintenance
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.participant_events import Event
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.replication.feature_level import Requirement, describe_unmet_requirement
from standfast.cluster.replication.releases import MAINTENANCE_SINCE, STORE_SINCE, get_min_protocol_for_type
from standfast.cluster.state import (
    ClusterState,
    DrainRequest,
    ExpectedRequest,
    KillRequest,
    LeaveRequest,
    LockRequest,
    MaintenanceRequest,
    OperatorRequest,
    Outcome,
    OverrideRequest,
    VotesRequest,
)
from standfast.cluster.store.stored_services import STORED_OPERATIONS
from standfast.conf.instances import get_configured_name
from standfast.conf.stack_restart import describe_stack_dependency
from standfast.engine.votequorum_info import VoteCount
from standfast.ids import Incarnation, NodeId, ServiceName
from standfast.membership.quorum import MemberRemoved, apply_quorum_event
from standfast.node.control.config_handler import ConfigHandler
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.fence_handler import FenceHandler
from standfast.node.control.forecaster import Forecaster
from standfast.node.control.local_status import (
    add_local_node_notes,
    add_quorum_device_votes,
    add_service_warnings,
)
from standfast.node.control.monitoring_handler import LinkStatisticsHandler
from standfast.node.control.node_lookup import build_unknown_node_failure, find_node
from standfast.node.control.operator_requests import OutcomeCallback, PendingRequests
from standfast.node.control.peer_credentials import AccessLevel
from standfast.node.control.peer_questions import PeerQuestionHandler
from standfast.node.control.rollout_handler import RolloutHandler
from standfast.node.control.status_watch import StatusLongPollHandler
from standfast.node.control.support_handler import SupportHandler
from standfast.node.files.event_history import NodeHistory
from standfast.services.proposal import ServiceRequest
from standfast.services.work import Phase, may_run_locally
from standfast.wire import control
from standfast.wire.config import (
    CheckConfig,
    GetChanges,
    GetConfig,
    GetPlan,
    Reconfigure,
    StopCluster,
    UpdateConfig,
)
from standfast.wire.daemon import DaemonReport, GetDaemon, RestartDaemon, SetDebug
from standfast.wire.fencing import CheckFencing, ConfirmFenced, FenceNode, GetFencing
from standfast.wire.forecast import GetForecast
from standfast.wire.locks import LockSummary
from standfast.wire.maintenance import ChangeMaintenance, MaintenanceAction
from standfast.wire.monitoring import GetMonitoring
from standfast.wire.objections import GetObjections
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode
from standfast.wire.replicas import ChangeReplica
from standfast.wire.rollout import BeginRollout, ChangeRollout, GetRollout
from standfast.wire.storage_inspection import InspectStorage
from standfast.wire.support import GatherSupport
from standfast.wire.why_not_elsewhere import AlternativeNodes, GetAlternativeNodes

SERVICE_CHARS_MAX = 255  # limit on a requested service name, which the cluster's answer repeats
VOTES_MAX = 255  # per node, as in cluster.conf
EXPECTED_VOTES_MAX = 1_000_000  # exceeds the total votes of the largest possible cluster

_BUSY_PHASES = frozenset({Phase.STARTING, Phase.CHANGING, Phase.STOPPING, Phase.REPAIRING, Phase.MIGRATING})


class DaemonContext(Protocol):
    """The daemon operations that the call handler needs in addition to the state machine."""

    def get_addresses(self) -> Addresses:
        """Return the known node addresses."""

    def get_qdevice_votes(self) -> VoteCount | None:
        """Return corosync's vote count if the cluster has a quorum device."""

    def count_clients(self) -> int:
        """Return the number of open connections to the control socket."""

    def count_lock_holders(self) -> int:
        """Return the number of application locks that local processes hold."""

    def summarize_locks(self) -> LockSummary | None:
        """Return the numbers of lock holders and waiters in the cluster, if there are any."""

    def build_doctor_report(self) -> DaemonReport:
        """Return the daemon's runtime state for `standfast doctor`."""

    def list_connectivity_warnings(self) -> tuple[str, ...]:
        """Return the warnings about the engine and connectivity; an empty string means none."""

    def get_service_warnings(self) -> Mapping[ServiceName, str]:
        """Return this node's warnings about services."""

    def stop_waiting_for_absent_nodes(self) -> None:
        """Stop waiting for absent nodes, because an operator has lowered the expected votes to the nodes present."""

    def set_debug_mask(self, mask: int) -> None:
        """Enable debug logging, or disable it if `mask` is 0."""

    def start_or_stop_rgmanager(self, call: control.SwitchManager) -> control.Answer:
        """Stop or start the service manager."""

    def restart(self) -> None:
        """Restart the daemon and leave its services running."""

    def exit_without_leaving(self) -> None:
        """Stop all local services and exit without the cluster's consent."""


class CallHandler:
    """Dispatches authorized control socket calls, and tracks the clients that wait for a result."""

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
    ) -> None:
        self._nodeid = nodeid
        self._history = history
        self._get_participant = get_participant
        self._daemon = context
        self._config = config
        self._fencing = fencing
        self._forecaster = forecaster
        self._support = support
        self._monitoring = LinkStatisticsHandler(get_participant)
        self._rollout = rollout
        self._peers = peers
        self.requests = PendingRequests(nodeid, incarnation, dispatch)
        self.status_watch = StatusLongPollHandler(self.build_status)
        self._leave_waiters: list[ReplyCallback] = []
        self._leave_began_at = history.count
        self._leaves_alone = False  # leaving without the cluster's consent, which the state does not show

    def handle_call(
        self, call: control.OperatorCall, access_level: AccessLevel, reply: ReplyCallback
    ) -> None:
        """Handle a call, possibly replying later."""
        match call:
            case control.GetStatus():
                reply(self.build_status())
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
                self._monitoring.handle_call(self._daemon.build_doctor_report().engine, reply)
            case control.GetHistory(last=last):
                reply(control.History(self._history.list_last(last)))
            case GetAlternativeNodes(service=service):
                reply(self._list_alternative_nodes(service))
            case control.OperateService() | control.PlanOperation():
                self._operate_service(call, reply)
            case GetConfig():
                self._config.handle_read(call, reply, with_secrets=access_level is AccessLevel.ALL)
            case control.PlanOperations():
                self._plan_operations(call, reply)
            case UpdateConfig() | CheckConfig() | GetPlan() | GetChanges() | Reconfigure() | StopCluster():
                self._config.handle_call(call, reply, self._build_and_submit, self._leave_waiters.append)
            case control.AcknowledgeFencing(nodename=nodename):
                self._acknowledge_fencing(nodename, reply)
            case control.LeaveCluster() | RestartDaemon() if self.requests.is_closed:
                reply(build_exiting_failure())
            case control.LeaveCluster() if get_maintenance(self._get_participant().session):
                self._detach(call, reply)
            case ChangeReplica():
                self._change_replica(call, reply)
            case ChangeMaintenance():
                self._change_maintenance(call, reply)
            case control.LeaveCluster():
                self._leave(call, reply)
            case control.LockServices(locked=locked):
                request = LockRequest(id=self.requests.allocate_id(), asked_by=self._nodeid, locked=locked)
                self.requests.submit(request, lambda outcome: reply(build_acknowledgement(outcome)))
            case control.PlanAttributes():
                self._forecaster.predict_service_moves(call, reply, reply)
            case control.DrainNode():
                self._drain(call, reply)
            case control.SwitchManager():
                reply(self._daemon.start_or_stop_rgmanager(call))
            case RestartDaemon():
                self._restart_daemon(reply)
            case control.SetExpectedVotes() | control.SetNodeVotes() | control.KillNode():
                self._change_membership(call, reply)
            case GetFencing() | FenceNode() | CheckFencing() | ConfirmFenced():
                self._fencing.handle_call(call, reply, self._build_and_submit)
            case GetObjections() | InspectStorage():
                self._ask_node(call, reply)
            case GatherSupport():
                self._support.handle_call(call, reply)
            case GetRollout() | BeginRollout() | ChangeRollout():
                self._rollout.handle_call(call, reply)
            case SetDebug(mask=mask):
                self._daemon.set_debug_mask(mask)
                reply(control.Acknowledged())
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
        if (self._leaves_alone or self.requests.is_closed) and found.election is not None:
            found = replace(found, election=replace(found.election, leaving=True))
        found = replace(found, locks=self._daemon.summarize_locks())
        found = add_quorum_device_votes(found, self._daemon.get_qdevice_votes())
        return add_local_node_notes(
            add_service_warnings(found, self._daemon.get_service_warnings()),
            self._daemon.list_connectivity_warnings(),
        )

    def _list_alternative_nodes(self, service: ServiceName) -> control.Answer:
        node = self._get_participant()
        state = node.session.state
        if state is None or not compute_permission(node).begun or node.session.quorate is not True:
            return control.Failure(
                code="not-quorate", text="this node has no quorum, so the current state is unknown"
            )
        now_ms = state.now_ms + max(0, int(time.time()) - state.wall_s) * 1000
        return AlternativeNodes(explain_other_nodes(state, service, now_ms))

    def propose_startup_config(self, document: str, reply: ReplyCallback) -> None:
        """Propose to the cluster the configuration that this node started with."""
        self._config.propose_startup_config(document, reply, self._build_and_submit)

    def request_leave(self, on_outcome: OutcomeCallback) -> None:
        """Request a graceful leave from the cluster. `on_outcome` receives the outcome."""
        self.requests.submit(LeaveRequest(id=self.requests.allocate_id(), asked_by=self._nodeid), on_outcome)

    def _leave(self, call: control.LeaveCluster, reply: ReplyCallback) -> None:
        if call.unless_busy and (count := self._daemon.count_lock_holders()):
            reply(control.Failure(code="node-busy", text=f"application locks: {count} held"))
            return
        self._leave_began_at = self._history.count
        node = self._get_participant()
        if can_leave_gracefully(node):
            state = node.session.state
            member = None if state is None else state.member(self._nodeid)
            if member is not None and member.leaving:
                reply(
                    control.Failure(
                        code="leaving-already", text="this node is already leaving; wait for it to finish"
                    )
                )
                return
            request = LeaveRequest(
                id=self.requests.allocate_id(),
                asked_by=self._nodeid,
                remove=call.remove,
                unless_busy=call.unless_busy,
            )
            text = "this node is moving or stopping its services, and will then leave"
            if call.remove:
                left = apply_quorum_event(compute_current_votes(node), MemberRemoved(self._nodeid))
                text = f"the others will need {left.quorum} votes for quorum, and have {left.total}"
            self.requests.submit(request, lambda outcome: self._handle_leave_outcome(outcome, text, reply))
            return
        busy = [work for work in node.own_work.services if may_run_locally(work)]
        if call.unless_busy and busy:
            reply(
                control.Failure(code="node-busy", text=f"rgmanager: {len(busy)} services are being stopped")
            )
            return
        if call.remove and not compute_permission(node).must_stop:
            text = (
                "this node is not a member yet and cannot be removed; try again in a moment, or leave "
                "without remove"
            )
            reply(control.Failure(code="not-synced", text=text))
            return
        self._leave_waiters.append(reply)
        self._leaves_alone = True
        kept = (
            "; the other nodes still expect its votes until you run: standfast cluster quorum expect VOTES"
            if call.remove
            else ""
        )
        reply(
            control.Progress(
                f"this node has no quorum or is not synced; leaving without the cluster's agreement{kept}"
            )
        )
        self._daemon.exit_without_leaving()

    def _detach(self, call: control.LeaveCluster, reply: ReplyCallback) -> None:
        """Exit during maintenance, unless something on this node would have to stop."""
        obstacle = describe_stack_dependency(self._get_participant().session.config, [self._nodeid])
        if call.remove:
            obstacle = "a node cannot leave permanently now"
        elif count := self._daemon.count_lock_holders():
            obstacle = f"application locks would be lost ({count} held)"
        if obstacle:
            reply(control.Failure(code="in-maintenance", text=f"{obstacle}; {ReasonCode.IN_MAINTENANCE()}"))
            return
        self._leave_waiters.append(reply)
        reply(control.Progress("maintenance mode: the services on this node keep running"))
        self._daemon.exit_without_leaving()

    def _change_replica(self, call: ChangeReplica, reply: ReplyCallback) -> None:
        state = self._get_participant().session.state
        if state is None or call.service not in state.replicas or len(call.node) > SERVICE_CHARS_MAX:
            reply(build_invalid_value_failure("no such replicated copy; see: standfast replica status"))
            return
        request = ReplicaRequest(id=self.requests.allocate_id(), asked_by=self._nodeid, change=call)
        self.requests.submit(request, lambda outcome: reply(build_acknowledgement(outcome)))

    def _change_maintenance(self, call: ChangeMaintenance, reply: ReplyCallback) -> None:
        state = self._get_participant().session.state
        if state and (
            unmet := describe_unmet_requirement(Requirement(MAINTENANCE_SINCE, "maintenance mode"), state)
        ):
            reply(control.Failure(code="upgrade-needed", text=unmet))
            return

        def settle(outcome: Outcome) -> None:
            surveyed = self._get_participant().session.state
            if surveyed and call.action is MaintenanceAction.PROBE and outcome.code is Code.SUCCESS:
                self._forecaster.predict_maintenance_end(surveyed, reply)
            else:
                reply(build_acknowledgement(outcome))

        request = MaintenanceRequest(
            id=self.requests.allocate_id(),
            asked_by=self._nodeid,
            action=call.action,
            purpose=call.purpose[:SERVICE_CHARS_MAX],
            plan=call.plan[:SERVICE_CHARS_MAX],
            force=call.force,
        )
        self.requests.submit(request, settle)

    def _change_membership(
        self, call: control.SetExpectedVotes | control.SetNodeVotes | control.KillNode, reply: ReplyCallback
    ) -> None:
        if isinstance(call, control.SetExpectedVotes):
            if not 1 <= call.votes <= EXPECTED_VOTES_MAX:
                reply(build_invalid_value_failure("expected votes must be at least 1"))
                return
            if warning := describe_qdevice_expected_votes(self._get_participant(), call.votes):
                reply(control.Progress(warning))
            request: OperatorRequest = ExpectedRequest(
                id=self.requests.allocate_id(), asked_by=self._nodeid, votes=call.votes
            )
        else:
            found = self._resolve_node(call.nodename, reply)
            if found is None:
                return
            if isinstance(call, control.KillNode):
                request = KillRequest(id=self.requests.allocate_id(), asked_by=self._nodeid, nodeid=found)
            elif not 0 <= call.votes <= VOTES_MAX:
                reply(build_invalid_value_failure(f"votes must be between 0 and {VOTES_MAX}"))
                return
            else:
                request = VotesRequest(
                    id=self.requests.allocate_id(), asked_by=self._nodeid, nodeid=found, votes=call.votes
                )

        def settle(outcome: Outcome) -> None:
            present = compute_current_votes(self._get_participant()).total
            if (
                isinstance(call, control.SetExpectedVotes)
                and outcome.code is Code.SUCCESS
                and call.votes <= present
            ):
                self._daemon.stop_waiting_for_absent_nodes()
            reply(build_membership_answer(outcome))

        self.requests.submit(request, settle)

    def fence_stale_dlm_node(self, nodename: str) -> None:
        """Fence a member whose kernel locks conflict with this node's."""
        self._fencing.fence_stale_dlm_node(nodename, self._build_and_submit)

    def notify_leave_waiters(self, answer: control.Answer) -> None:
        """Send `answer` to all clients that are waiting for this node to leave."""
        for reply in self._leave_waiters:
            self._send_stop_warnings(reply, self._leave_began_at)
            reply(answer)
        self._leave_waiters.clear()

    def _operate_service(
        self, call: control.OperateService | control.PlanOperation, reply: ReplyCallback
    ) -> None:
        request = self._build_service_request(call, reply)
        if request is None:
            return
        if isinstance(call, control.PlanOperation):
            self._forecaster.predict_service_moves(request, reply, reply)
            return
        began_at = self._history.count

        def settle(outcome: Outcome) -> None:
            self._send_stop_warnings(reply, began_at, call.service)
            reply(self._build_operation_answer(outcome, request, began_at))

        self.requests.submit(request, settle)

    def _plan_operations(self, call: control.PlanOperations, reply: ReplyCallback) -> None:
        requests = []
        for operation in call.operations:
            if (request := self._build_service_request(operation, reply)) is None:
                return
            requests.append(request)
        self._forecaster.predict_operations(requests, reply)

    def _build_service_request(
        self, call: control.OperateService | control.PlanOperation, reply: ReplyCallback
    ) -> ServiceRequest | None:
        """Return the request for a call or its dry run. If the call is invalid, answer it and return None."""
        target = None if call.target is None else self._resolve_node(call.target, reply)
        if call.target is not None and target is None:
            return None
        state = self._get_participant().session.state
        if isinstance(call, control.OperatePermanently) and (
            failure := validate_permanent_operation(call, state)
        ):
            reply(failure)
            return None
        request = ServiceRequest(
            id=self.requests.allocate_id(),
            operation=call.operation,
            service=ServiceName(call.service[:SERVICE_CHARS_MAX]),
            asked_by=self._nodeid,
            target=target,
            by_domain=call.by_domain,
            permanent=isinstance(call, control.OperatePermanently),
        )
        needed = Requirement(get_min_protocol_for_type(request), call.operation.value)
        if state and (unmet := describe_unmet_requirement(needed, state)):
            reply(control.Failure(code="upgrade-needed", text=unmet))
            return None
        return request

    def _send_stop_warnings(
        self, reply: ReplyCallback, began_at: int, service: ServiceName | None = None
    ) -> None:
        """Send the stop warnings recorded since history position `began_at`, for one service or for all."""
        for line in self._history.list_since(began_at):
            if line.event == STOP_WARNING and service in (
                None,
                line.subject,
                get_configured_name(ServiceName(line.subject)),
            ):
                reply(control.Progress(f"warning: {line.text}"))

    def _restart_daemon(self, reply: ReplyCallback) -> None:
        """Restart the daemon unless a service operation is in progress. The new daemon adopts the running services."""
        busy = [work.name for work in self._get_participant().own_work.services if work.phase in _BUSY_PHASES]
        if busy:
            reply(control.Failure(code="daemon-at-work", text=f"{busy[0]} is being started or stopped here"))
            return
        reply(control.Acknowledged("the daemon is restarting; its services keep running"))
        self._daemon.restart()

    def _drain(self, call: control.DrainNode, reply: ReplyCallback) -> None:
        requests: dict[NodeId, DrainRequest] = {}
        for name in (call.nodename, *(call.others if isinstance(call, control.DrainNodes) else ())):
            if (nodeid := self._resolve_node(name, reply)) is None:
                return
            requests[nodeid] = DrainRequest(
                id=self.requests.allocate_id(), asked_by=self._nodeid, nodeid=nodeid, drained=call.drained
            )
        outcomes: list[Outcome] = []

        def settle(moves: control.Moves, outcome: Outcome) -> None:
            outcomes.append(outcome)
            if outcome.code is Code.SUCCESS and outcome.text:
                reply(control.Progress(f"warning: {outcome.text}"))
            if len(outcomes) == len(requests):
                failed = [one for one in outcomes if one.code is not Code.SUCCESS]
                reply(build_request_failure(failed[0]) if failed else moves)

        def handle_plan(moves: control.Moves) -> None:
            if call.plan:
                reply(moves)
            elif moves.refusal and len(requests) > 1:  # the coordinator would check each node on its own
                reply(control.Failure(code="request-failed", text=moves.refusal))
            else:  # all requests enter the log before the first one is decided
                for request in requests.values():
                    self.requests.submit(request, lambda done: settle(moves, done))

        self._forecaster.predict_service_moves(tuple(requests.values()), reply, handle_plan)

    def _ask_node(self, call: GetObjections | InspectStorage, reply: ReplyCallback) -> None:
        if (nodeid := self._resolve_node(call.nodename, reply)) is not None:
            self._peers.ask_node(call, nodeid, self._get_node_name(nodeid), reply)

    def _acknowledge_fencing(self, nodename: str, reply: ReplyCallback) -> None:
        victim = self._resolve_node(nodename, reply)
        if victim is None:
            return
        request = OverrideRequest(id=self.requests.allocate_id(), asked_by=self._nodeid, victim=victim)
        self.requests.submit(request, lambda outcome: reply(build_acknowledgement(outcome)))

    def _build_and_submit(self, make: Callable[[str], OperatorRequest], on_outcome: OutcomeCallback) -> None:
        self.requests.submit(make(self.requests.allocate_id()), on_outcome)

    def _handle_leave_outcome(self, outcome: Outcome, text: str, reply: ReplyCallback) -> None:
        if outcome.code is Code.SUCCESS:
            self._leave_waiters.append(reply)
            reply(control.Progress(text))
        elif self.requests.is_closed:
            reply(build_exiting_failure())
        else:
            reply(build_request_failure(outcome))

    def _build_operation_answer(
        self, outcome: Outcome, request: ServiceRequest, began_at: int
    ) -> control.ServiceOperationResult:
        owner = None if outcome.owner is None else self._get_node_name(outcome.owner)
        text, state = str(outcome.text), self._get_participant().session.state
        if text and state is not None and outcome.code in (Code.ABORT, Code.WARNING):
            text += advise_after_failed_request(request.service, state)
        is_elsewhere = outcome.code is Code.SUCCESS and request.target not in (None, outcome.owner)
        if not text and (outcome.code is Code.RELOCATE_FAILED or is_elsewhere):
            text = self._describe_agent_failures(request.service, began_at)
        return control.ServiceOperationResult(
            code=outcome.code, owner=owner, text=text, not_durable=outcome.not_durable
        )

    def _describe_agent_failures(self, service: ServiceName, began_at: int) -> str:
        """Return how the service's instances have failed since history position `began_at`, or ""."""
        failures = (
            f"{line.subject} {line.text}"
            for line in self._history.list_since(began_at)
            if line.event == "service.recoverable"
            and get_configured_name(ServiceName(line.subject)) == get_configured_name(service)
        )
        return "; ".join(dict.fromkeys(failures))

    def _resolve_node(self, name: str | None, reply: ReplyCallback) -> NodeId | None:
        """Return the ID of a configured or estranged node (None: this node). An unknown name is answered with an error."""
        if name is None:
            return self._nodeid
        session = self._get_participant().session
        named = [(node.name, node.nodeid) for node in session.config.nodes]
        if session.state is not None:
            named.extend((other, nodeid) for nodeid, other in session.state.estranged)
        if (found := find_node(named, name)) is None:
            reply(build_unknown_node_failure(name, session.config.nodes))
        return found

    def _get_node_name(self, nodeid: NodeId) -> str:
        state = self._get_participant().session.state
        return f"node {nodeid}" if state is None else state.name_of(nodeid)


def can_leave_gracefully(node: Participant) -> bool:
    """Whether this node can leave gracefully, which requires it to be synchronized, quorate and not in maintenance."""
    if get_maintenance(node.session) is not None:
        return False
    allowed = compute_permission(node)
    return allowed.begun and node.session.quorate is True and not allowed.must_stop


def build_exiting_failure() -> control.Failure:
    """Return the failure for a call that arrives while the daemon is exiting."""
    return control.Failure(
        code="leaving-already", text="the daemon is already shutting down; wait for it to exit"
    )


def build_acknowledgement(outcome: Outcome) -> control.Answer:
    """Return an acknowledgement if the request succeeded, otherwise its failure."""
    return (
        control.Acknowledged(str(outcome.text))
        if outcome.code is Code.SUCCESS
        else build_request_failure(outcome)
    )


def build_request_failure(outcome: Outcome) -> control.Failure:
    """Return the failure that explains an unsuccessful outcome."""
    match outcome.code:
        case Code.NO_QUORUM:
            return control.Failure(code="not-quorate", text=f"{outcome.text}; start more nodes")
        case Code.AGAIN:
            return control.Failure(code="not-synced", text=f"{outcome.text}; try again in a moment")
        case Code.RUNNING:
            return control.Failure(code="node-busy", text=str(outcome.text))
        case _:
            return control.Failure(
                code="request-failed", text=str(outcome.text) or "the cluster did not carry out the request"
            )


def build_membership_answer(outcome: Outcome) -> control.Answer:
    """Return the answer to a request that changes membership or votes."""
    match outcome.code:
        case Code.INVALID:
            return build_invalid_value_failure(str(outcome.text))
        case Code.NODE_DEAD:
            return control.Failure(code="node-not-member", text=str(outcome.text))
        case _:
            return build_acknowledgement(outcome)


def build_invalid_value_failure(text: str) -> control.Failure:
    """Return the failure for an invalid value."""
    return control.Failure(code="value-refused", text=text)


def validate_permanent_operation(
    call: control.OperatePermanently, state: ClusterState | None
) -> control.Failure | None:
    """Return why an operation cannot be made permanent; None if it can."""
    if call.operation not in STORED_OPERATIONS:
        return build_invalid_value_failure(
            f"{call.operation} cannot be permanent; only enable, disable, freeze and unfreeze can"
        )
    unmet = (
        ""
        if state is None
        else describe_unmet_requirement(Requirement(STORE_SINCE, "a permanent decision"), state)
    )
    return control.Failure(code="upgrade-needed", text=unmet) if unmet else None
