"""Recognizes a primary that neither clients nor its standbys can reach, as behind a firewall.

Dropping its last standbys would let no client commit, and would end the guarantee that a failover needs.
"""

from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.conditions import find_promotion_blocker
from standfast.cluster.replicas.promotion_rule import (
    Election,
    Reports,
    elect_by_record,
    elect_without_fencing,
    has_enough_standbys,
)
from standfast.cluster.replicas.replica_set import ReplicaSet, ReplicationRecord
from standfast.cluster.services.endpoints import judge_endpoints
from standfast.cluster.state import ClusterState
from standfast.services.dependencies import build_dependency_graph
from standfast.wire.endpoints import EndpointCondition
from standfast.wire.replica_agent import ReplicaState


def is_primary_cut_off(state: ClusterState, view: CloneView) -> bool:
    """Return True if the primary answers only locally and has lost all its standbys, and these could replace it.

    The answer lasts through the demotion and the election, when no endpoint is checked.
    """
    replicas = state.replicas[view.name]
    record, own = replicas.record, replicas.reports.get(view.owner or "")
    if record is None or view.role is None or view.is_promoting:
        return False
    if not view.is_promoted or own is None:
        return replicas.is_cut_off
    lost = [copy for copy in record.standbys if copy.node in own.lost and copy.node in view.running]
    if not has_enough_standbys(record, lost) or not set(lost).issuperset(record.wait_for):
        return False
    followers = build_dependency_graph(state.config, state.removed_edges).followers.get(view.role.name, ())
    served = (view.role, view.copies.get(view.owner or ""), *(state.service(name) for name, _ in followers))
    found = {
        verdict.condition for service in served if service for verdict in judge_endpoints(state, service)
    }
    is_local_only = replicas.is_cut_off or EndpointCondition.LOCAL_ONLY in found
    return is_local_only and EndpointCondition.ANSWERS not in found


def list_successors(replicas: ReplicaSet, record: ReplicationRecord) -> list[str]:
    """Return the standbys that can be expected to win the election after the demotion of a cut-off primary."""
    reports = {node: fact.report for node, fact in replicas.reports.items() if node != record.primary.node}
    candidates = elect_by_record(record, reports, accepts_loss=False).candidates
    return [node for node in candidates if find_promotion_blocker(reports[node]) is None]


def elect_after_cut_off(record: ReplicationRecord, reports: Reports, *, requires_quorum: bool) -> Election:
    """Apply the promotion rule both with and without the former primary's report.

    No standby can fetch the end of its log. If enough of them answer, that end holds no acknowledged write.
    """
    others = {node: report for node, report in reports.items() if node != record.primary.node}
    usual, without = (elect_by_record(record, answers, accepts_loss=False) for answers in (reports, others))
    if (
        without.candidates
        and requires_quorum
        and (unfenced := elect_without_fencing(record, others)).obstacle
    ):
        return unfenced  # the primary may have been running when these positions were read
    if without.candidates:
        return Election(tuple(sorted({*usual.candidates, *without.candidates})))
    is_early = any(report.state is ReplicaState.RECOVERING for report in others.values())
    return without if is_early else usual
