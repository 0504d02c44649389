"""Asks the election and the scheduler what they would decide if the primary's node were lost now.

The status must not promise a failover by a rule of its own. This module therefore only builds the state in which the
election would be held, and lets the real one judge it:

- The primary's node is gone, and has been fenced or released.
- Each copy that would receive an order repeats its last report, and detaches or catches up if it is told to.
- Each disk that works has stored the record.

For example, every acknowledged write is on one of two secondaries, so the election needs the position of both. If one
is frozen, it receives no order and does not report, and the election has no candidate.

The scheduler is then asked whether it would promote one of the candidates. A ban, for example, can exclude them all.
The services that the primary needs fail over first. No other service does, so none competes for room here.

If the loss would end quorum, the node keeps its vote and its disk here, and only its server is lost. The answer then
says whether the data allow a failover, and `loses_quorum` that none would follow the loss of the whole node.
"""

from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.forecast.redundancy import has_device_votes
from standfast.cluster.impairment import has_failed_disk, list_bypassed_nodes
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.conditions import find_promotion_blocker
from standfast.cluster.replicas.electorates import is_record_durable
from standfast.cluster.replicas.orders import build_assignment
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replicas.replica_state import hold_election
from standfast.cluster.replicas.stored_record import put_replica_set
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState
from standfast.ids import NodeId, ServiceName
from standfast.membership.quorum import MembersChanged, apply_quorum_event
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.services.clones.primaries import find_promotion_obstacle
from standfast.services.dependencies import iter_dependencies
from standfast.services.scheduler.holds import Hold, StartConditions
from standfast.services.scheduler.placement import (
    PlacementContext,
    add_planned_placement,
    find_unmet_dependency,
    get_counts,
)
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.scheduler.waiting import explain_hold
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.sorted_records import upsert_record
from standfast.services.state.transitions import mark_gone_from_node
from standfast.wire.reasons import NO_REASON, ReasonCode
from standfast.wire.replica_agent import ReplicaReport


class FailoverForecast(Struct, frozen=True, kw_only=True):
    """What would follow the loss of a primary. Nodes are given by name."""

    candidates: tuple[str, ...]  # the copies that the election would allow
    silent: tuple[str, ...]  # the running copies that would not report
    blocking_disks: tuple[str, ...]  # the failed disks, if the promotion could not be stored without them
    loses_quorum: bool
    refusal: str  # why the scheduler would promote none of the candidates


def forecast_failover(state: ClusterState, view: CloneView) -> FailoverForecast:
    """Return what would follow the loss of the node on which a clone is promoted."""
    assert view.role is not None
    assert view.role.owner is not None
    survivors = _remove_node(state, view.role.owner)
    voters = frozenset(survivors.ballot.present)
    loses_quorum = not would_be_quorate(
        state.config, state.ballot, voters, has_device=has_device_votes(state, voters)
    )
    state = _store_record_on_working_disks(state if loses_quorum else survivors, view.name)
    if copy := view.copies.get(view.owner or ""):
        stopped = replace(copy, state=ServiceState.STOPPED, owner=None, intent=None)
        state = replace(state, services=upsert_record(state.services, stopped))

    replicas = replace(state.replicas[view.name], is_electing=True, is_durable=True, scores=frozendict())
    state = put_replica_set(state, view.name, replicas)
    electing = CloneView(state, view.name)
    for _ in range(2):  # the second round follows the catch-up with the candidates of the first
        replicas = replace(replicas, reports=frozendict(_collect_reports(state, view.name)))
        candidates = hold_election(state, replicas, electing).candidates
        replicas = replace(replicas, scores=frozendict.fromkeys(candidates, 1))
        state = put_replica_set(state, view.name, replicas)
    failed_disks = tuple(state.name_of(member.nodeid) for member in state.members if member.store_error)
    return FailoverForecast(
        candidates=tuple(replicas.scores),
        refusal=_find_refusal(put_replica_set(survivors, view.name, replicas), view.role),
        silent=tuple(node for node in electing.running if node not in replicas.reports),
        blocking_disks=() if is_record_durable(state, replicas) else failed_disks,
        loses_quorum=loses_quorum,
    )


