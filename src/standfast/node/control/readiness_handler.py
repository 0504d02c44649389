"""Asks all nodes for a readiness check: of the active services, or of those that a planned configuration changes."""

import asyncio
from collections.abc import Callable, Iterable, Mapping

from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.services.readiness import describe_obstacle, get_instance_on
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.instances import get_configured_name, is_primary
from standfast.conf.model import Cluster, ClusterNode, walk_resources
from standfast.ids import ServiceName
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.defect_answers import run_handler
from standfast.node.control.peer_questions import PeerQuestionHandler
from standfast.node.services.readiness_inputs import ServiceNeeds
from standfast.resources.pointer import ACCESS_PARAMETERS
from standfast.services.scheduler.placement import make_constraints
from standfast.services.state.restart_needed import resolve_definitions
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.check_trial import CheckResult, ProposedCheck
from standfast.wire.control.config_plan import Plan, ServicePlan, StartObstacle
from standfast.wire.control.protocol import Answer, Failure
from standfast.wire.control.readiness import (
    CheckProposedServices,
    CheckReadiness,
    ReadinessAnswer,
    ReadinessQuestion,
)
from standfast.wire.protocol_versions import LOCAL_DATA_SINCE
from standfast.wire.readiness import FindingKind, Readiness, ServiceResult

PROPOSED_SERVICES_MAX = 100  # in one plan, running services first; no more could be checked in its time


