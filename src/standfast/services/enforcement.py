"""The scheduler's steps for constraints: moving running services, and clearing a node before a start."""

from collections.abc import Iterable, Iterator
from heapq import heappop, heappush

from msgspec.structs import replace

from standfast.conf.instances import is_primary
from standfast.conf.model import Service
from standfast.ids import NodeId, ServiceName
from standfast.services.constraints import Constraints
from standfast.services.migration import propose_move, supports_live_migration
from standfast.services.occupancy import reserve_node
from standfast.services.placement import (
    PlacementContext,
    PlacementOrder,
    add_planned_placement,
    build_constraints,
    check_promotion_score,
    evaluate_nodes,
    get_counts,
    get_promotion_scores,
    is_dependency_met,
    list_harmless_moves,
    list_preferred_nodes,
)
from standfast.services.proposal import FinishOperation, KeepPlacement, Migrate, ServiceProposal, Start, Stop
from standfast.services.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.scheduler_context import SchedulerContext
from standfast.services.targets import AVAILABLE_STATES, is_stuck
from standfast.services.transitions import apply_service_proposal
from standfast.wire.reasons import Reason, ReasonCode


def explain_eviction(name: ServiceName, owner: NodeId, placement: PlacementContext) -> Reason | None:
    """Return the requirement for which a running instance must leave its node, if any."""
    if (constraints := build_constraints(name, placement)) is None:
        return None
    reason = _find_violation(name, owner, constraints, placement) or constraints.find_overflow(owner).get(
        name
    )
    return reason and ReasonCode.MUST_LEAVE(node=placement.names.get(owner, owner), reason=reason)


def is_well_placed(record: ServiceRecord, service: Service, placement: PlacementContext) -> bool:
    """Return True if no rule asks a started instance to move. `Enforcer` finds those that exceed a capacity."""
    if record.owner is None or (constraints := build_constraints(record.name, placement)) is None:
        return True
    return (
        _find_violation(record.name, record.owner, constraints, placement) is None
        and list_preferred_nodes(service, record, placement) == record.passed_over
    )


def _find_violation(
    name: ServiceName, owner: NodeId, constraints: Constraints, placement: PlacementContext
) -> Reason | None:
    score = get_promotion_scores(name, placement).get(owner, 0) if is_primary(name) else 0
    return constraints.find_violation(name, owner) or check_promotion_score(score)


def lacks_requirement(name: ServiceName, placement: PlacementContext) -> bool:
    """Return True if no node has the leaders and attributes that the instance needs to start."""
    if (constraints := build_constraints(name, placement)) is None:
        return False
    nodes = tuple(get_counts(placement).rules.confined.get(name, placement.online))
    return len(constraints.find_unmet_requirements(name, nodes)) == len(nodes)


def propose_preferred_move(
    record: ServiceRecord, service: Service, context: SchedulerContext
) -> ServiceProposal | None:
    """Propose to move a started service to a node that it prefers, unless that node was deliberately passed over."""
    placement = context.placement
    constraints = build_constraints(record.name, placement)
    if constraints is None or record.owner is None or context.locked or context.returning:
        return None
    preferred = list_preferred_nodes(service, record, placement)
    if (passed_over := tuple(n for n in record.passed_over if n in preferred)) != record.passed_over:
        return _keep_placement(record, passed_over)
    nodes = [n for n in preferred if n not in passed_over and n not in record.may_run_on]
    if not nodes or constraints.has_moving_target(record.name) or not is_dependency_met(service, placement):
        return None
    here, *others = evaluate_nodes(service, record, placement, (record.owner, *nodes))
    if not (moves := list_harmless_moves(here, others)):
        return None
    because = ReasonCode.PREFERRED_NODE(
        node=placement.names[moves[0].nodeid],
        text=constraints.describe_advantage(record.name, moves[0].fit, here.fit),
    )
    intent = Intent(goal=Goal.FAILBACK, target=moves[0].nodeid, origin=record.owner)
    return propose_move(record, service, intent, because, placement=placement, leaving=context.leaving)


def find_start_obstacle(name: ServiceName, nodeid: NodeId, placement: PlacementContext) -> Reason | None:
    """Return why it would break a requirement to start the instance on the node at this moment, or None."""
    if (constraints := build_constraints(name, placement)) is None:
        return None
    if (blocker := constraints.find_blocker(name, nodeid)) is not None:
        return ReasonCode.AWAITS_DEPARTURE(service=blocker, node=placement.names.get(nodeid, nodeid))
    score = get_promotion_scores(name, placement).get(nodeid) if is_primary(name) else 0
    return constraints.find_unmet_requirements(name, (nodeid,)).get(nodeid) or check_promotion_score(score)


def drop_unsafe_starts(
    proposals: Iterable[ServiceProposal], placement: PlacementContext
) -> Iterator[ServiceProposal]:
    """Yield the proposals without the starts and migrations that entries since the decision have made unsafe."""
    for proposal in proposals:
        if isinstance(proposal, Start | Migrate):
            if find_start_obstacle(proposal.service, _get_destination(proposal), placement) is not None:
                continue
            placement = count_proposal(placement, proposal)
        yield proposal


def count_proposal(placement: PlacementContext, proposal: Start | Migrate | Stop) -> PlacementContext:
    """Return the context with the record that will result from the proposal."""
    record = get_counts(placement).records.get(proposal.service)
    planned = record and apply_service_proposal(record, proposal, 0)
    return placement if planned is None else add_planned_placement(placement, planned)


