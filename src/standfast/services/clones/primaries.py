"""How the scheduling of a primary differs from that of an ordinary service. Start means promote, and stop demote."""

from collections.abc import Callable
from shlex import quote

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, make_primary_name
from standfast.conf.model import Service
from standfast.conf.policy_model import Role
from standfast.ids import NodeId
from standfast.services.clones.copy_set import CopySet
from standfast.services.clones.known_agents import GALERA, has_agent
from standfast.services.scheduler.placement import (
    PlacementContext,
    Score,
    compute_occupancy,
    describe_verdict,
    evaluate_nodes,
    get_counts,
    get_promotion_scores,
    make_constraints,
    rank_candidate_nodes,
)
from standfast.services.scheduler.requests import START_OPERATIONS
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import (
    FinishOperation,
    ServiceProposal,
    ServiceRequest,
    Start,
    Stop,
    answer_request,
)
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import select_by_prefix
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

RETRY_PROMOTION_MS = 10_000  # agents fail a promotion on purpose, and change the scores soon afterwards

_Decider = Callable[[ServiceRecord, Service, ServiceRequest | None, SchedulerContext], ServiceProposal | None]
_AT_REST = (ServiceState.STARTED, ServiceState.STOPPED, ServiceState.DISABLED)


def decide_primary(
    record: ServiceRecord,
    service: Service,
    head: ServiceRequest | None,
    context: SchedulerContext,
    decide: _Decider,
) -> ServiceProposal | None:
    """Return the next proposal for a primary. `decide` returns the one for an ordinary service."""
    proposal = decide(record, service, head, context)
    if proposal is None:
        return None
    obstacle = find_promotion_obstacle(record, context)
    if head is not None and _asks_for_promotion(head, record) and not context.locked:
        proposal = _check_request(proposal, head, service, obstacle, context.placement)
    is_blocked = obstacle.code is ReasonCode.PROMOTION_BLOCKED
    match proposal:
        case Start() if is_blocked and record.intent is not None:
            # Only an operator ends this wait. Meanwhile the operation would keep other services off its target.
            return FinishOperation(
                service=record.name,
                generation=record.generation,
                state=ServiceState.STOPPED,
                request=record.intent.request,
                code=Code.FAIL,
                text=obstacle,
                because=obstacle,
            )
        case Start():
            return None if obstacle else _choose_copy(proposal, record, service, head, context)
        case Stop(intent=intent) if intent.goal is Goal.FAILBACK and obstacle:
            return None  # a switchover for a follower waits until the promotion can follow
        case Stop(intent=intent) if intent.goal is Goal.FAILBACK and _is_unconfirmed(
            record, intent.target, context
        ):
            return None
        case Stop(intent=intent) if (
            intent.goal in (Goal.RELOCATE, Goal.RECONFIGURE) and intent.target is None and not is_blocked
        ):
            # The agents are told about the successor before the demotion.
            others = rank_candidate_nodes(service, record, context.placement, excluding=record.may_run_on)
            return replace(proposal, intent=replace(intent, target=next(iter(others), None)))
        case FinishOperation(state=ServiceState.STOPPED, code=Code.FAIL | Code.DEPEND) if (
            record.intent is not None
        ):
            if obstacle.code in (
                ReasonCode.PROMOTION_AWAITS_COPY,
                ReasonCode.PROMOTION_AWAITS_DEMOTION,
                ReasonCode.REPLICA_AWAITS_DETACH,
                ReasonCode.REPLICA_AWAITS_POSITIONS,
            ):
                return None
            return replace(
                proposal, retry_at_ms=context.now_ms + RETRY_PROMOTION_MS if record.intent.tried else None
            )
        case _:
            return proposal


