"""What the copies of replicated clones can be used for: serving reads, and doing without a node."""

from collections.abc import Collection, Iterator

from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.replicas.forced_promotion import has_force_lapsed
from standfast.cluster.replicas.promotion_rule import has_enough_standbys, join_nodes
from standfast.cluster.replicas.replica_set import DataCopy, ReplicaSet
from standfast.cluster.services.stop_obstacles import iter_record_obstacles
from standfast.cluster.state import ClusterState
from standfast.conf.instances import get_configured_name, make_copy_name
from standfast.conf.policy_model import ReplicationPolicy
from standfast.ids import NodeId, ServiceName
from standfast.services.clones.standby_condition import StandbyCondition
from standfast.wire.control.objections import Objection
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode
from standfast.wire.replica_agent import ConditionKind, ReplicaState
from standfast.wire.replica_logs import has_final_position
from standfast.wire.replica_stalls import describe_stall


def assess_standbys(state: ClusterState) -> dict[tuple[ServiceName, str], StandbyCondition]:
    """Return the copies, by clone and node, that are not known to follow the primary."""
    return {
        (name, node): condition
        for name, clone in index_replicated_clones(state.config).items()
        for node in (clone.nodes if name in state.replicas else ())
        if (
            condition := _assess_follower(state.replicas[name], node)
            if clone.settings.upstream and state.replicas[name].is_electing
            else _assess_copy(state.replicas[name], node) or _assess_barrier(state, name, node)
        )
    }


def find_stall(replicas: ReplicaSet, node: str) -> str:
    """Return why a copy of `assess_standbys` will not catch up unaided, with a remedy, or "" if it may."""
    record, fact = replicas.record, replicas.reports.get(node)
    return describe_stall(fact.report) if record and fact and record.primary.node != node else ""


def index_fallback_copies(state: ClusterState) -> dict[ServiceName, str]:
    """Return the copies that run with earlier configuration files, each with the cause and a remedy."""
    return {
        make_copy_name(clone, node): f"{condition.text}; {condition.remedy}"
        for clone, replicas in state.replicas.items()
        for node, fact in replicas.reports.items()
        for condition in fact.report.conditions
        if condition.kind == ConditionKind.CONFIG_FALLBACK
    }


def find_missing_successor(state: ClusterState, nodeid: NodeId) -> Reason:
    """Return the primary that a drain would stop only because its standbys have not caught up, or NO_REASON."""
    node = state.name_of(nodeid)
    for view, replicas in _iter_serving_clones(state):
        is_frozen = view.role is not None and view.role.frozen
        others = set(view.running) - {node, *(state.name_of(drained.nodeid) for drained in state.drained)}
        if view.owner == node and not is_frozen and others and others.isdisjoint(replicas.scores):
            return ReasonCode.REPLICA_NO_SUCCESSOR(service=view.name)
    return NO_REASON


def list_replica_objections(state: ClusterState, nodeid: NodeId) -> Iterator[Objection]:
    """Yield the replicated clones that would lose availability or redundancy if the node's copy stopped now."""
    for record, reason in iter_record_obstacles(state):
        if record.pinned_to == nodeid:
            yield Objection(get_configured_name(record.name), str(reason))
    node = state.name_of(nodeid)
    for view, replicas in _iter_serving_clones(state):
        if node not in view.running or _assess_copy(replicas, node) is StandbyCondition.OUT_OF_SYNC:
            continue
        unneeded = set(view.settings.nosync) - {view.owner}
        if node in unneeded:
            continue
        others = {name for name, copy in view.copies.items() if copy.owner is not None} - {node, *unneeded}
        ready = others & replicas.scores.keys()  # includes the primary
        if len(ready) > view.settings.sync_standbys:
            continue
        if behind := others - ready:
            yield Objection(
                view.name, f"the copy on {join_nodes(behind)} has not caught up", is_sole_copy=not ready
            )
        elif not ready:
            text = f"no other copy is running{', except in nosync' if unneeded else ''}"
            yield Objection(view.name, text, is_sole_copy=True)
        elif view.settings.policy is ReplicationPolicy.STRICT:
            yield Objection(view.name, 'with replication="strict", writes would block without its copy')