class Enforcer:
    """Accompanies one decision: holds back starts until their node is clear, and gives displaced services a turn."""

    def __init__(self, placement: PlacementContext) -> None:
        counts = get_counts(placement)
        self._index = counts.rules
        constraints = Constraints(counts, placement.attributes, placement.checked)
        overflow = (name for nodeid in counts.claimed for name in constraints.find_overflow(nodeid))
        self._displaced = sorted(map(self._index.get_order, overflow))

    def add_displaced(self, turns: Iterable[PlacementOrder]) -> Iterator[PlacementOrder]:
        """Merge the displaced instances, including those found meanwhile, into the sorted `turns`."""
        for turn in turns:
            while self._displaced and self._displaced[0] < turn:
                yield heappop(self._displaced)
            yield turn
        while self._displaced:
            yield heappop(self._displaced)

    def review(
        self, record: ServiceRecord, proposal: ServiceProposal | None, context: SchedulerContext
    ) -> tuple[tuple[ServiceProposal, ...], SchedulerContext]:
        """Return what to propose for the instance, and the context for the instances that follow."""
        placement, name = context.placement, record.name
        steps: tuple[ServiceProposal, ...] = () if proposal is None else (proposal,)
        if name not in self._index.units:
            return steps, context
        match proposal:
            case Start() | Migrate():
                nodeid = _get_destination(proposal)
                if find_start_obstacle(name, nodeid, placement) is None:
                    placement = count_proposal(placement, proposal)
                else:
                    steps, placement = (), self._clear_node(name, nodeid, placement)
            case Stop() if self._awaits_migration_of_leader(record, proposal, placement):
                return (), context
            case Stop():
                placement = count_proposal(placement, proposal)
            case FinishOperation() if (
                record.state is ServiceState.STARTED and self._index.units[name].preferences
            ):
                return (*_remember_passed_over(record, placement), proposal), context
        if self._index.units[name].reserves:
            placement = _reserve_for_followers(name, placement)
        return steps, context if placement is context.placement else replace(context, placement=placement)

    def _clear_node(self, name: ServiceName, nodeid: NodeId, placement: PlacementContext) -> PlacementContext:
        """Claim the node for a waiting instance, so that the others leave it and none takes their place."""
        counts = reserve_node(get_counts(placement), name, nodeid)
        for other in Constraints(counts, placement.attributes, placement.checked).list_displaced(
            name, nodeid
        ):
            if self._index.get_order(other) > self._index.get_order(name):
                heappush(self._displaced, self._index.get_order(other))
        return replace(placement, places=counts)

    def _awaits_migration_of_leader(
        self, record: ServiceRecord, stop: Stop, placement: PlacementContext
    ) -> bool:
        """Return True if a guest would be stopped only because its leader is queued to migrate off the same node."""
        if (
            record.owner in placement.online
            or stop.intent.goal is not Goal.RELOCATE
            or stop.intent.request is not None
        ):
            return False
        leaders = (
            get_counts(placement).get_record(rule.service) for rule in self._index.units[record.name].leaders
        )
        return supports_live_migration(placement.services[record.name]) and any(
            leader is not None
            and (leader.state, leader.owner, leader.frozen) == (ServiceState.STARTED, record.owner, False)
            for leader in leaders
        )


def _reserve_for_followers(name: ServiceName, placement: PlacementContext) -> PlacementContext:
    """Claim the node to which a leader is on its way for its followers too."""
    counts = get_counts(placement)
    record = counts.get_record(name)
    assert record is not None
    nodes = [
        n for n in counts.get_claims(record) if n != record.owner or record.state not in AVAILABLE_STATES
    ]
    if not nodes or is_stuck(record):
        return placement
    constraints = Constraints(counts, placement.attributes, placement.checked)
    fit = constraints.fit_nodes(name, nodes[-1:])[nodes[-1]]
    for follower in constraints.list_followers(name) if fit.refusal is None else ():
        if follower not in fit.stranded and counts.records[follower].is_allowed_on(nodes[-1]):
            counts = reserve_node(counts, follower, nodes[-1])
    return replace(placement, places=counts)


def _remember_passed_over(record: ServiceRecord, placement: PlacementContext) -> tuple[KeepPlacement, ...]:
    """Keep a service that has just started off the nodes where it failed, or on the node that an operator chose."""
    intent = record.intent
    if intent is None:
        return ()
    nodes = {*record.passed_over, *intent.tried}
    causes = (record.because, record.because.arguments.get("reason"))
    was_evicted = any(isinstance(cause, Reason) and cause.code is ReasonCode.MUST_LEAVE for cause in causes)
    if intent.request is not None and intent.target is not None and intent.goal is not Goal.RESTART:
        nodes.update(placement.names)
    elif intent.goal in (Goal.RELOCATE, Goal.MIGRATE) and intent.origin is not None and not was_evicted:
        nodes.add(intent.origin)
    return () if nodes == set(record.passed_over) else (_keep_placement(record, tuple(sorted(nodes))),)


def _keep_placement(record: ServiceRecord, passed_over: tuple[NodeId, ...]) -> KeepPlacement:
    because = ReasonCode.NO_BETTER_NODE()
    return KeepPlacement(
        service=record.name, generation=record.generation, because=because, passed_over=passed_over
    )


def _get_destination(proposal: Start | Migrate) -> NodeId:
    return proposal.owner if isinstance(proposal, Start) else proposal.target
