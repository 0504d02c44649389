"""The service scheduler: decides where services start, when they move and how operator requests are handled.

Only the coordinator runs the scheduler.
"""

from collections.abc import Iterator, Sequence
from heapq import merge
from itertools import groupby
from operator import attrgetter
from typing import assert_never

from msgspec.structs import replace

from standfast.conf.instances import is_copy
from standfast.conf.model import Service
from standfast.conf.policy_model import Role
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.copy_set import CopySet
from standfast.services.clones.planner import decide_copy
from standfast.services.clones.primaries import decide_primary
from standfast.services.clones.requests import (
    decide_clone_requests,
    enable_without_start,
    is_clone_request,
    refuse_partial_freeze,
)
from standfast.services.clones.rolling_change import is_change_pending, propose_change
from standfast.services.defects import DefectBoundary
from standfast.services.dependencies import Dependency, iter_dependencies, iter_providers
from standfast.services.scheduler.enforcement import (
    Enforcer,
    explain_eviction,
    find_holding_follower,
    propose_preferred_move,
)
from standfast.services.scheduler.failback import (
    choose_start_node,
    evaluate_failback,
    is_evaluation_due,
    list_missed_nodes,
    propose_evaluation,
)
from standfast.services.scheduler.holds import POSSIBLE_HOST_HOLDS, Hold, StartConditions
from standfast.services.scheduler.leader_moves import propose_leader_move
from standfast.services.scheduler.migration import (
    get_request_result,
    has_migration_capacity,
    has_migration_failed,
    is_held_in_standby,
    propose_move,
    supports_live_migration,
)
from standfast.services.scheduler.operator_advice import explain_blocked_start, explain_failed_service
from standfast.services.scheduler.pending_services import prepare_scheduler_context
from standfast.services.scheduler.placement import (
    add_planned_placement,
    find_unmet_dependency,
    get_counts,
)
from standfast.services.scheduler.planned_stops import must_stop, review_planned_stop
from standfast.services.scheduler.requests import (
    START_OPERATIONS,
    handle_immediate_request,
    handle_service_request,
    reject_unknown_services,
)
from standfast.services.scheduler.scheduler_context import PendingServiceIndex, SchedulerContext
from standfast.services.scheduler.start_order import find_awaited_start
from standfast.services.scheduler.tracked_checks import propose_check_failover
from standfast.services.state.failed_stop import is_failed_stop_resolved, recover_failed_stop
from standfast.services.state.proposal import (
    Answer,
    FinishOperation,
    ForgetService,
    Migrate,
    ProbeNodes,
    ServiceProposal,
    ServiceRequest,
    Start,
    Stop,
)
from standfast.services.state.record import (
    Goal,
    Intent,
    ServiceRecord,
    ServiceState,
    get_drain_target,
    is_guest,
)
from standfast.services.state.recovery import abandon_start, continue_after_stop
from standfast.services.state.sorted_records import make_earliest_time_finder, select_by_prefix
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

_first_retry_ms = make_earliest_time_finder(attrgetter("retry_at_ms"))  # cached, because every step needs it

# Services per decision; every node applies a decision in one step and can do nothing else meanwhile.
MIN_BATCH_SIZE = 50
# Decisions needed to cover all services; each one copies all records, so large clusters use larger batches.
DECISIONS_MAX = 20

_EXCLUSIONS = (ReasonCode.BANNED, ReasonCode.TARGET_RESTRICTED)  # an operator has taken the node away
_HOLDS_THAT_KEEP_THE_TIMER = (
    Hold.FROZEN,
    Hold.STOPPED,
    Hold.LOCKED,
    *POSSIBLE_HOST_HOLDS,
    Hold.OTHER_PROBES,
    Hold.RETRY,
)


