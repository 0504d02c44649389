"""The scheduler's steps for constraints: moving running services, and clearing a node before a start."""

from collections.abc import Iterable, Iterator
from heapq import heappop, heappush

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.conf.model import Service
from standfast.conf.policy_model import Role
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.copy_set import Decide
from standfast.services.modes import is_supervised_on
from standfast.services.scheduler.failback import find_delayed_nodes
from standfast.services.scheduler.leader_moves import list_leader_moves, may_move_for_follower
from standfast.services.scheduler.migration import propose_move, supports_live_migration
from standfast.services.scheduler.occupancy import reserve_node
from standfast.services.scheduler.placement import (
    PlacementContext,
    PlacementOrder,
    add_planned_placement,
    build_constraints,
    evaluate_nodes,
    explain_refusal,
    get_counts,
    is_dependency_met,
    list_harmless_moves,
    list_preferred_nodes,
    make_constraints,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.targets import AVAILABLE_STATES, is_stuck
from standfast.services.scheduler.tracked_checks import list_healthier_nodes
from standfast.services.scheduler.upcoming_starts import complete_stop, predict_free_node
from standfast.services.state.proposal import (
    FinishOperation,
    KeepPlacement,
    Migrate,
    ServiceProposal,
    Start,
    Stop,
)
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState, get_constraining_hosts
from standfast.services.state.transitions import apply_service_proposal
from standfast.wire.reasons import Reason, ReasonCode

PREDICTIONS_MAX = 50  # upcoming starts that keep their room in one decision; each costs a placement


def explain_eviction(name: ServiceName, owner: NodeId, placement: PlacementContext) -> Reason | None:
    """Return the requirement that a running instance's node no longer meets, if any."""
    reason = explain_refusal(name, owner, placement, is_running=True)
    if reason is None and (constraints := build_constraints(name, placement)) is not None:
        reason = constraints.find_overflow(owner).get(name)
    return reason


def find_holding_follower(
    name: ServiceName, owner: NodeId, placement: PlacementContext
) -> ServiceRecord | None:
    """Return the frozen or failed follower that alone keeps a running instance, or its primary, off other nodes."""
    counts = get_counts(placement)
    if not counts.rules.units:
        return None
    roles = counts.targets.list_instances(get_configured_name(name), Role.PRIMARY) if is_copy(name) else ()
    for leader in filter(None, map(counts.get_record, (name, *roles))):
        if leader.owner == owner and (
            follower := make_constraints(placement).find_holding_follower(leader.name, owner)
        ):
            verdicts = evaluate_nodes(placement.services[leader.name], leader, placement, placement.online)
            if any(v.fit.refusal and v.fit.refusal.code is ReasonCode.HELD_BY_FOLLOWER for v in verdicts):
                return follower
    return None


def is_well_placed(record: ServiceRecord, service: Service, placement: PlacementContext) -> bool:
    """Return True if no rule asks a started instance to move. `Enforcer` finds those that exceed a capacity."""
    if record.owner is None:
        return True
    if explain_refusal(record.name, record.owner, placement, is_running=True) is not None:
        return False
    if build_constraints(record.name, placement) is None:
        return True
    return (
        not may_move_for_follower(record.name, placement)
        and not list_healthier_nodes(record, placement)
        and list_preferred_nodes(service, record, placement) == record.passed_over
    )


def lacks_requirement(name: ServiceName, placement: PlacementContext) -> bool:
    """Return True if no node has the leaders and attributes that the instance needs to start."""
    if (constraints := build_constraints(name, placement)) is None:
        return False
    nodes = tuple(get_counts(placement).rules.confined.get(name, placement.online))
    return len(constraints.find_refusals(name, nodes)) == len(nodes)


def propose_preferred_move(
    record: ServiceRecord, service: Service, context: SchedulerContext
) -> ServiceProposal | None:
    """Propose to move a started service to a node that it prefers, unless that node was deliberately passed over."""
    placement = context.placement
    constraints = build_constraints(record.name, placement)
    if constraints is None or record.owner is None or not context.allows_optional_moves:
        return None
    preferred = list_preferred_nodes(service, record, placement)
    moves = list_leader_moves(record, service, placement) if record.passed_over else []
    better = {*preferred, *list_healthier_nodes(record, placement), *(move.verdict.nodeid for move in moves)}
    # A new health check must not make a node seem newly preferable when its first result arrives.
    for nodeid in set(record.passed_over).intersection(placement.online):
        if constraints.lacks_results(record.name, (record.owner, nodeid)):
            better.add(nodeid)
    if (passed_over := tuple(n for n in record.passed_over if n in better)) != record.passed_over:
        return _keep_placement(record, passed_over)
    nodes = [n for n in preferred if n not in passed_over and n not in record.may_run_on]
    if not nodes or constraints.has_moving_target(record.name) or not is_dependency_met(service, placement):
        return None
    here, *others = evaluate_nodes(service, record, placement, (record.owner, *nodes))
    if here.fit.refusal is not None:
        return None  # its own node has no rank to compare with; whether it must leave is decided elsewhere
    if not_ready := [v.nodeid for v in others if v.is_last_resort]:
        # Otherwise a result that comes and goes would decide when the service is interrupted.
        return _keep_placement(record, tuple(sorted((*passed_over, *not_ready))))
    best = next(iter(list_harmless_moves(here, others)), None)
    if best is None or best.nodeid in {*placement.unchecked, *find_delayed_nodes(service, placement)}:
        return None
    because = ReasonCode.PREFERRED_NODE(
        node=placement.names[best.nodeid],
        text=constraints.describe_advantage(record.name, best.fit, here.fit),
    )
    intent = Intent(goal=Goal.FAILBACK, target=best.nodeid, origin=record.owner)
    return propose_move(record, service, intent, because, context)


def find_start_obstacle(name: ServiceName, nodeid: NodeId, placement: PlacementContext) -> Reason | None:
    """Return why it would break a requirement to start the instance on the node at this moment, or None."""
    if (rival := _find_removed_rival(name, nodeid, placement)) is not None:
        return ReasonCode.AWAITS_DEPARTURE(service=rival, node=placement.names.get(nodeid, nodeid))
    return _find_configured_obstacle(name, nodeid, placement)


def _find_removed_rival(name: ServiceName, nodeid: NodeId, placement: PlacementContext) -> ServiceName | None:
    """Return an instance of a separated service that an update has removed, but that may still run on the node.

    An example is the second primary of a clone that now has only one. Only a decision needs this check: a start that
    was decided before the update has already waited for that instance.
    """
    unit = get_counts(placement).rules.units.get(name)
    if unit is None or not unit.apart:
        return None
    targets = {(service, role is Role.PRIMARY) for service, role in unit.apart}
    removed = (r.name for r in placement.records if r.removed and nodeid in get_constraining_hosts(r))
    return next(
        (rival for rival in removed if (get_configured_name(rival), is_primary(rival)) in targets), None
    )


def _find_configured_obstacle(
    name: ServiceName, nodeid: NodeId, placement: PlacementContext
) -> Reason | None:
    constraints = build_constraints(name, placement)
    if constraints is not None and (blocker := constraints.find_blocker(name, nodeid)) is not None:
        return ReasonCode.AWAITS_DEPARTURE(service=blocker, node=placement.names.get(nodeid, nodeid))
    return explain_refusal(name, nodeid, placement, is_running=False)


def drop_unsafe_starts(
    proposals: Iterable[ServiceProposal], placement: PlacementContext
) -> Iterator[ServiceProposal]:
    """Yield the proposals without the starts and migrations that entries since the decision have made unsafe."""
    for proposal in proposals:
        if isinstance(proposal, Start | Migrate):
            if _find_configured_obstacle(proposal.service, _get_destination(proposal), placement) is not None:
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

    def __init__(self, placement: PlacementContext, decide: Decide) -> None:
        self._decide = decide
        self._predictions_left = PREDICTIONS_MAX
        counts = get_counts(placement)
        self._index = counts.rules
        constraints = make_constraints(placement)
        overflow = (name for nodeid in counts.claimed for name in constraints.find_overflow(nodeid))
        self._displaced = sorted(map(self._index.get_order, overflow))

    def add_displaced(self, orders: Iterable[PlacementOrder]) -> Iterator[PlacementOrder]:
        """Merge the displaced instances, including those found meanwhile, into the sorted `orders`."""
        for turn in orders:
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
        if (unit := self._index.units.get(name)) is None:
            return steps, context
        attempt = _remember_attempt(record, proposal, placement)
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
            case FinishOperation() if record.state is ServiceState.STARTED and (
                unit.preferences or unit.is_root
            ):
                return (*_remember_passed_over(record, placement), proposal), context
        if unit.competes:
            placement = self._reserve_upcoming_start(name, replace(context, placement=placement))
        if unit.reserves:
            placement = _reserve_for_followers(name, placement)
        context = context if placement is context.placement else replace(context, placement=placement)
        return (*attempt, *steps), context

    def _reserve_upcoming_start(self, name: ServiceName, context: SchedulerContext) -> PlacementContext:
        """Keep the instances that follow in this decision from taking the room that this one is about to need."""
        placement, counts = context.placement, get_counts(context.placement)
        record = counts.get_record(name)
        if record is None or not self._predictions_left or counts.get_claims(record):
            return placement
        if (stopped := complete_stop(record, context)) is None:
            return placement
        self._predictions_left -= 1
        nodeid = predict_free_node(stopped, context, self._decide)
        return placement if nodeid is None else replace(placement, places=reserve_node(counts, name, nodeid))

    def _clear_node(self, name: ServiceName, nodeid: NodeId, placement: PlacementContext) -> PlacementContext:
        """Claim the node for a waiting instance, so that the others leave it and none takes their place."""
        counts = reserve_node(get_counts(placement), name, nodeid)
        for other in make_constraints(replace(placement, places=counts)).list_displaced(name, nodeid):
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
            leader is not None and is_supervised_on(leader, record.owner) for leader in leaders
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
    constraints = make_constraints(placement)
    fit = constraints.fit_nodes(name, nodes[-1:])[nodes[-1]]
    for follower in constraints.list_followers(name) if fit.refusal is None else ():
        if follower not in fit.stranded and counts.records[follower].is_allowed_on(nodes[-1]):
            counts = reserve_node(counts, follower, nodes[-1])
    return replace(placement, places=counts)


def _remember_attempt(
    record: ServiceRecord, proposal: ServiceProposal | None, placement: PlacementContext
) -> tuple[KeepPlacement, ...]:
    """Record that a step displaces a service or moves a running leader, so that a failure does not repeat it."""
    if not isinstance(proposal, Start | Migrate | Stop):
        return ()
    unit = get_counts(placement).rules.units[record.name]
    nodeid = proposal.intent.target if isinstance(proposal, Stop) else _get_destination(proposal)
    if nodeid is None or (nodeid in record.attempted_on and nodeid not in record.failed_on):
        return ()
    interrupts = unit.is_root and proposal.because.code is ReasonCode.PREFERRED_NODE
    if not isinstance(proposal, Stop) and unit.competes:
        interrupts |= make_constraints(placement).fit_nodes(record.name, (nodeid,))[nodeid].displaces
    return (replace(_keep_placement(record, record.passed_over), attempt_on=nodeid),) if interrupts else ()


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
