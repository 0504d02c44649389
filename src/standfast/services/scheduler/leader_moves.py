"""Moves a leader to a node on which the services that must run with it can run too.

Each move lets more followers run and loses none. A node on which a follower has failed does not count as such a node, so
a follower that fails everywhere moves its leader to each node at most once. The failures of an unproven follower do not
count, because its definition is the likelier cause.
"""

from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.model import Service
from standfast.ids import NodeId, ServiceName
from standfast.services.dependencies import Dependency, iter_dependencies, iter_providers
from standfast.services.modes import is_supervised_on
from standfast.services.scheduler.migration import propose_move
from standfast.services.scheduler.placement import (
    NodeVerdict,
    PlacementContext,
    add_planned_placement,
    evaluate_nodes,
    get_counts,
    is_dependency_met,
    make_constraints,
    rank_candidate_nodes,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.start_order import Decide, is_about_to_start
from standfast.services.state.failed_nodes import add_failures, has_failed_attempt
from standfast.services.state.proposal import Migrate, Stop
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.wire.reasons import ReasonCode


class LeaderMove(Struct, frozen=True):
    """A node for a leader, and the followers that could run there but not on its present node."""

    verdict: NodeVerdict
    gained: tuple[ServiceName, ...]


def has_stopped_follower(name: ServiceName, placement: PlacementContext) -> bool:
    """Return True if the instance decides where its followers run, and an enabled one is not running."""
    counts = get_counts(placement)
    unit = counts.rules.units.get(name)
    if unit is None or not unit.is_root:
        return False
    return any(
        _is_waiting(counts.get_record(follower))
        for follower in make_constraints(placement).list_followers(name)
    )


def may_move_for_follower(name: ServiceName, placement: PlacementContext) -> bool:
    """Return True if the instance has a stopped follower, and its node may be what stops one."""
    return make_constraints(placement).may_strand_follower(name) and has_stopped_follower(name, placement)


def list_leader_moves(
    record: ServiceRecord, service: Service, placement: PlacementContext
) -> list[LeaderMove]:
    """Return the eligible nodes on which more followers of a started leader could run, best first."""
    counts, owner = get_counts(placement), record.owner
    unit = counts.rules.units.get(record.name)
    if unit is None or not unit.is_root or owner is None:
        return []
    stranded = evaluate_nodes(service, record, placement, (owner,))[0].fit.stranded
    others = [nodeid for nodeid in placement.online if nodeid != owner] if stranded else []
    moves = [
        LeaderMove(verdict, tuple(name for name in stranded if name not in verdict.fit.stranded))
        for verdict in evaluate_nodes(service, record, placement, others)
        if verdict.score and set(verdict.fit.stranded) < set(stranded)
    ]
    return sorted(moves, key=lambda move: (-len(move.gained), move.verdict.sort_key))


def propose_leader_move(
    record: ServiceRecord, service: Service, context: SchedulerContext, decide: Decide
) -> Migrate | Stop | None:
    """Propose to move a started leader for a follower that cannot start on its node."""
    placement = context.placement
    for move, follower in _iter_possible_moves(record, service, context):
        if not _may_yet_start(follower, record, context, decide):
            target = move.verdict.nodeid
            because = ReasonCode.PREFERRED_NODE(
                node=placement.names[target], text=f"a node on which {follower.name} can run"
            )
            intent = Intent(goal=Goal.FAILBACK, target=target, origin=record.owner)
            return propose_move(record, service, intent, because, context)
    return None


def would_move_leader(follower: ServiceRecord, nodeid: NodeId, context: SchedulerContext) -> bool:
    """Return True if a leader would leave the node, should its follower give up on that node now."""
    counts = get_counts(context.placement)
    unit = counts.rules.units.get(follower.name)
    if unit is None or not unit.roots:
        return False
    failed = replace(
        add_failures(follower, (nodeid,), context.now_ms),
        state=ServiceState.STOPPED,
        intent=None,
        retry_at_ms=context.now_ms,
    )
    context = replace(context, placement=add_planned_placement(context.placement, failed))
    return any(
        follower.name in move.gained
        for leader in filter(None, map(counts.get_record, unit.roots))
        if is_supervised_on(leader, nodeid)
        for move, _ in _iter_possible_moves(leader, context.placement.services[leader.name], context)
    )


def _iter_possible_moves(
    record: ServiceRecord, service: Service, context: SchedulerContext
) -> Iterator[tuple[LeaderMove, ServiceRecord]]:
    """Yield the moves that are allowed now, each with a stopped follower that would start afterwards."""
    placement, owner = context.placement, record.owner
    if owner is None or context.start_obstacle or not context.allows_optional_moves:
        return
    if context.is_probing and (service.requires_fencing or not context.victims):  # a victim answers no probe
        return
    if not may_move_for_follower(record.name, placement) or not is_dependency_met(service, placement):
        return
    for move in list_leader_moves(record, service, placement):
        target = move.verdict.nodeid
        if target in record.may_run_on or has_failed_attempt(record, target):
            continue
        if move.verdict.fit.displaces and target in record.attempted_on:
            continue  # two units must not take a node from each other in turn
        is_operators_choice = target in record.passed_over and target not in record.failed_on
        for follower in filter(None, map(get_counts(placement).get_record, move.gained)):
            if (
                _is_waiting(follower)
                and _lacks_only_a_node(follower, placement)
                and (
                    _has_given_up(follower, owner, placement)
                    if owner in follower.failed_on
                    else not is_operators_choice
                )
            ):
                yield move, follower


def _is_waiting(follower: ServiceRecord | None) -> bool:
    """Return True if the follower is stopped, and nothing is in progress for it."""
    if follower is None or follower.intent is not None or follower.may_run_on:
        return False
    return follower.state is ServiceState.STOPPED


def _has_given_up(follower: ServiceRecord, nodeid: NodeId, placement: PlacementContext) -> bool:
    """Return False if a follower that failed on the node at an earlier time is about to try it again."""
    if follower.retry_at_ms is not None and follower.last_owner == nodeid:
        return True
    return not rank_candidate_nodes(placement.services[follower.name], follower, placement)


def _lacks_only_a_node(follower: ServiceRecord, placement: PlacementContext) -> bool:
    """Return True if each service that the follower requires runs on some node."""
    counts = get_counts(placement)
    return all(
        any(iter_providers(dependency, None, counts.targets, counts.get_record))
        for dependency in _list_requirements(follower.name, placement)
    )


def _may_yet_start(
    follower: ServiceRecord, leader: ServiceRecord, context: SchedulerContext, decide: Decide
) -> bool:
    """Return True if the follower waits for a first health check result, or for a start, on its leader's node."""
    placement, nodeid = context.placement, leader.owner
    assert nodeid is not None
    counts, constraints = get_counts(placement), make_constraints(placement)
    if any(constraints.is_unmeasured(rule, nodeid) for rule in counts.rules.units[follower.name].attributes):
        return True
    return any(
        not any(iter_providers(dependency, nodeid, counts.targets, counts.get_record))
        and is_about_to_start(dependency, follower.name, nodeid, context, decide)
        for dependency in _list_requirements(follower.name, placement)
    )


def _list_requirements(name: ServiceName, placement: PlacementContext) -> list[Dependency]:
    """Return the required dependencies of an instance, and its leaders as local dependencies."""
    leaders = get_counts(placement).rules.units[name].leaders
    return [
        *(dependency for dependency in iter_dependencies(placement.services[name]) if dependency.is_required),
        *(Dependency(rule.service, rule.role, is_local=True) for rule in leaders),
    ]