def _find_refusal(survivors: ClusterState, role: ServiceRecord) -> str:
    """Return why the scheduler would leave a role vacant after the loss of its node, or ""."""
    lost = role.owner
    assert lost is not None
    records = tuple(
        mark_gone_from_node(record, lost, NO_REASON, survivors.wall_s)
        if lost in record.may_run_on
        else record
        for record in survivors.services
    )
    context = build_scheduler_context(replace(survivors, services=records), survivors.now_ms)
    if role.name not in context.placement.services:
        return ""
    for name in list_prerequisites(role.name, context.placement, {role.name}):
        before = survivors.service(name)
        context = _recover_service(name, context, is_lost=before is not None and before.owner == lost)
    placement = context.placement
    vacant, service = get_counts(placement).records[role.name], placement.services[role.name]
    if (obstacle := find_promotion_obstacle(vacant, context)).code is ReasonCode.PROMOTION_BLOCKED:
        return str(obstacle)  # the other obstacles end without an operator
    hold = StartConditions(vacant, service, context).find_hold((Hold.DEPENDENCY, Hold.NO_NODE))
    return "" if hold is None else explain_hold(hold, vacant, service, context).text


def list_prerequisites(
    name: ServiceName, placement: PlacementContext, seen: set[ServiceName]
) -> Iterator[ServiceName]:
    """Yield the instances that one must start after or run with, each after its own. `seen` is extended."""
    rules = get_counts(placement).rules
    leaders = rules.units[name].leaders if name in rules.units else ()
    needed = [(rule.service, rule.role) for rule in leaders]
    needed += ((rule.service, rule.role) for rule in iter_dependencies(placement.services[name]))
    for service, role in needed:
        for instance in rules.targets.list_instances(service, role):
            if instance not in seen and instance in placement.services:
                seen.add(instance)
                yield from list_prerequisites(instance, placement, seen)
                yield instance


def _recover_service(name: ServiceName, context: SchedulerContext, *, is_lost: bool) -> SchedulerContext:
    """Return the context after a lost instance has started elsewhere, or another has stopped for a lost dependency."""
    placement = context.placement
    record, service = get_counts(placement).records[name], placement.services[name]
    conditions = StartConditions(record, service, context)
    if is_lost and conditions.find_hold((Hold.FROZEN, Hold.DEPENDENCY)) is None and conditions.list_nodes():
        owner = conditions.list_nodes()[0]
        record = replace(record, state=ServiceState.STARTED, owner=owner, may_run_on=(owner,))
    elif record.owner and not record.frozen and find_unmet_dependency(service, placement, hard_only=True):
        record = mark_gone_from_node(record, record.owner, NO_REASON, 0)
    else:
        return context
    return replace(context, placement=add_planned_placement(placement, record))


def _remove_node(state: ClusterState, nodeid: NodeId) -> ClusterState:
    present = tuple(other for other in state.ballot.present if other != nodeid)
    victims = tuple(victim for victim in state.fence.victims if victim.nodeid != nodeid)
    return replace(
        state,
        fence=replace(state.fence, victims=victims),
        members=tuple(member for member in state.members if member.nodeid != nodeid),
        ballot=apply_quorum_event(state.ballot, MembersChanged(present)),
    )


def _store_record_on_working_disks(state: ClusterState, name: ServiceName) -> ClusterState:
    index = state.replicas[name].store_index
    members = tuple(
        replace(
            member, store_index=index, store_error="failed" if has_failed_disk(member) else member.store_error
        )
        for member in state.members
    )
    kept = tuple(member.nodeid for member in members if not member.store_error)
    return replace(state, members=members, kept=kept)


def _collect_reports(state: ClusterState, name: ServiceName) -> dict[str, ReplicaReported]:
    """Return the reports that the election would receive. A copy that cannot be promoted now gives no position."""
    last_reports, bypassed = state.replicas[name].reports, list_bypassed_nodes(state)
    reports = {}
    for member in state.members:
        node, assignment = state.name_of(member.nodeid), build_assignment(state, name, member.nodeid)
        if assignment is None or node in bypassed:
            continue
        last = last_reports.get(node)
        if last is None or find_promotion_blocker(last.report):
            report = ReplicaReport()
        else:
            report = replace(last.report, is_detached=assignment.order.must_detach)
            if source := last_reports.get(assignment.order.source):
                report = replace(report, history=source.report.history, position=source.report.position)
        reports[node] = ReplicaReported(service=name, key=assignment.key, report=report)
    return reports