class ReadinessHandler:
    """Serves CheckReadiness, and finds for a plan the starts and the health checks that would fail."""

    def __init__(
        self,
        get_participant: Callable[[], Participant],
        peers: PeerQuestionHandler,
        collect_needs: Callable[[Cluster], ServiceNeeds],
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._get_participant = get_participant
        self._peers = peers
        self._collect_needs = collect_needs
        self._tasks = tasks

    def handle_call(self, call: CheckReadiness, reply: ReplyCallback) -> None:
        """Reply once every active member has checked and reported, or has timed out."""
        node = self._get_participant()
        state, permission = node.session.state, compute_permission(node)
        if state is None or not permission.may_act:
            text = "this node has no quorum, or is not synced; see: standfast status"
            reply(Failure(code="not-quorate", text=text))
        else:
            self._tasks.create_task(run_handler(self._check_all_nodes(state, call, reply), reply))

    async def try_health_checks(self, state: ClusterState, new: Cluster) -> tuple[CheckResult, ...]:
        """Run the health checks that `new` adds or changes on all nodes, and return a result for each check and node."""
        known = _list_check_tests(state.config)
        if not (checks := tuple(check for check in _list_check_tests(new) if check not in known)):
            return ()
        nodes, question = _list_active_nodes(state), CheckProposedServices(services=(), checks=checks)
        answers = await asyncio.gather(*(self._ask_node(node, question) for node in nodes))
        results = {
            (result.attribute, result.node): result for answer in answers for result in answer.check_results
        }
        return tuple(
            results.get((check.attribute, node.name))
            or CheckResult(
                attribute=check.attribute, node=node.name, problem=_explain_missing_result(state, node)
            )
            for check in checks
            for node in state.config.nodes
        )

    async def add_obstacles(
        self, plan: Plan, state: ClusterState, new: Cluster, *, is_rollback: bool
    ) -> Plan:
        """Return the plan with the nodes on which the services that it starts or changes are not ready."""
        targets = {
            (get_configured_name(ServiceName(service.service)), service.after): ServiceName(service.service)
            for service in sorted(plan.services, key=lambda service_plan: not service_plan.before)
            if service.after and not is_primary(service.service) and service.what != "release"
        }
        pointers: set[tuple[ServiceName, str]] = set()
        if not (is_rollback or plan.refusals):
            pointers = await asyncio.to_thread(_list_new_pointers, state.config, new)
        if not (targets or pointers):
            return plan
        names = list(dict.fromkeys(name for name, _ in (*sorted(pointers), *targets)))[:PROPOSED_SERVICES_MAX]
        questions = await asyncio.to_thread(self._build_questions, state, new, names)
        answers = await asyncio.gather(
            *(
                self._ask_node(node, replace(question, has_new_pointer=bool(pointers)))
                for node, question in questions.items()
            )
        )
        results = {
            (ServiceName(result.name), node.name): result
            for node, answer in zip(questions, answers, strict=True)
            for result in answer.not_ready
        }
        causes = {key: result.obstacle.cause for key, result in results.items() if result.obstacle}
        for service in plan.services:  # the replicated results also compare the nodes
            name = ServiceName(service.service)
            if service.what in {"relocate", "migrate"} and (
                cause := describe_obstacle(state, name, service.after)
            ):
                causes.setdefault((get_configured_name(name), service.after), cause)
        rejected = {
            key: finding.cause
            for key, result in results.items()
            for finding in result.findings
            if finding.readiness is Readiness.NOT_READY and (result.name, finding.resource) in pointers
        }
        usable = {
            ServiceName(service.name)
            for node, question in questions.items()
            for service in question.services
            if (service.name, node.name) not in causes
        }
        fatal = {key for key in _list_failing_restarts(plan.services, results) if key[0] not in usable}
        obstacles = (
            StartObstacle(*key, cause, key in targets, key in rejected, key in fatal)
            for key, cause in sorted((causes | rejected).items())
        )
        losses = (
            Loss(name, f"{node} would lose its own address: {finding.cause}")
            for (name, node), result in sorted(results.items())
            for finding in result.findings
            if finding.kind == FindingKind.STATIC_ADDRESS
        )
        stranded = [] if is_rollback else await asyncio.to_thread(self._list_stranded_data, state, results)
        return replace(plan, obstacles=tuple(obstacles), losses=(*plan.losses, *losses, *stranded))

    def _list_stranded_data(
        self, state: ClusterState, results: Mapping[tuple[ServiceName, str], ServiceResult]
    ) -> list[Loss]:
        """Return the data of new resources that would stay behind. Those of existing ones do not prevent an edit."""
        findings = {
            (name, finding.resource, finding.cause, finding.remedy)
            for (name, _), result in results.items()
            for finding in result.findings
            if finding.kind == FindingKind.LOCAL_DATA
        }
        services = self._collect_needs(state.config).services.values() if findings else ()
        known = {f"{resource.type}:{resource.name}" for service in services for resource in service.resources}
        return [
            Loss(name, f"{shorten_service_name(name)} would serve other data after a move: {cause}; {remedy}")
            for name, resource, cause, remedy in sorted(findings)
            if resource not in known
        ]

    def _build_questions(
        self, state: ClusterState, new: Cluster, names: list[ServiceName]
    ) -> Mapping[ClusterNode, CheckProposedServices]:
        needs, planned = self._collect_needs(new), replace(state, config=new, services=())
        constraints = make_constraints(build_scheduler_context(planned, state.now_ms).placement)
        configured = {service.name: service for service in new.rm.services}
        questions = {}
        for node in _list_active_nodes(planned):
            active = {
                get_configured_name(service.name)
                for service in state.services
                if node.nodeid in service.may_run_on
            }
            # A service that the change removes or renames still holds its ports.
            has_predecessor = not active.issubset(configured)
            services = tuple(
                replace(
                    needs.services[name],
                    is_active_here=name in active or has_predecessor,
                    needs_data=needs.services[name].needs_data and state.protocol >= LOCAL_DATA_SINCE,
                )
                for name in names
                if name in configured
                and constraints.is_eligible(get_instance_on(configured[name], node.name), node.nodeid)
            )
            if services:
                questions[node] = CheckProposedServices(services=services, mount_points=needs.mount_points)
        return questions

    async def _check_all_nodes(self, state: ClusterState, call: CheckReadiness, reply: ReplyCallback) -> None:
        nodes = [node for node in _list_active_nodes(state) if not call.nodes or node.name in call.nodes]
        answers = await asyncio.gather(*(self._ask_node(node, call) for node in nodes))
        reply(ReadinessAnswer(silent_nodes=tuple(name for answer in answers for name in answer.silent_nodes)))

    async def _ask_node(self, node: ClusterNode, question: ReadinessQuestion) -> ReadinessAnswer:
        answers = asyncio.Queue[Answer]()
        self._peers.ask_node(question, node.nodeid, node.name, answers.put_nowait)
        answer = await answers.get()
        assert isinstance(answer, ReadinessAnswer)
        return answer


def _list_failing_restarts(
    steps: Iterable[ServicePlan], results: Mapping[tuple[ServiceName, str], ServiceResult]
) -> set[tuple[ServiceName, str]]:
    """Return the service and node of each step that starts a resource of a running service where it is not ready."""
    failing = set()
    for step in (step for step in steps if step.before and not is_primary(step.service)):
        key = get_configured_name(ServiceName(step.service)), step.after
        if key not in results or results[key].obstacle is None:
            continue
        findings = (finding for finding in results[key].findings if finding.resource in step.starts)
        started = replace(results[key], findings=tuple(findings))
        if step.what in ("restart", "relocate") or started.obstacle is not None:
            failing.add(key)
    return failing


def _list_check_tests(config: Cluster) -> list[ProposedCheck]:
    return [
        ProposedCheck(
            attribute=check.attribute, kind=check.kind, target=check.target, timeout_s=check.timeout_s
        )
        for check in config.rm.checks
    ]


def _explain_missing_result(state: ClusterState, node: ClusterNode) -> str:
    member = state.member(node.nodeid)
    if member is None or member.status is not MemberStatus.ONLINE:
        return "the node is offline"
    return "the node did not answer"


def _list_new_pointers(old: Cluster, new: Cluster) -> set[tuple[ServiceName, str]]:
    """Return the service and TYPE:NAME of each pointer that is new, or that contacts its provider differently."""

    def index_pointers(config: Cluster) -> dict[object, tuple[ServiceName, str]]:
        return {
            tuple(map(element.get, ACCESS_PARAMETERS)): (service, f"pointer:{element.get('name')}")
            for service, tree in resolve_definitions(config.rm).items()
            for element in walk_resources(tree.children)
            if element.type == "pointer"
        }

    known = index_pointers(old)
    return {pointer for access, pointer in index_pointers(new).items() if access not in known}


def _list_active_nodes(state: ClusterState) -> list[ClusterNode]:
    active = {member.nodeid for member in state.members if member.status is MemberStatus.ONLINE}
    return [node for node in state.config.nodes if node.nodeid in active]
