"""Derives from the cluster state what a node tells the agent of its copy."""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.impairment import list_bypassed_nodes
from standfast.cluster.modes import is_managed
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.deposed_primaries import is_deposed
from standfast.cluster.replicas.electorates import find_majority_obstacle
from standfast.cluster.replicas.forced_promotion import find_forced_copy
from standfast.cluster.replicas.promotion_rule import has_enough_standbys
from standfast.cluster.replicas.replica_set import ReplicaSet, ReplicationRecord
from standfast.cluster.replicas.requests import find_discarded_data
from standfast.cluster.replicas.switchover import is_switchover_planned
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, is_primary
from standfast.ids import NodeId, ServiceName
from standfast.wire.replica_agent import ReplicaOrder, ReplicaReport, ReplicaState, Upstream
from standfast.wire.replica_logs import contains_log, has_final_position
from standfast.wire.replica_slots import list_lost_slots


class Assignment(Struct, frozen=True):
    """An order for `replicate`, and the key for its reports. `is_urgent`: the cluster is waiting for a change."""

    key: str
    order: ReplicaOrder
    is_urgent: bool
    generation: int  # of the copy


def build_assignment(state: ClusterState, name: ServiceName, me: NodeId) -> Assignment | None:
    """Return the assignment of this node's copy, or None if its server must be left as it is."""
    replicas, view, node = state.replicas[name], CloneView(state, name), state.name_of(me)
    key, order = view.get_key(replicas, node), build_order(state, view, me)
    if key is None or order is None or not is_managed(state, view.copies[node]):
        return None
    if view.role is not None and me in view.role.may_run_on and is_deposed(state, name, node):
        return None  # it must keep its synchronous setting until it is demoted
    record = replicas.record
    is_settled = record and (record.standbys, record.guaranteed) == (record.wait_for, record.wait_count)
    ready = len(replicas.scores) + len(replicas.ready_followers)
    is_urgent = replicas.is_electing or not is_settled or ready < len(view.running)
    is_urgent = is_urgent or order.is_switchover or bool(order.missing_slots)
    return Assignment(key, order, is_urgent, view.copies[node].generation)


def build_order(state: ClusterState, view: CloneView, me: NodeId) -> ReplicaOrder | None:
    """Return the order for this node's copy, or None while the record or the primary is uncertain.

    An order follows a record only once that is verified and durable. Otherwise a primary could stop waiting for a
    standby that the record on disk still trusts. A rebuild destroys data, so it is allowed only while the recorded
    primary is promoted and running.
    """
    replicas, node = state.replicas[view.name], state.name_of(me)
    # A minority cannot make its record durable, but a force needs the reports of its copies.
    record = replicas.record if replicas.is_verified and not find_majority_obstacle(state, replicas) else None
    order = ReplicaOrder(node=node, nodes=view.nodes, refuses_reads=node in view.settings.noread)
    order = replace(order, requires_quorum=view.requires_quorum)
    if record is not None:
        if not _is_record_stored(state, replicas, me):
            return None
        order = replace(order, identity=record.identity, term=record.term, revision=record.revision)
        order = replace(
            order, is_dropped=all(copy.node != node for copy in (record.primary, *record.attached))
        )
        order = replace(order, is_replaceable=_is_replaceable(state, record, view, node))
    if replicas.is_electing and view.settings.upstream:
        return _add_upstream(order, state, view)
    if replicas.is_electing:
        forced = find_forced_copy(state, view.name) if record else None
        force = forced.data_id if forced and forced.node == node else ""
        source = _find_catch_up_source(replicas, node)
        return replace(order, source=source, force=force, must_detach=view.requires_quorum)
    if record is None or record.primary.node != view.owner:
        return None
    order = replace(order, is_switchover=is_switchover_planned(state, view))
    if node == view.owner:
        return replace(
            order,
            is_primary=True,
            wait_for=tuple(copy.node for copy in record.wait_for if record.wait_count),
            wait_count=record.wait_count,
            is_relied_on=record.guaranteed > 0,
        )
    may_rebuild = view.is_promoted and view.owner in view.running and bool(record.identity)
    discard = find_discarded_data(replicas, node) if may_rebuild else ""
    if primary := replicas.reports.get(record.primary.node):
        own = replicas.reports[node].report if node in replicas.reports else ReplicaReport()
        order = replace(
            order,
            missing_slots=list_lost_slots(primary.report, [own]),
            is_unreachable=node in primary.report.unreachable,
        )
    return replace(order, source=record.primary.node, may_rebuild=may_rebuild, discard=discard)


def _add_upstream(order: ReplicaOrder, state: ClusterState, view: CloneView) -> ReplicaOrder:
    """Return the order for a copy of a standby cluster whose own primary, if it had one, has been demoted."""
    replicas, settings = state.replicas[view.name], view.settings
    return replace(
        order,
        identity=settings.upstream_identity,
        upstream=Upstream(hosts=settings.upstream, port=settings.upstream_port, cluster=state.config.name),
        is_complete=order.node in replicas.scores,
        discard=find_discarded_data(replicas, order.node),
        must_detach=view.requires_quorum,
        is_dropped=False,
        is_replaceable=False,
    )


def awaits_record(state: ClusterState, instance: ServiceName, me: NodeId) -> bool:
    """Return True for a primary role that this node must not take yet, because no durable record gives it that role."""
    name = get_configured_name(instance)
    if name not in state.replicas or not is_primary(instance):
        return False
    order = build_order(state, CloneView(state, name), me)
    return order is None or not order.is_primary


def is_report_final(order: ReplicaOrder, report: ReplicaReport) -> bool:
    """Return True if a switchover or election needs nothing more from a copy, so that polling would only delay it."""
    if order.is_switchover:  # the preparation itself polls the primary
        is_busy = report.is_preparing or report.slots or report.missing_slots or order.missing_slots
        return order.is_primary or (has_final_position(report) and not is_busy)
    is_idle = report.state is ReplicaState.STANDBY and not (
        order.source or order.is_primary or order.upstream
    )
    return is_idle and not report.replay_lag and (report.is_detached or not order.must_detach)


def _is_replaceable(state: ClusterState, record: ReplicationRecord, view: CloneView, node: str) -> bool:
    """Return True if an election or another copy's promotion can be expected to succeed without this copy.

    The agent may then postpone a crash recovery. The promotion rule does not use the answer, so a wrong one only
    prolongs the outage.
    """
    if view.owner is None:
        reporting = set(view.running) - {node, *list_bypassed_nodes(state)}
        others = [copy for copy in record.standbys if copy.node in reporting]
        return has_enough_standbys(record, others)
    return (
        view.is_promoting
        and view.owner != node
        and sum(copy.node != node for copy in record.wait_for) >= record.wait_count
    )


def _is_record_stored(state: ClusterState, replicas: ReplicaSet, me: NodeId) -> bool:
    """With an arbiter this includes the own disk, on which the node relies if it boots alone."""
    member = state.member(me)
    is_local = member is not None and member.store_index >= replicas.store_index and not member.store_error
    return replicas.is_durable and (is_local or not state.ballot.table.arbiter)


def _find_catch_up_source(replicas: ReplicaSet, node: str) -> str:
    """Return a candidate that is ahead of this copy, in case constraints keep all candidates from being promoted."""
    own = replicas.reports.get(node)
    if own is None or node in replicas.scores or not has_final_position(own.report):
        return ""
    return min(
        (n for n in replicas.scores if contains_log(replicas.reports[n].report, own.report)), default=""
    )
