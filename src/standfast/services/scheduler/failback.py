"""Failback: moves a running service to a better node of its failover domain.

It is evaluated after a membership change. A better node that is not eligible then, or has not been a member for the
service's `failback_delay`, is recorded in `awaited_nodes`, and causes another evaluation later.
"""

from msgspec.structs import replace

from standfast.conf.instances import get_configured_name, is_primary, make_copy_name
from standfast.conf.model import Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler.migration import propose_move
from standfast.services.scheduler.placement import (
    PlacementContext,
    build_constraints,
    evaluate_nodes,
    find_failback_node,
    get_counts,
    is_constrained,
    is_dependency_met,
    list_failback_candidates,
    make_constraints,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import KeepPlacement, Migrate, ServiceProposal, Start
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.wire.reasons import ReasonCode


def evaluate_failback(
    record: ServiceRecord, service: Service, owner: NodeId, context: SchedulerContext
) -> ServiceProposal | None:
    """Propose to move a started service to a better node or to leave it where it is; None if it must wait."""
    placement = context.placement
    better = find_failback_node(
        service, record, owner, placement, context.leaving | find_delayed_nodes(service, placement)
    )
    if better is None:
        return KeepPlacement(
            service=record.name,
            generation=record.generation,
            because=ReasonCode.NO_BETTER_NODE(),
            seen=record.evaluate,
            awaited_nodes=list_awaited_nodes(record, service, placement),
        )
    if better in record.may_run_on or better in placement.unchecked:
        return None  # the service cannot start on that node yet
    intent = Intent(goal=Goal.FAILBACK, target=better, origin=owner)
    code = ReasonCode.HOME_UNDRAINED if better == record.home else ReasonCode.BETTER_NODE
    because = code(node=placement.names.get(better, str(better)))
    step = propose_move(record, service, intent, because, context)
    return step if isinstance(step, Migrate) or is_dependency_met(service, placement) else None


def find_delayed_nodes(service: Service, placement: PlacementContext) -> set[NodeId]:
    """Return the nodes that have not yet been members for the service's failback delay."""
    delay_ms = 1000 * service.failback_delay_s
    return {nodeid for nodeid, time_ms in placement.membership_times_ms.items() if time_ms < delay_ms}


def choose_start_node(
    record: ServiceRecord, service: Service, ranked: tuple[NodeId, ...], placement: PlacementContext
) -> NodeId:
    """Return the best of the ranked nodes, or the service's last node if the start would be an early failback."""
    best, last = ranked[0], record.last_owner
    if last is None or last not in ranked[1:] or best not in find_delayed_nodes(service, placement):
        return best
    if placement.membership_times_ms[last] <= placement.membership_times_ms[best]:
        return best  # the last node has been stable for no longer
    here, there = evaluate_nodes(service, record, placement, (last, best))
    is_unfit = here.is_last_resort or here.fit.displaces or here.fit.loses_follower(there.fit)
    is_unfit |= here.fit.failed_checks > there.fit.failed_checks
    return best if is_unfit or last in record.failed_on or is_primary(record.name) else last


def propose_evaluation(record: ServiceRecord) -> KeepPlacement:
    """Propose to evaluate failback again, as after a membership change."""
    return KeepPlacement(
        service=record.name,
        generation=record.generation,
        because=ReasonCode.NO_BETTER_NODE(),
        seen=-1,
        passed_over=record.passed_over,
    )


def is_evaluation_due(record: ServiceRecord, service: Service, placement: PlacementContext) -> bool:
    """Return True if a node that a started instance awaits has become eligible, or is no longer better."""
    online = set(record.awaited_nodes).intersection(placement.online)
    return bool(online) and not online.issubset(list_awaited_nodes(record, service, placement))


def list_awaited_nodes(
    record: ServiceRecord, service: Service, placement: PlacementContext
) -> tuple[NodeId, ...]:
    """Return the nodes to which a running instance would fail back if they were eligible."""
    if is_primary(record.name):
        return ()
    candidates = list_failback_candidates(service, record, placement)
    delayed = set() if record.pinned_to else find_delayed_nodes(service, placement).intersection(candidates)
    if not (candidates or record.pinned_to) or not is_constrained(record.name, placement):
        return tuple(sorted(delayed))
    if record.pinned_to is not None:
        return _list_awaited_spares(record, service, candidates, placement)
    awaited = delayed | make_constraints(placement).find_unready_nodes(record.name, candidates)
    unit = get_counts(placement).rules.units.get(record.name)
    if candidates and unit is not None and unit.followers and record.owner is not None:
        here, *others = evaluate_nodes(service, record, placement, (record.owner, *candidates))
        awaited.update(v.nodeid for v in others if v.fit.loses_follower(here.fit))
    return tuple(sorted(awaited))


def list_missed_nodes(
    record: ServiceRecord, service: Service, step: Start | Migrate, placement: PlacementContext
) -> tuple[NodeId, ...]:
    """Return the better nodes that a start or migration misses only because they are not eligible yet.

    An operator's choice of a node stands. Nor does a service return to a leader that has just failed, and may fail again.
    """
    if (step.intent.request is not None and step.intent.target is not None) or service.domain is None:
        return ()
    owner = step.owner if isinstance(step, Start) else step.target
    placed = replace(record, state=ServiceState.STARTED, owner=owner, home=None)
    return tuple(
        nodeid
        for nodeid in list_awaited_nodes(placed, service, placement)
        if nodeid not in step.intent.tried and not _is_leader_recovering(record.name, nodeid, placement)
    )


def _list_awaited_spares(
    record: ServiceRecord, service: Service, candidates: list[NodeId], placement: PlacementContext
) -> tuple[NodeId, ...]:
    """Return the better nodes, and those that were undrained, whose spare cannot replace a started copy yet."""
    counts, clone = get_counts(placement), get_configured_name(record.name)
    if service.clone is None or service.clone.copies >= len(counts.targets.copies[clone]):
        return ()
    constraints, awaited = make_constraints(placement), []
    for nodeid in placement.online:
        spare = counts.get_record(make_copy_name(clone, placement.names[nodeid]))
        if (
            spare is not None
            and spare.state is ServiceState.STOPPED
            and (nodeid in candidates or spare.home is not None)
            and constraints.find_unready_nodes(spare.name, (nodeid,))
        ):
            awaited.append(nodeid)
    return tuple(awaited)


def _is_leader_recovering(name: ServiceName, nodeid: NodeId, placement: PlacementContext) -> bool:
    """Return True if a direct or indirect leader of the instance is being recovered from a failure on the node."""
    if build_constraints(name, placement) is None:
        return False
    counts, seen, pending = get_counts(placement), {name}, [name]
    while pending:
        for rule in counts.rules.units[pending.pop()].leaders:
            for leader in counts.targets.list_records(counts.get_record, rule.service, rule.role):
                intent = leader.intent
                if intent and intent.origin == nodeid and (intent.goal is Goal.RECOVER or intent.last_resort):
                    return True
                if leader.name not in seen:
                    seen.add(leader.name)
                    pending.append(leader.name)
    return False
