"""Finds the services that a member keeps from working on a healthy one, and that its fencing would free."""

from operator import attrgetter

from msgspec.structs import replace

from standfast.cluster.impairment import (
    STOPPING_STATES,
    describe_blocked_move,
    has_failed_disk,
    has_full_disk,
    index_impairments,
    may_fence_impaired_node,
)
from standfast.cluster.modes import is_managed, list_leaving_nodes
from standfast.cluster.replicas.availability import find_missing_successor
from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.replicas.conditions import find_promotion_blocker
from standfast.cluster.replicas.promotion_rule import elect_by_record
from standfast.cluster.replicas.replica_set import ReplicaSet, ReplicationRecord
from standfast.cluster.replicas.stored_record import put_replica_set
from standfast.cluster.services.endpoint_recovery import is_interrupted_by_endpoint
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.services.stop_obstacles import list_stopping_dependents
from standfast.cluster.state import ClusterState, Member
from standfast.cluster.store.fencing_limit import find_caused_fencing
from standfast.cluster.store.store_replication import is_store_durable
from standfast.conf.instances import get_configured_name, is_primary, make_copy_name, make_primary_name
from standfast.conf.model import Recovery
from standfast.conf.policy_model import ReplicationPolicy
from standfast.ids import ServiceName
from standfast.services.clones.primaries import find_promotion_obstacle
from standfast.services.instance_index import index_instances
from standfast.services.modes import is_start_wanted
from standfast.services.scheduler.placement import (
    PlacementContext,
    evaluate_nodes,
    get_counts,
    make_constraints,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.failed_stop import get_goal_after_failure
from standfast.services.state.on_fail import (
    BLOCKED_STOP,
    list_hard_recovery_services,
    may_fence_blocked_stop,
    uses_file_server,
)
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.wire.health import OverdueAction
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def find_blocked_service(state: ClusterState, member: Member) -> Reason:
    """Return which service the member blocks, or NO_REASON. A primary without a successor protects its node."""
    because = _find_blocked_move(state, member) or _find_blocked_primary(state, member)
    return NO_REASON if because and find_missing_successor(state, member.nodeid) else because


def find_blocked_stop(state: ClusterState) -> tuple[ServiceName, Member] | None:
    """Return a service whose blocked stop is all that prevents its failover, and the member to fence for it."""
    for record in filter(attrgetter("delays"), state.services):
        member = None if record.last_owner is None else state.member(record.last_owner)
        if (
            member is not None
            and _is_failover_blocked(state, record, member)
            and find_caused_fencing(state, record.name) is None
            and may_fence_blocked_stop(state.config, record.name)
            and may_fence_impaired_node(state, member.nodeid)
            and not find_missing_successor(state, member.nodeid)
            and _would_start_elsewhere(
                replace(record, owner=member.nodeid),
                _limit_to_file_server_clients(
                    state, record, _build_failover_context(state, member).placement
                ),
            )
        ):
            return record.name, member
    return None


def _limit_to_file_server_clients(
    state: ClusterState, record: ServiceRecord, placement: PlacementContext
) -> PlacementContext:
    """Leave out the nodes whose readiness check has not reached all file servers of the service."""
    if not uses_file_server(state.config, record.name):
        return placement
    clients = {
        member.nodeid
        for member in state.members
        for result in member.readiness
        if result.name == record.name
        and all(finding.resource.partition(":")[0] not in ("netfs", "") for finding in result.findings)
    }
    return replace(placement, online=tuple(nodeid for nodeid in placement.online if nodeid in clients))


def _is_failover_blocked(state: ClusterState, record: ServiceRecord, member: Member) -> bool:
    """Return True if the member has run the service, is blocked in its stop, and the service is to run again."""
    failed, service = record.failed_stop, index_instances(state.config).get(record.name)
    if (
        record.state is not ServiceState.FAILED
        or failed is None
        or service is None
        or record.intent is not None
    ):
        return False
    # A recovery that an endpoint has caused names no owner. Nor does a precautionary stop, whose goal is a start.
    was_owner = failed.owner == member.nodeid or failed.goal is Goal.RECOVER
    return (
        was_owner
        and (member.nodeid, BLOCKED_STOP) in record.delays
        and record.may_run_on == (member.nodeid,)
        and not record.confirmed_stopped
        and is_managed(state, record)
        and get_goal_after_failure(record, service) is Goal.RESTART
    )


def _build_failover_context(state: ClusterState, member: Member) -> SchedulerContext:
    """Return the scheduler's input for a failover from the member."""
    context = build_scheduler_context(_score_successors(state, member), state.now_ms)
    # A full stop excludes no node here, because it waits for the blocked stop, which only the fencing ends.
    leaving = list_leaving_nodes(state)
    staying = tuple(nodeid for nodeid in context.placement.online if nodeid not in leaving)
    return replace(context, placement=replace(context.placement, online=staying))


def _find_blocked_move(state: ClusterState, member: Member) -> Reason:
    """Look for a stop that the member cannot run, of a service that a healthy and ready node would then start."""
    if not (blocked := _list_blocked_moves(state, member)):
        return NO_REASON
    context = _build_failover_context(state, member)
    placement = context.placement
    for record in blocked:
        service = placement.services.get(record.name)
        if (
            not service
            or is_interrupted_by_endpoint(state, record.name)
            or find_caused_fencing(state, record.name)
        ):
            continue
        if service.recovery is Recovery.DISABLE and (
            record.intent is None or record.intent.goal is Goal.RECOVER
        ):
            continue
        if _would_start_elsewhere(record, placement) or _blocks_promotion(state, record, context):
            return describe_blocked_move(record.name)
    return NO_REASON


def _score_successors(state: ClusterState, member: Member) -> ClusterState:
    """Score the copies that an election without the member would choose, for each primary whose copy is to stop there.

    The usual scores come from the primary's report, which is dropped as soon as its copy begins to stop.
    """
    node = state.name_of(member.nodeid)
    for name in index_replicated_clones(state.config):
        replicas, view = state.replicas.get(name), CloneView(state, name)
        if (
            replicas
            and replicas.record
            and replicas.is_verified
            and view.owner == node
            and node not in view.running
        ):
            reports = view.select_current_reports(replicas)
            candidates = elect_by_record(replicas.record, reports, accepts_loss=False).candidates
            scores = {
                candidate: 1 for candidate in candidates if find_promotion_blocker(reports[candidate]) is None
            }
            state = put_replica_set(state, name, replace(replicas, scores=frozendict(scores)))
    return state


def _list_blocked_moves(state: ClusterState, member: Member) -> list[ServiceRecord]:
    """Return the member's instances that are to start again, but whose stop, or that of a dependent, is overdue.

    An overdue stop has the policy of a failed one, so only the instances with hard recovery count.
    """
    overdue = {remark.service for remark in member.remarks if remark.check == OverdueAction.STOP}
    node = state.name_of(member.nodeid)
    overdue |= {  # a demotion is a call of the copy's agent
        role.name
        for role in (state.services if overdue else ())
        if is_primary(role.name) and make_copy_name(get_configured_name(role.name), node) in overdue
    }
    return [
        record
        for record in (state.services if overdue else ())
        if record.owner == member.nodeid
        and record.state in STOPPING_STATES
        and record.name in list_hard_recovery_services(state.config)
        and _is_to_keep_running(record)
        and any(other.name in overdue for other in (record, *list_stopping_dependents(state, record)))
    ]


def _is_to_keep_running(record: ServiceRecord) -> bool:
    return record.intent is None or record.intent.goal in (Goal.RECOVER, Goal.RELOCATE, Goal.FAILBACK)


def _would_start_elsewhere(record: ServiceRecord, placement: PlacementContext) -> bool:
    """Return True if a healthy and ready node could take the instance, alone or with a leader that shares its node."""
    units, constraints = get_counts(placement).rules.units, make_constraints(placement)
    leaders = [
        other
        for other in placement.records
        if other.owner == record.owner
        and other.name in units
        and _is_to_keep_running(other)
        and record.name in constraints.list_followers(other.name)
    ]
    nodes = [nodeid for nodeid in placement.online if nodeid != record.owner]
    return any(
        verdict.score and not verdict.is_last_resort and record.name not in verdict.fit.stranded
        for first in (record, *leaders)
        for verdict in evaluate_nodes(placement.services[first.name], first, placement, nodes)
    )


def _blocks_promotion(state: ClusterState, copy: ServiceRecord, context: SchedulerContext) -> bool:
    """Return True if a clone's recovery waits for this failed copy, and a healthy node could then be promoted."""
    if copy.pinned_to is None or copy.state is not ServiceState.RECOVERABLE:
        return False
    clone = get_configured_name(copy.name)
    role = state.service(make_primary_name(clone))
    if role is None or role.state is not ServiceState.RECOVERING or not is_start_wanted(role):
        return False
    awaited = ReasonCode.PROMOTION_AWAITS_COPY(node=state.name_of(copy.pinned_to))
    return (
        find_promotion_obstacle(role, context) == awaited
        and not context.replica_obstacles.get(clone)  # the other copies have every acknowledged write
        and _would_start_elsewhere(role, context.placement)
    )


def _find_blocked_primary(state: ClusterState, member: Member) -> Reason:
    """Look for an election, a promotion or the release of a standby that waits only for the member's failed or full disk.

    With two nodes or a quorum device, every member must store a replication record before it takes effect.
    """
    has_failed = has_failed_disk(member)
    if not has_failed and not has_full_disk(member):
        return NO_REASON
    without = replace(state, members=tuple(other for other in state.members if other is not member))
    impaired = {state.name_of(nodeid) for nodeid in index_impairments(state)}
    for name in index_replicated_clones(state.config):
        replicas, view = state.replicas.get(name), CloneView(state, name)
        if replicas is None or replicas.record is None or not is_store_durable(without, replicas.store_index):
            continue
        node = state.name_of(member.nodeid)
        if replicas.is_durable:
            # A copy gets no order, and so makes no report, while the last write of its node has failed.
            is_silent = state.ballot.table.arbiter and bool(member.store_error)
            is_blocking = is_silent and _would_elect_without(node, replicas, view, impaired)
        else:
            is_blocking = _would_serve_without(node, replicas.record, view, impaired)
        if is_blocking:
            return ReasonCode.BLOCKED_PRIMARY(state="failed" if has_failed else "full", service=name)
    return NO_REASON


def _would_serve_without(node: str, record: ReplicationRecord, view: CloneView, impaired: set[str]) -> bool:
    """Return True if writes wait for this unstored record, and an unimpaired copy would accept them without `node`."""
    healthy = set(view.running) - impaired
    if record.primary.node != view.owner:
        return False
    if view.owner == node:  # it was elected, but cannot be promoted
        has_successor = record.guaranteed > 0 and all(standby.node in healthy for standby in record.standbys)
        return view.is_promoting and has_successor
    is_degrading = view.settings.policy is ReplicationPolicy.DEGRADE and not (
        record.wait_for or record.is_sole
    )
    return view.owner in healthy and (view.is_promoting or (view.is_promoted and is_degrading))


def _would_elect_without(node: str, replicas: ReplicaSet, view: CloneView, impaired: set[str]) -> bool:
    """Return True if a due promotion lacks only the report of `node`, and an unimpaired copy has every write."""
    role, reports = view.role, view.select_current_reports(replicas)
    if role is None or not is_start_wanted(role) or view.settings.upstream:
        return False
    if not (replicas.is_electing and replicas.is_verified) or replicas.record is None:
        return False
    candidates = elect_by_record(replicas.record, reports, accepts_loss=False).candidates
    return set(view.running) - reports.keys() == {node} and not impaired.issuperset(candidates)