def find_promotion_obstacle(primary: ServiceRecord, context: SchedulerContext) -> Reason:
    """Return why no copy may be promoted now, or NO_REASON.

    A copy that has failed or is out of reach may act as a primary, and one that is starting may have the newest data,
    unless a primary has served since its start began. A switchover can wait, and so waits for that one too. So
    does a promotion while another primary of the clone serves. In a replicated clone, the election decides which
    starting copies have data that a vacant role must wait for.
    With requires="quorum", the election itself rules out that a copy whose stop is stuck acknowledges a write.
    """
    counts, reachable = get_counts(context.placement), context.reachable
    obstacle = NO_REASON
    roles = counts.targets.list_records(counts.get_record, get_configured_name(primary.name), Role.PRIMARY)
    is_urgent = primary.owner is None and all(role.state is not ServiceState.STARTED for role in roles)
    has_election = get_configured_name(primary.name) in context.replica_obstacles
    for copy in counts.targets.list_records(counts.get_record, get_configured_name(primary.name), Role.ANY):
        for nodeid in copy.may_run_on if copy.owner is None else (copy.owner,):
            if nodeid in context.placement.stuck_hosts.get(primary.name, ()):
                continue
            node = context.placement.names.get(nodeid, str(nodeid))
            if nodeid in context.victims:
                return ReasonCode.PROMOTION_AWAITS_FENCING(node=node)
            if copy.state is ServiceState.FAILED or (
                copy.state is ServiceState.DISABLED and nodeid in reachable and not copy.is_new
            ):
                return ReasonCode.PROMOTION_BLOCKED(service=copy.name)
            is_settled = copy.state in (ServiceState.STARTED, ServiceState.STOPPING)
            is_dispensable = copy.joins_primary or (has_election and _is_other_start(copy, primary))
            if nodeid not in reachable or not (is_settled or (is_dispensable and is_urgent)):
                obstacle = obstacle or ReasonCode.PROMOTION_AWAITS_COPY(node=node)
            if _predates_primaries(copy, context.placement):
                obstacle = obstacle or ReasonCode.PROMOTION_AWAITS_COPY(node=node)
    obstacle = obstacle or context.replica_obstacles.get(get_configured_name(primary.name), NO_REASON)
    obstacle = obstacle or _find_galera_transition(primary, context.placement)
    return obstacle or _find_surplus_primary(primary, context.placement)


def explain_missing_successor(role: ServiceRecord, context: SchedulerContext) -> str:
    """Return the cause and remedy if only copies that may lack writes could take a vacant role, or ""."""
    placement = context.placement
    if not role.successors or role.removed:
        return ""
    nodes = [copy.owner for copy in CopySet(role.name, context).started if copy.owner is not None]
    refused = make_constraints(placement).find_refusals(role.name, nodes)
    if not (usable := set(nodes) - refused.keys()) or not usable.isdisjoint(role.successors):
        return ""
    former, name = placement.names.get(role.successors[0], "a removed node"), role.name.partition(":")[2]
    cause = f"passed no replication check before the demotion on {former}"
    if usable.issubset(role.stale_copies):
        cause = f"failed their replication check while the primary on {former} worked"
    return (
        f"the remaining copies may lack writes, because they {cause}; let that node take the role again, "
        f"or accept the loss with: standfast service move {quote(name)} NODE --force"
    )


def _is_other_start(copy: ServiceRecord, primary: ServiceRecord) -> bool:
    """Return True if a copy is starting, unless it may be the last primary, which keeps its role after a restart."""
    is_restart_in_place = primary.last_owner in (None, copy.owner) and copy.early_exits <= 1
    return copy.state is ServiceState.STARTING and not is_restart_in_place


def _is_unconfirmed(role: ServiceRecord, nodeid: NodeId | None, context: SchedulerContext) -> bool:
    """Return True if an endpoint of the node's copy, such as its replication check, has not passed."""
    copy = CopySet(role.name, context).get_copy(nodeid)
    return copy is not None and copy.name in context.unserving_copies


def _find_galera_transition(primary: ServiceRecord, placement: PlacementContext) -> Reason:
    """Return the reason to wait while the only Galera servers are starting or stopping.

    The agent that bootstraps gives all copies a score before its promotion ends. A copy that is promoted then finds no
    primary to join, and reports success without a server.
    """
    service, counts = placement.services.get(primary.name), get_counts(placement)
    if service is not None and has_agent(service, GALERA):
        roles = counts.targets.list_records(
            counts.get_record, get_configured_name(primary.name), Role.PRIMARY
        )
        owners = [role.owner for role in roles if role.owner is not None and role.name != primary.name]
        if owners and not any(role.state is ServiceState.STARTED for role in roles):
            return ReasonCode.PROMOTION_AWAITS_COPY(node=placement.names.get(owners[0], owners[0]))
    return NO_REASON


def _predates_primaries(copy: ServiceRecord, placement: PlacementContext) -> bool:
    """Return True if the copy still runs as a standalone server, as it was started before its clone got primaries."""
    if copy.running_definition in (0, copy.definition):
        return False
    first = get_counts(placement).get_record(make_primary_name(get_configured_name(copy.name)))
    return first is not None and copy.running_definition < first.definition