def decide_services(context: SchedulerContext) -> tuple[ServiceProposal, ...]:
    """Propose the next step for each service, by priority and name, and reject requests for unknown services.

    Proposals that exceed the batch size are left for the next decision. If `context` is already prepared, it is
    used unchanged.
    """
    if context.overview is None:
        context = prepare_scheduler_context(context)
    assert context.overview is not None
    assert context.placement.places is not None
    enforcer = Enforcer(context.placement, decide_next_step) if context.placement.places.rules.units else None
    if not context.overview.open and not context.requests and enforcer is None:
        return ()
    proposals: list[ServiceProposal] = []
    records = context.placement.places.records
    batch_size = max(MIN_BATCH_SIZE, len(records) // DECISIONS_MAX)
    requests = tuple(request for request in context.requests if not is_clone_request(request, context))
    if len(requests) < len(context.requests):
        proposals.extend(decide_clone_requests(context, decide_next_step))
    asked = {request.service for request in requests if request.service in records}
    for name in _iter_pending_services(context.overview, asked, enforcer):
        head, steps = _find_next_request(records[name], requests), None
        with DefectBoundary(f"scheduling {name}"):
            steps, context = _decide_and_review(records[name], head, enforcer, context)
        proposals += _decide_after_defect(records[name], head, context) if steps is None else steps
        if len(proposals) >= batch_size:
            break
    proposals.extend(reject_unknown_services(requests, records))
    return tuple(proposals)


def _decide_and_review(
    record: ServiceRecord, head: ServiceRequest | None, enforcer: Enforcer | None, context: SchedulerContext
) -> tuple[Sequence[ServiceProposal], SchedulerContext]:
    """Return the proposals for one service, and the context in which they are counted."""
    name, services = record.name, context.placement.services
    proposal = decide_next_step(record, services.get(name), head, context)
    if isinstance(proposal, Migrate) and not _has_free_migration_slot(record, proposal, context):
        return (), context
    if isinstance(proposal, Start) and (
        find_start_shortage(record, proposal, context)
        or find_awaited_start(proposal, context, decide_next_step)
    ):
        return (), context
    if (
        isinstance(proposal, Start)
        and is_guest(record.name)
        and record.probed_generation != record.generation
    ):
        proposal = ProbeNodes(
            service=record.name,
            generation=record.generation,
            nodes=tuple(sorted(context.reachable - context.leaving)),
            because=ReasonCode.MAY_RUN_UNMANAGED(),
        )
    if isinstance(proposal, Migrate) or (isinstance(proposal, Start) and not _is_restart_in_place(proposal)):
        # A placement chosen while a node is about to rejoin is evaluated again once that node is back.
        missed = list_missed_nodes(record, services[name], proposal, context.placement)
        proposal = replace(proposal, seen=record.evaluate - int(context.returning), awaited_nodes=missed)
    if enforcer is not None:
        return enforcer.review(record, proposal, context)
    if isinstance(proposal, Start | Migrate) or (
        isinstance(proposal, Stop) and get_drain_target(proposal.intent)
    ):
        context = _count_proposed_placement(context, proposal)
    return () if proposal is None else (proposal,), context


def find_start_shortage(record: ServiceRecord, start: Start, context: SchedulerContext) -> Reason:
    """Return why a start is postponed because its node cannot run agents, or NO_REASON.

    That node could not stop the instance either, which would keep it from a node that becomes eligible later.
    """
    return context.node_obstacles.get(start.owner, NO_REASON) if record.pinned_to is None else NO_REASON


def _decide_after_defect(
    record: ServiceRecord, head: ServiceRequest | None, context: SchedulerContext
) -> tuple[ServiceProposal, ...]:
    """Fail the requests for a service that cannot be scheduled. Its removal proceeds without placement rules."""
    if head is not None:
        because = ReasonCode.SCHEDULING_DEFECT()
        return (Answer(request=head.id, code=Code.FAIL, text=because, because=because),)
    if record.name not in context.placement.services and record.debug_node is None:
        with DefectBoundary(f"scheduling {record.name}"):
            step = _decide_instance(record, None, None, context)
            return () if step is None else (step,)
    return ()


def _iter_pending_services(
    pending_index: PendingServiceIndex, asked: set[ServiceName], enforcer: Enforcer | None
) -> Iterator[ServiceName]:
    """Yield the services that may need a decision, in order; lazily, since most may not fit in this batch."""
    sort_keys = (
        merge(pending_index.open, sorted(map(pending_index.get_sort_key, asked)))
        if asked
        else pending_index.open
    )
    for (_, name), _ in groupby(sort_keys if enforcer is None else enforcer.add_displaced(sort_keys)):
        yield name


def _has_free_migration_slot(record: ServiceRecord, proposal: Migrate, context: SchedulerContext) -> bool:
    owner, counts = record.owner, context.placement.places
    assert owner is not None
    assert counts is not None
    return has_migration_capacity(owner, proposal.target, counts)


def _is_restart_in_place(start: Start) -> bool:
    """Return True if the service restarts on its previous node and no better node has been considered."""
    intent = start.intent
    return intent.goal in (Goal.RESTART, Goal.RECOVER) and start.owner == intent.origin and not intent.tried


def next_deadline_ms(records: tuple[ServiceRecord, ...], now_ms: int) -> int | None:
    """Return the cluster time of the first retry of a failed start after `now_ms`, or None if none is scheduled."""
    return _first_retry_ms(records, now_ms)


def _find_next_request(record: ServiceRecord, requests: tuple[ServiceRequest, ...]) -> ServiceRequest | None:
    """Return the first queued request for the service, skipping the one in progress."""
    own = None if record.intent is None else record.intent.request
    return next((r for r in requests if r.service == record.name and r.id != own), None)


def decide_next_step(
    record: ServiceRecord, service: Service | None, head: ServiceRequest | None, context: SchedulerContext
) -> ServiceProposal | None:
    """Return the next proposal for a service, or None. `head` is the first request queued for the service."""
    return review_planned_stop(record, _decide_by_kind(record, service, head, context), context)


def _decide_by_kind(
    record: ServiceRecord, service: Service | None, head: ServiceRequest | None, context: SchedulerContext
) -> ServiceProposal | None:
    """Return the next proposal by the rules for an ordinary service, a primary or a copy."""
    if record.debug_node is not None and (stop := _end_debug_start(record, head, context)):
        return stop
    if service is None or service.clone is None:
        return _decide_instance(record, service, head, context)
    if head is not None and (
        handled := enable_without_start(record, head, context) or refuse_partial_freeze(record, head, context)
    ):
        return handled
    if record.pinned_to is None:
        return decide_primary(record, service, head, context, _decide_instance)
    proposal = decide_copy(record, service, head, context, _decide_instance)
    if proposal is None and is_change_pending(record):
        return propose_change(record, CopySet(record.name, context), decide_next_step)
    return proposal


def _end_debug_start(
    record: ServiceRecord, head: ServiceRequest | None, context: SchedulerContext
) -> Stop | None:
    """Stop a debug-start before an enable, which stays queued, after a change of the service, or if its node leaves."""
    nodeid = record.debug_node
    if (
        record.state is not ServiceState.DISABLED
        or record.intent is not None
        or nodeid not in context.reachable
    ):
        return None
    is_enabled = head is not None and head.operation is Operation.ENABLE
    is_changed = record.removed or record.running_definition != record.definition
    if nodeid not in context.leaving and (record.frozen or not (is_enabled or is_changed)):
        return None
    return Stop(
        service=record.name,
        generation=record.generation,
        intent=Intent(goal=Goal.DISABLE, origin=nodeid, last_resort=True),
        because=ReasonCode.DEBUG_START_ENDED(),
        owner=nodeid,
    )


def _decide_instance(
    record: ServiceRecord, service: Service | None, head: ServiceRequest | None, context: SchedulerContext
) -> ServiceProposal | None:
    """Return the next proposal by the rules for an ordinary service."""
    if head is not None and (
        preempting := handle_immediate_request(record, head, context.victims, context.reachable)
    ):
        return preempting
    if (
        record.probed_generation == record.generation
        and record.may_run_on
        and _are_possible_hosts_reachable(record, context)
    ):
        return None
    match record.state:
        case ServiceState.STARTING | ServiceState.STOPPING | ServiceState.RECOVERABLE:
            return None
        case ServiceState.MIGRATING:
            return None
        case ServiceState.STARTED:
            return _decide_started(record, service, head, context)
        case ServiceState.STOPPED | ServiceState.RECOVERING:
            return _decide_stopped(record, service, head, context)
        case ServiceState.DISABLED | ServiceState.FAILED:
            return _decide_disabled_or_failed(record, service, head, context)
        case _:
            assert_never(record.state)


def _are_possible_hosts_reachable(record: ServiceRecord, context: SchedulerContext) -> bool:
    """Return True if every node that may be running the service is reachable, and so will report soon."""
    return all(nodeid in context.reachable for nodeid in record.may_run_on)


def _decide_started(
    record: ServiceRecord, service: Service | None, head: ServiceRequest | None, context: SchedulerContext
) -> ServiceProposal | None:
    """Return the next proposal for a started service, or None to leave it alone.

    The order is: the operation in progress, an operator's request, a required stop, an optional move. The last
    three need a reachable owner, and the last two spare a frozen service unless its owner is leaving. A wrong
    proposal interrupts a healthy service; a missing one blocks a request or a leave.
    """
    owner = record.owner
    assert owner is not None
    if record.intent is not None and record.intent.goal is Goal.REPAIR:
        if not record.intent.tried:
            return None  # the owner is still repairing the service
        return FinishOperation(
            service=record.name,
            generation=record.generation,
            request=record.intent.request,
            code=Code.FAIL,
            text=record.because,
            because=record.because,
        )
    if record.intent is not None:
        code, text = get_request_result(record.intent, owner, record.because)
        finish = FinishOperation(
            service=record.name,
            generation=record.generation,
            request=record.intent.request,
            code=code,
            text=text,
            because=record.because,
        )
        return _handle_failed_migration(record, service, finish, context)
    if owner not in context.reachable:
        # The owner's daemon is down or the owner awaits fencing; requests that can be answered were handled
        # earlier.
        return None
    if head is not None:
        return _handle_request(record, service, head, context)
    if record.frozen and owner not in context.leaving:
        return None
    if service is None and is_guest(record.name):
        # The guest keeps running: removing it from the cluster is not a request to shut it down.
        because = ReasonCode.FORGOTTEN()
        return ForgetService(service=record.name, generation=record.generation, because=because)
    stop = _reason_to_stop(service, owner, context)
    if stop is not None:
        intent, because = stop
        if because.code is ReasonCode.OWNER_DRAINED and _is_standby_deferred(record, service, context):
            return None
        if service is not None and intent.goal is Goal.RELOCATE and not context.locked:
            return propose_move(record, service, intent, because, context)
        return Stop(service=record.name, generation=record.generation, intent=intent, because=because)
    if service is None or not context.allows_optional_moves:
        return None
    return _propose_optional_move(record, service, owner, context)


def _propose_optional_move(
    record: ServiceRecord, service: Service, owner: NodeId, context: SchedulerContext
) -> ServiceProposal | None:
    """Propose to move a service that could stay: for a health check, a failback, a follower or a preference."""
    if failover := propose_check_failover(record, service, context):
        return failover
    if record.evaluate:
        return evaluate_failback(record, service, owner, context)
    if record.awaited_nodes and is_evaluation_due(record, service, context.placement):
        return propose_evaluation(record)
    move = propose_leader_move(record, service, context, decide_next_step)
    return move or propose_preferred_move(record, service, context)


def _handle_failed_migration(
    record: ServiceRecord, service: Service | None, finish: FinishOperation, context: SchedulerContext
) -> FinishOperation | Stop:
    """Return `finish`, or a stop for a guest that has failed to migrate and cannot remain on its node."""
    owner, intent = record.owner, record.intent
    assert owner is not None
    assert intent is not None
    if not has_migration_failed(intent, owner) or (stop := _reason_to_stop(service, owner, context)) is None:
        return finish
    because = ReasonCode.MIGRATION_FAILED(reason=stop[1], cause=record.because)
    if _may_stay_in_standby(record, service, context):
        return replace(finish, because=because)
    if intent.request is not None or intent.goal is not Goal.RELOCATE or owner not in context.reachable:
        return finish
    return Stop(service=record.name, generation=record.generation, intent=stop[0], because=because)


def _is_standby_deferred(record: ServiceRecord, service: Service | None, context: SchedulerContext) -> bool:
    """Return True for a guest that cannot migrate now, and for the copies of a node whose guests need any."""
    if record.pinned_to is None:
        # A node that has yet to report may be the only target, and without one the guest would stop.
        must_wait = is_held_in_standby(record) or len(record.may_run_on) > 1
        return must_wait and _may_stay_in_standby(record, service, context)
    services = context.placement.services
    return any(
        _may_stay_in_standby(guest, services.get(guest.name), context)
        and any(needed.is_local for needed in iter_dependencies(services[guest.name]))
        for guest in select_by_prefix(context.placement.records, "vm:")
        if guest.owner == record.owner and not guest.frozen
    ) and not must_stop(record, record.pinned_to, context)


def _may_stay_in_standby(record: ServiceRecord, service: Service | None, context: SchedulerContext) -> bool:
    """Return True for a guest that can migrate, if its node is in standby but can keep running it."""
    return (
        record.owner is not None
        and record.owner in context.drained
        and service is not None
        and supports_live_migration(service)
        and not must_stop(record, record.owner, context)
    )


def _reason_to_stop(
    service: Service | None, owner: NodeId, context: SchedulerContext
) -> tuple[Intent, Reason] | None:
    """Return the intent and the reason if a started service must leave its node or stop; otherwise None."""
    if service is None:
        return Intent(goal=Goal.REMOVE), ReasonCode.REMOVED()
    if owner in context.leaving:
        code = ReasonCode.QUORUM_ENDING if owner in context.stranded else ReasonCode.OWNER_LEAVING
        return Intent(goal=Goal.RELOCATE, origin=owner), code()
    if owner in context.placement.without_manager:
        return Intent(goal=Goal.RELOCATE, origin=owner), ReasonCode.OWNER_MANAGER_STOPPED()
    placement, leave = context.placement, Intent(goal=Goal.RELOCATE, origin=owner)
    if (
        owner in context.drained
        and not context.locked
        and not find_holding_follower(service.name, owner, placement)
    ):
        return leave, ReasonCode.OWNER_DRAINED()  # a lock would prevent starting it elsewhere
    cause = explain_eviction(service.name, owner, placement)
    if cause is not None and _is_eviction_deferred(service, owner, cause, context):
        cause = None
    unmet = find_unmet_dependency(service, placement, hard_only=True)
    if (
        unmet
        and (cause is None or cause.code not in _EXCLUSIONS)
        and not _is_dependency_unreported(service, context)
    ):
        return Intent(goal=Goal.RECONFIGURE, origin=owner), ReasonCode.DEPENDENCY_DOWN(service=str(unmet))
    if cause is None:
        return None
    return leave, ReasonCode.MUST_LEAVE(node=placement.names.get(owner, owner), reason=cause)


def _is_eviction_deferred(service: Service, owner: NodeId, cause: Reason, context: SchedulerContext) -> bool:
    """Return True if a service stays although its node fails a requirement, because a stop would gain nothing yet."""
    if cause.code is ReasonCode.NEEDS_COLOCATION:
        return _awaits_new_leader(service, context) or _awaits_recovering_copy(service, owner, context)
    if cause.code in _EXCLUSIONS and context.locked:
        return True
    if cause.code not in (*_EXCLUSIONS, ReasonCode.NEEDS_ATTRIBUTE):
        return False
    return find_holding_follower(service.name, owner, context.placement) is not None


def _awaits_new_leader(service: Service, context: SchedulerContext) -> bool:
    """Return True if the service lacks a leader that is new, and is placed as soon as the probes have finished.

    The leader may start on the service's own node, so the order in which the nodes report must not decide whether it stops.
    """
    if not context.is_probing:
        return False
    counts = get_counts(context.placement)
    return any(
        r.is_new and r.state is ServiceState.STOPPED and context.reachable.issuperset(r.may_run_on)
        for rule in counts.rules.units[service.name].leaders
        for r in counts.targets.list_records(counts.get_record, rule.service, rule.role)
    )


def _awaits_recovering_copy(service: Service, owner: NodeId, context: SchedulerContext) -> bool:
    """Return True for a copy without a spare, while the copy that it follows is being recovered.

    Even with recovery="relocate", that leader restarts in place unless a spare replaces it. Other followers leave at
    once to serve elsewhere, but nothing can replace this one.
    """
    if not is_copy(service.name) or CopySet(service.name, context).has_spares:
        return False
    counts = get_counts(context.placement)
    return any(
        leader.pinned_to == owner
        and leader.state in (ServiceState.RECOVERABLE, ServiceState.RECOVERING, ServiceState.STOPPED)
        and leader.intent is not None
        and leader.intent.goal is Goal.RECOVER
        and not leader.intent.tried
        for rule in counts.rules.units[service.name].leaders
        if rule.role is Role.ANY
        for leader in counts.targets.list_records(counts.get_record, rule.service, rule.role)
    )


def _is_dependency_unreported(service: Service, context: SchedulerContext) -> bool:
    """Return True if the service was adopted, and all that it lacks may run on nodes that have yet to report.

    After a restart of all daemons, the first nodes to report must not stop what depends on the last ones.
    """
    counts = get_counts(context.placement)
    record, targets, lookup = counts.records[service.name], counts.targets, counts.get_record

    def may_be_met(dependency: Dependency) -> bool:
        remote = (
            () if dependency.is_local else targets.list_records(lookup, dependency.service, dependency.role)
        )
        return any(iter_providers(dependency, record.owner, targets, lookup)) or any(
            r.is_new and not context.reachable.issuperset(r.may_run_on) for r in remote
        )

    is_adopted = record.because.code is ReasonCode.FOUND_RUNNING
    return is_adopted and all(
        may_be_met(dependency) for dependency in iter_dependencies(service) if dependency.is_hard
    )


def _decide_stopped(
    record: ServiceRecord, service: Service | None, head: ServiceRequest | None, context: SchedulerContext
) -> ServiceProposal | None:
    if service is None:
        if record.intent is not None and record.intent.request is not None:
            return abandon_start(record, None, Code.NO_SERVICE, ReasonCode.REMOVED())
        if record.may_run_on:
            return None
        return ForgetService(
            service=record.name, generation=record.generation, because=ReasonCode.FORGOTTEN()
        )
    if record.intent is not None:
        if record.intent.goal in (Goal.STOP, Goal.DISABLE, Goal.REMOVE):
            return FinishOperation(
                service=record.name,
                generation=record.generation,
                state=ServiceState.STOPPED,
                parked=record.intent.goal is Goal.STOP,
                request=record.intent.request,
                because=record.because,
            )
        return continue_after_stop(record, service, record.intent, context)
    if head is not None:
        return _handle_or_defer_request(record, service, head, context)
    return _start_automatically(record, service, context)


def _handle_or_defer_request(
    record: ServiceRecord, service: Service | None, head: ServiceRequest, context: SchedulerContext
) -> ServiceProposal | None:
    """Handle an operator request, but defer the start of a new service while members are still probing for it."""
    is_being_probed = record.is_new and StartConditions(record, service, context).is_held_by(Hold.PROBE)
    if is_being_probed and head.operation in START_OPERATIONS:
        return None
    return _handle_request(record, service, head, context)


def _handle_request(
    record: ServiceRecord, service: Service | None, head: ServiceRequest, context: SchedulerContext
) -> ServiceProposal | None:
    """Handle an operator request, which may displace other services whatever happened in earlier attempts."""
    record = replace(record, attempted_on=())
    return handle_service_request(record, service, head, context)


def _start_automatically(
    record: ServiceRecord, service: Service, context: SchedulerContext
) -> Start | FinishOperation | None:
    """Propose a start that no operator has requested, or clear a retry timer that has expired in vain.

    Starting despite a hold could run a resource twice, or override an operator. A wrong None leaves the service down
    although a node could run it.
    """
    conditions = StartConditions(record, service, context)
    if conditions.find_hold(_HOLDS_THAT_KEEP_THE_TIMER):
        return None
    if conditions.find_hold():
        if conditions.is_delayed or record.retry_at_ms is None:
            return None
        return FinishOperation(service=record.name, generation=record.generation, because=record.because)
    usable = conditions.list_nodes()
    if context.start_obstacle and record.last_owner is not None and record.last_owner in usable:
        usable = (record.last_owner,)  # no other node could start it
    if context.node_obstacles:
        usable = tuple(nodeid for nodeid in usable if nodeid not in context.node_obstacles) or usable
    owner = choose_start_node(record, service, usable, context.placement)
    return Start(
        service=record.name,
        generation=record.generation,
        owner=owner,
        intent=Intent(goal=Goal.START),
        because=ReasonCode.BEST_NODE(),
        failures_ms=record.failures_ms if owner == record.last_owner else (),
    )


def _decide_disabled_or_failed(
    record: ServiceRecord, service: Service | None, head: ServiceRequest | None, context: SchedulerContext
) -> ServiceProposal | None:
    if record.intent is not None:
        code, text = Code.SUCCESS, NO_REASON
        if record.state is ServiceState.FAILED:
            code, text = Code.ABORT, explain_failed_service(record, context.placement.names)
        elif record.may_run_on:
            code, text = (
                Code.WARNING,
                explain_blocked_start(record, context.placement.names, context.reachable),
            )
        return FinishOperation(
            service=record.name,
            generation=record.generation,
            request=record.intent.request,
            code=code,
            text=text,
            because=record.because,
        )
    if service is not None and is_failed_stop_resolved(record):
        return recover_failed_stop(record, service)
    if head is not None:
        return _handle_or_defer_request(record, service, head, context)
    if service is None and not record.may_run_on:
        return ForgetService(
            service=record.name, generation=record.generation, because=ReasonCode.FORGOTTEN()
        )
    return None


def _count_proposed_placement(context: SchedulerContext, placed: Start | Migrate | Stop) -> SchedulerContext:
    """Return the context with a proposed placement counted, for the load and exclusivity checks of later services."""
    counts = context.placement.places
    assert counts is not None
    record = counts.records[placed.service]
    if isinstance(placed, Start):
        record = replace(record, state=ServiceState.STARTING, owner=placed.owner)
    elif isinstance(placed, Stop):
        record = replace(record, state=ServiceState.STOPPING, intent=placed.intent)
    else:
        record = replace(
            record, state=ServiceState.MIGRATING, intent=replace(placed.intent, target=placed.target)
        )
    return replace(context, placement=add_planned_placement(context.placement, record))
