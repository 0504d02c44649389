"""Handles the calls that decide where and whether services run."""

import asyncio
import time

from standfast.cluster.directories.ownership import get_directories
from standfast.cluster.explanation.service_reason import explain_failed_request
from standfast.cluster.explanation.why_not_elsewhere import explain_other_nodes
from standfast.cluster.impairment import index_impairments
from standfast.cluster.maintenance.requests import describe_wait
from standfast.cluster.maintenance.withdrawal import ends_with_command
from standfast.cluster.participant import compute_permission
from standfast.cluster.replicas.replica_set import ReplicaRequest
from standfast.cluster.replicas.switchover import find_copy_left_to_restart
from standfast.cluster.replication.feature_level import Requirement, describe_unmet_requirement
from standfast.cluster.replication.releases import get_min_protocol_for_type
from standfast.cluster.state import (
    DrainRequest,
    MaintenanceRequest,
    NodeMaintenanceRequest,
    OperatorRequest,
    Outcome,
)
from standfast.cluster.store.stored_services import STORED_OPERATIONS
from standfast.conf.instances import get_configured_name
from standfast.decoding import collapse_to_line
from standfast.ids import NodeId, ServiceName
from standfast.node.control.call_answers import (
    build_acknowledgement,
    build_invalid_value_failure,
    build_request_failure,
)
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.forecaster import Forecaster
from standfast.node.control.handler_context import HandlerContext
from standfast.node.control.operator_requests import OutcomeCallback
from standfast.node.control.peer_questions import PeerQuestionHandler
from standfast.services.state.proposal import ServiceRequest
from standfast.wire.control import protocol as control
from standfast.wire.control.maintenance import ChangeMaintenance, ChangeNodeMaintenance, MaintenanceAction
from standfast.wire.control.reload import RestartPrimary, ServersReloaded
from standfast.wire.control.replicas import ChangeReplica
from standfast.wire.control.why_not_elsewhere import AlternativeNodes
from standfast.wire.health import Check
from standfast.wire.operations import Code

WAIT_NOTICE_S = 3.0  # after this long, a request to suspend or resume management says what it waits for
SERVICE_CHARS_MAX = 255  # limit on a requested service name, which the cluster's answer repeats