def _find_surplus_primary(primary: ServiceRecord, placement: PlacementContext) -> Reason:
    """Return the reason to wait for a role that a lower `primaries` has removed but a copy may still hold."""
    clone = get_configured_name(primary.name)
    for other in select_by_prefix(placement.records, "primary"):
        if other.removed and other.may_run_on and get_configured_name(other.name) == clone:
            return ReasonCode.PROMOTION_AWAITS_DEMOTION(service=other.name)
    return NO_REASON


def _asks_for_promotion(request: ServiceRequest, record: ServiceRecord) -> bool:
    """Return True if it is the request's turn, and the state of the role allows the promotion that it asks for."""
    if record.intent is not None or record.frozen or record.state not in _AT_REST:
        return False
    refused_in = ServiceState.STARTED if request.operation is Operation.ENABLE else ServiceState.DISABLED
    return request.operation in START_OPERATIONS and record.state is not refused_in


def _check_request(
    proposal: ServiceProposal,
    request: ServiceRequest,
    service: Service,
    obstacle: Reason,
    placement: PlacementContext,
) -> ServiceProposal:
    """Refuse a requested promotion that cannot happen now, before the present primary is demoted."""
    record = get_counts(placement).records[service.name]
    is_possible = isinstance(proposal, Start) and not obstacle
    if request.operation is Operation.ENABLE and request.target is None and not is_possible:
        # The promotion follows when a copy is eligible.
        why = obstacle or ReasonCode.NO_ELIGIBLE_COPY(service=quote(record.name))
        return FinishOperation(
            service=record.name,
            generation=record.generation,
            state=ServiceState.STOPPED,
            request=request.id,
            code=Code.WARNING,
            text=ReasonCode.ROLE_NOT_PROMOTED(cause=why),
            because=ReasonCode.REQUESTED(operation=request.operation.value),
        )
    if obstacle:
        code = Code.FENCING if obstacle.code is ReasonCode.PROMOTION_AWAITS_FENCING else Code.AGAIN
        return answer_request(request, code, obstacle, record.owner)
    if request.target is not None and request.target not in placement.drained:
        (verdict,) = evaluate_nodes(service, record, placement, (request.target,))
        if verdict.score is Score.ILLEGAL:
            text = ReasonCode.NOT_PROMOTABLE(
                node=placement.names.get(request.target, request.target),
                text=describe_verdict(service, verdict, lambda: compute_occupancy(placement)),
            )
            return answer_request(
                request, Code.FAIL if record.owner is None else Code.RELOCATE_FAILED, text, record.owner
            )
    return proposal


def _has_left_for_restart(record: ServiceRecord, context: SchedulerContext) -> bool:
    """Return True for the primary of a replicated clone that was demoted because its copy had to stop."""
    is_replicated = get_configured_name(record.name) in context.replica_obstacles
    is_reconfigured = record.intent is not None and record.intent.goal is Goal.RECONFIGURE
    return is_replicated and is_reconfigured and record.because.code is ReasonCode.DEPENDENCY_DOWN


def _choose_copy(
    start: Start,
    record: ServiceRecord,
    service: Service,
    head: ServiceRequest | None,
    context: SchedulerContext,
) -> Start:
    """Return the promotion with the node that has the highest score, unless a request or a follower needs another."""
    intent, placement = start.intent, context.placement
    if context.locked or intent.last_resort:
        return start
    usable = rank_candidate_nodes(service, record, placement, excluding=intent.tried)
    # A copy whose node cannot run agents is passed over, as it would be if that node were lost.
    usable = tuple(nodeid for nodeid in usable if nodeid not in context.node_obstacles) or usable
    chosen: NodeId | None = None if head is None else head.target
    if record.intent is not None:
        chosen = None if intent.request is None and intent.goal is not Goal.FAILBACK else intent.target
        if (
            intent.goal in (Goal.RELOCATE, Goal.FAILBACK)
            and intent.origin is not None
            and intent.origin in usable
        ):
            if chosen in intent.tried:  # a failed switchover; the former primary has all the data
                return replace(start, owner=intent.origin, intent=replace(intent, last_resort=True))
            usable = tuple(nodeid for nodeid in usable if nodeid != intent.origin)
    if start.owner == chosen:
        return start
    scores = get_promotion_scores(service.name, placement)
    nodes = (start.owner, *usable)
    if _has_left_for_restart(record, context):  # its copy may be back before the election has ended
        nodes = tuple(sorted(nodes, key=lambda nodeid: nodeid == intent.origin))
    best = max(nodes, key=lambda nodeid: scores.get(nodeid, -1))
    return start if best == start.owner else replace(start, owner=best, failures_ms=(), count_restart=False)