def list_irreplaceable_nodes(state: ClusterState, name: ServiceName, kept: Collection[str]) -> list[str]:
    """Return the nodes outside `kept` without which a comparison of the copies could miss acknowledged writes.

    Copies are compared if the record is, or later becomes, unverified or lost.
    A forced promotion is the way to give up such a node's copy.
    """
    view, replicas = CloneView(state, name), state.replicas[name]
    record, reports = replicas.record, {node: fact.report for node, fact in replicas.reports.items()}
    if view.settings.upstream and (record is None or record.has_followed):
        return []  # all writes were acknowledged at another site
    is_synchronous = view.settings.policy is not ReplicationPolicy.ASYNC
    empty = {node for node, report in reports.items() if report.state is ReplicaState.EMPTY}
    needed: list[str] = []
    is_record_doubtful = not replicas.is_verified or has_force_lapsed(state, name)
    # With fencing, a clone that has never had a record can still be edited freely.
    if is_record_doubtful and (view.requires_quorum or (record and is_synchronous)):
        needed += (node for node in view.nodes if node not in empty)
    if record and is_synchronous:
        recorded = (record.primary, *record.standbys)
        intact = [
            copy
            for copy in recorded
            if copy.node in kept
            and (
                reports[copy.node].data_id == copy.data_id
                if copy.node in reports
                else not view.requires_quorum
            )
        ]
        if record.primary not in intact and not has_enough_standbys(record, intact):
            needed += (copy.node for copy in recorded if copy.node in view.nodes)
    if state.ballot.table.arbiter and empty.issuperset(set(kept) & set(view.nodes)):
        # No copy is left to force, and a restore is refused until the absent nodes have been removed.
        needed = [node for node in needed if node in view.copies]
    return [node for node in needed if node not in kept]


def _iter_serving_clones(state: ClusterState) -> Iterator[tuple[CloneView, ReplicaSet]]:
    for name in index_replicated_clones(state.config):
        if name in state.replicas and (view := CloneView(state, name)).is_promoted:
            yield view, state.replicas[name]


def _assess_barrier(state: ClusterState, name: ServiceName, node: str) -> StandbyCondition | None:
    """Return UNKNOWN for a standby that the primary has begun to use, until the barrier lets it take over."""
    record, reports = state.replicas[name].record, state.replicas[name].reports
    if record is None or record.primary.node not in reports:
        return None
    own = reports[record.primary.node].report
    can_pass = own.state is ReplicaState.PRIMARY and len(record.wait_for) >= record.wait_count
    is_joining = any(copy.node == node and copy not in record.standbys for copy in record.wait_for)
    return StandbyCondition.UNKNOWN if is_joining and can_pass and not own.has_drifted else None


def _assess_follower(replicas: ReplicaSet, node: str) -> StandbyCondition | None:
    """A copy of a standby cluster stays usable while the upstream has no primary."""
    report = replicas.reports[node].report if node in replicas.reports else None
    if report is None or report.state in (ReplicaState.UNKNOWN, ReplicaState.RECOVERING):
        return StandbyCondition.UNKNOWN
    is_usable = node in replicas.ready_followers or (has_final_position(report) and report.upstream is None)
    return None if is_usable else StandbyCondition.OUT_OF_SYNC


def _assess_copy(replicas: ReplicaSet, node: str) -> StandbyCondition | None:
    """A standby that the primary used last stays usable during a failover, although it is not streaming."""
    record, fact = replicas.record, replicas.reports.get(node)
    if record is None or fact is None:
        return StandbyCondition.UNKNOWN
    report, current = fact.report, (record.primary, *record.attached)
    if report.state in (ReplicaState.UNKNOWN, ReplicaState.RECOVERING):
        is_recorded = any(copy.node == node for copy in current)
        return StandbyCondition.UNKNOWN if is_recorded else StandbyCondition.OUT_OF_SYNC
    is_usable = has_final_position(report) or report.state is ReplicaState.PRIMARY
    return None if is_usable and DataCopy(node, report.data_id) in current else StandbyCondition.OUT_OF_SYNC