class ServiceHandler:
    """Handles service operations, standby, replicas and maintenance mode."""

    def __init__(self, context: HandlerContext, forecaster: Forecaster, peers: PeerQuestionHandler) -> None:
        self._context = context
        self._forecaster = forecaster
        self._peers = peers

    def operate_service(
        self, call: control.OperateService | control.PlanOperation, reply: ReplyCallback
    ) -> None:
        """Submit a service operation, or answer with its forecast."""
        request = self._build_service_request(call, reply)
        if request is None:
            return
        if isinstance(call, control.PlanOperation):
            self._forecaster.predict_service_moves(request, reply, reply)
            return
        began_at = self._context.history.count
        if (state := self._context.get_participant().session.state) and (
            record := state.service(request.service)
        ):
            for nodeid, problem in index_impairments(state).items():
                if nodeid in (record.owner, request.target):
                    reply(control.Progress(f"warning: {state.name_of(nodeid)} is impaired: {problem}"))

        def settle(outcome: Outcome) -> None:
            self._context.send_stop_warnings(reply, began_at, call.service)
            state = self._context.get_participant().session.state
            if state and outcome.owner and (copy := find_copy_left_to_restart(state, request, outcome)):
                self._restart_primary(copy, outcome.owner, reply)
            else:
                reply(self._build_operation_answer(outcome, request, began_at))

        self._submit_request(request, reply, settle)

    def _restart_primary(self, copy: ServiceName, nodeid: NodeId, reply: ReplyCallback) -> None:
        """Complete a rolling restart whose primary must not be demoted, and answer for the whole of it."""
        node = self._context.get_node_name(nodeid)

        def settle(answer: control.Answer) -> None:
            assert isinstance(answer, ServersReloaded)
            if answer.error:
                text = f"the secondaries were restarted, but the restart of the primary on {node} failed: {answer.error}"
                reply(control.ServiceOperationResult(code=Code.FAIL, text=text))
            else:
                reply(control.ServiceOperationResult(code=Code.SUCCESS, owner=node))

        self._peers.ask_node(RestartPrimary(copy), nodeid, node, settle)

    def plan_operations(self, call: control.PlanOperations, reply: ReplyCallback) -> None:
        """Answer with the forecast of several operations in sequence."""
        requests = []
        for operation in call.operations:
            if (request := self._build_service_request(operation, reply)) is None:
                return
            requests.append(request)
        self._forecaster.predict_operations(requests, reply)

    def list_alternative_nodes(self, service: ServiceName) -> control.Answer:
        """Return why a service does not run on each of the other nodes."""
        node = self._context.get_participant()
        state = node.session.state
        if state is None or not compute_permission(node).begun or node.session.quorate is not True:
            return control.Failure(
                code="not-quorate", text="this node has no quorum, so the current state is unknown"
            )
        now_ms = state.now_ms + max(0, int(time.time()) - state.wall_s) * 1000
        return AlternativeNodes(explain_other_nodes(state, service, now_ms))

    def drain(self, call: control.DrainNode, reply: ReplyCallback) -> None:
        """Begin or end the standby of nodes, or answer with its forecast."""
        requests: dict[NodeId, DrainRequest] = {}
        for name in (call.nodename, *(call.others if isinstance(call, control.DrainNodes) else ())):
            if (nodeid := self._context.resolve_node(name, reply)) is None:
                return
            requests[nodeid] = DrainRequest(
                id=self._context.requests.allocate_id(),
                asked_by=self._context.nodeid,
                nodeid=nodeid,
                drained=call.drained,
                reason=collapse_to_line(call.reason, control.NOTE_CHARS_MAX),
            )
        outcomes: list[Outcome] = []

        def settle(moves: control.Moves, outcome: Outcome) -> None:
            outcomes.append(outcome)
            if outcome.code is Code.SUCCESS and outcome.text:
                reply(control.Progress(f"warning: {outcome.text}"))
            if len(outcomes) == len(requests):
                failed = [other for other in outcomes if other.code is not Code.SUCCESS]
                reply(build_request_failure(failed[0]) if failed else moves)

        def handle_plan(moves: control.Moves) -> None:
            if call.plan:
                reply(moves)
            elif moves.refusal and len(requests) > 1:  # the coordinator would check each node on its own
                reply(control.Failure(code="request-failed", text=moves.refusal))
            else:  # sent without a pause, as the plan assumes
                for request in requests.values():
                    self._context.requests.submit(request, lambda done: settle(moves, done))

        self._forecaster.predict_service_moves(tuple(requests.values()), reply, handle_plan)

    def change_replica(self, call: ChangeReplica, reply: ReplyCallback) -> None:
        """Submit a forced promotion, a reseed or a declaration."""
        state = self._context.get_participant().session.state
        if (
            state is None
            or call.service
            not in (*state.replicas, *(d.service for d in get_directories(state.config).values()))
            or max(map(len, (call.node, call.data_id, call.identity))) > SERVICE_CHARS_MAX
        ):
            reply(build_invalid_value_failure("no such replicated copy; see: standfast replica status"))
            return
        request = ReplicaRequest(
            id=self._context.requests.allocate_id(), asked_by=self._context.nodeid, change=call
        )
        self._context.requests.submit(request, lambda outcome: reply(build_acknowledgement(outcome)))

    def change_maintenance(self, call: ChangeMaintenance, reply: ReplyCallback) -> None:
        """Begin or end maintenance mode, or probe the services for its end."""

        def settle(outcome: Outcome) -> None:
            surveyed = self._context.get_participant().session.state
            if surveyed and call.action is MaintenanceAction.PROBE and outcome.code is Code.SUCCESS:
                for member in surveyed.members:
                    if any(remark.check == Check.CONFIG_PENDING for remark in member.remarks):
                        node = surveyed.name_of(member.nodeid)
                        text = f"the newer configuration of {node} is activated afterwards, and may restart services"
                        reply(control.Progress(f"warning: {text}"))
                self._forecaster.predict_maintenance_end(surveyed, reply)
            else:
                reply(build_acknowledgement(outcome))

        request = MaintenanceRequest(
            id=self._context.requests.allocate_id(),
            asked_by=self._context.nodeid,
            action=call.action,
            purpose=call.purpose[:SERVICE_CHARS_MAX],
            plan=call.plan[:SERVICE_CHARS_MAX],
            force=call.force,
        )
        self._submit_request(request, reply, settle)

    def change_node_maintenance(self, call: ChangeNodeMaintenance, reply: ReplyCallback) -> None:
        """Begin or end the maintenance of a node, or answer with its forecast."""
        if (nodeid := self._context.resolve_node(call.nodename, reply)) is None:
            return

        def settle(outcome: Outcome) -> None:
            if outcome.code is not Code.SUCCESS:
                reply(build_request_failure(outcome))
                return
            if outcome.text:
                reply(control.Progress(f"warning: {outcome.text}"))
            self._forecaster.predict_pending_moves(reply)

        request = NodeMaintenanceRequest(
            id=self._context.requests.allocate_id(),
            asked_by=self._context.nodeid,
            nodeid=nodeid,
            is_on=call.is_on,
        )
        if call.plan:
            self._forecaster.predict_node_maintenance(request, reply)
        else:
            self._submit_request(request, reply, settle)

    def _submit_request(
        self, request: OperatorRequest, reply: ReplyCallback, settle: OutcomeCallback
    ) -> None:
        """Submit a request. If it suspends or resumes management and takes long, report what it waits for."""

        def report_wait() -> None:
            node = self._context.get_participant()
            if node.session.state is not None and request in node.own_work.asked:
                reply(control.Progress(describe_wait(node.session.state)))

        if ends_with_command(request):
            asyncio.get_running_loop().call_later(WAIT_NOTICE_S, report_wait)
        self._context.requests.submit(request, settle)

    def _build_service_request(
        self, call: control.OperateService | control.PlanOperation, reply: ReplyCallback
    ) -> ServiceRequest | None:
        """Return the request for a call or its dry run. If the call is invalid, answer it and return None."""
        target = None if call.target is None else self._context.resolve_node(call.target, reply)
        if call.target is not None and target is None:
            return None
        state = self._context.get_participant().session.state
        if isinstance(call, control.OperatePermanently) and (failure := validate_permanent_operation(call)):
            reply(failure)
            return None
        request = ServiceRequest(
            id=self._context.requests.allocate_id(),
            operation=call.operation,
            service=ServiceName(call.service[:SERVICE_CHARS_MAX]),
            asked_by=self._context.nodeid,
            target=target,
            by_domain=call.by_domain,
            permanent=isinstance(call, control.OperatePermanently),
        )
        needed = Requirement(get_min_protocol_for_type(request), call.operation.value)
        if state and (unmet := str(describe_unmet_requirement(needed, state))):
            reply(control.Failure(code="upgrade-needed", text=unmet))
            return None
        return request

    def _build_operation_answer(
        self, outcome: Outcome, request: ServiceRequest, began_at: int
    ) -> control.ServiceOperationResult:
        owner = None if outcome.owner is None else self._context.get_node_name(outcome.owner)
        text, state = str(outcome.text), self._context.get_participant().session.state
        if text and state is not None and outcome.code in (Code.ABORT, Code.WARNING):
            text = explain_failed_request(request.service, text, state)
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
            for line in self._context.history.list_since(began_at)
            if line.event == "service.recoverable"
            and get_configured_name(ServiceName(line.subject)) == get_configured_name(service)
        )
        return "; ".join(dict.fromkeys(failures))


def validate_permanent_operation(call: control.OperatePermanently) -> control.Failure | None:
    """Return why an operation cannot be made permanent; None if it can."""
    if call.operation not in STORED_OPERATIONS:
        return build_invalid_value_failure(
            f"{call.operation} cannot be permanent; only enable, disable, freeze and unfreeze can"
        )
    return None
