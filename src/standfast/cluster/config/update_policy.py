"""Decides whether and when the cluster activates a proposed configuration; part of `decide`."""

from standfast.cluster.config import staging
from standfast.cluster.config.activation import describe_handover_conflict
from standfast.cluster.config.plan_staleness import compute_plan_fingerprint
from standfast.cluster.config.renames import find_renames
from standfast.cluster.fencing.fence_waivers import list_blocking_victims
from standfast.cluster.leaving import describe_leave_obstacle
from standfast.cluster.maintenance.manual_starts import describe_manual_start, list_unsearched_nodes
from standfast.cluster.maintenance.requests import describe_config_obstacle, describe_halt_obstacle
from standfast.cluster.proposal import (
    ActivateConfig,
    BeginHalt,
    BeginStaging,
    FinishDistribution,
    Proposal,
    RejectConfig,
)
from standfast.cluster.replicas.availability import list_irreplaceable_nodes
from standfast.cluster.replicas.clone_view import index_replicated_clones
from standfast.cluster.replication.feature_level import describe_unmet_requirement, find_config_feature_level
from standfast.cluster.state import ClusterState, ConfigRequest, HaltRequest
from standfast.cluster.vote_requests import describe_quorum_loss
from standfast.conf.fencing.reservations import explain_changed_keys
from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.instances import get_configured_name
from standfast.conf.model import Cluster
from standfast.membership.quorum import is_durable_majority
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

NOT_YET = "not-yet"  # the reason for which an offer is rejected, but stays pending


def propose_config_step(
    state: ClusterState, request: ConfigRequest | HaltRequest, now_ms: int
) -> tuple[Proposal, ...]:
    """Propose the next step of an update: stage it on every member, activate it on all of them, or reject it."""
    proposal = (
        _decide_full_cluster_stop(state, request)
        if isinstance(request, HaltRequest)
        else _decide_activation(state, request)
    )
    if isinstance(proposal, RejectConfig):
        return (proposal,)
    if state.staging is None:
        return (BeginStaging(request=request.id, because=_describe_origin(state, request)),)
    if staging.is_staged_on_all_members(state, request.id):
        if not (nodes := list_unsearched_nodes(state, request)):
            return (proposal,)
        if now_ms < state.staging.deadline_ms:
            return ()
        because = ReasonCode.FROZEN_PROBE_TIMED_OUT(nodes=", ".join(map(state.name_of, nodes)))
        return (RejectConfig(request=request.id, reason="invalid", because=because),)
    if not staging.is_staging_finished(state, now_ms):
        return ()
    because = ReasonCode.CONFIG_NOT_STAGED(text=staging.describe_staging_failures(state))
    return (RejectConfig(request=request.id, reason="not-written", because=because),)


def reject_for_now(request: ConfigRequest | HaltRequest, because: Reason) -> RejectConfig:
    """Reject an update for an obstacle that can end. An operator repeats the command, and a node repeats its offer."""
    is_offer = isinstance(request, ConfigRequest) and request.is_startup_offer
    return RejectConfig(request=request.id, reason=NOT_YET if is_offer else "invalid", because=because)


def _describe_origin(state: ClusterState, request: ConfigRequest | HaltRequest) -> Reason:
    version = request.cluster.config_version
    if isinstance(request, ConfigRequest) and request.is_startup_offer:
        return ReasonCode.CONFIG_OFFERED(node=state.name_of(request.asked_by), version=version)
    return ReasonCode.CONFIG_PROPOSED(version=version)


def _decide_activation(state: ClusterState, request: ConfigRequest) -> ActivateConfig | RejectConfig:
    """Return the activation of a configuration, or its rejection for the first objection.

    The version must grow, the cluster's name must stay, and a confirmed plan must still be current. The caller asks
    again at each step, and proposes the activation only once all members have staged the file. A wrong activation
    can overwrite a concurrent update, lose quorum or interrupt services unannounced; a rejection changes nothing.
    """
    proposed, current = request.cluster.config_version, state.config.config_version
    if staging.is_blocked_by_full_stop(state, request):
        return reject_for_now(request, ReasonCode.HALTING())
    if request.cluster.name != state.config.name:
        text = ReasonCode.CLUSTER_NAME_DIFFERS(name=request.cluster.name, current=state.config.name)
        return RejectConfig(request=request.id, reason="other-name", because=text)
    if proposed <= current:
        text = ReasonCode.CONFIG_NOT_NEWER(version=proposed, current=current)
        return RejectConfig(request=request.id, reason="lost-race", because=text)
    if request.plan and request.plan != compute_plan_fingerprint(state):
        return RejectConfig(request=request.id, reason="moved", because=ReasonCode.STALE_PLAN())
    if request.is_startup_offer and state.awaited_configs is None:
        return RejectConfig(request=request.id, reason="lost-race", because=ReasonCode.CONFIG_CHANGED())
    # The check of handovers scans all services, so it runs once after staging instead of at every decision.
    if obstacle := describe_temporary_obstacle(state, request) or (
        staging.is_staged_on_all_members(state, request.id)
        and describe_handover_conflict(state, request.cluster)
    ):
        return reject_for_now(request, obstacle)
    objection = (
        not request.is_startup_offer and _describe_dropped_replica(state, request.cluster)
    ) or ReasonCode.TEXT(text=explain_changed_keys(state.config, request.cluster))
    if text := objection:
        return RejectConfig(request=request.id, reason="invalid", because=text)
    return ActivateConfig(request=request.id, because=ReasonCode.CONFIG_STAGED(version=proposed))


def describe_temporary_obstacle(state: ClusterState, request: ConfigRequest) -> Reason:
    """Return what in the cluster's present state prevents the activation of a valid configuration, or NO_REASON."""
    return (
        _describe_nodeid_conflict(state, request.cluster)
        or describe_unmet_requirement(find_config_feature_level(request.cluster), state)
        or describe_config_obstacle(state, request.cluster)
        or describe_manual_start(state, request)
        or _describe_unarmed_victim(state, request.cluster)
        or describe_quorum_loss(state, request.cluster)
    )


def _describe_unarmed_victim(state: ClusterState, new: Cluster) -> Reason:
    """Object to new self-fencing settings for a victim, which cannot learn of them."""
    for victim in state.fence.victims:
        if find_plan(new, victim.nodeid) not in (None, find_plan(state.config, victim.nodeid)):
            return ReasonCode.VICTIM_UNARMED(node=state.name_of(victim.nodeid))
    return NO_REASON


def _describe_dropped_replica(state: ClusterState, new: Cluster) -> Reason:
    """Object to an update after which no election would wait for a copy that may have the newest data."""
    before, after = index_replicated_clones(state.config), index_replicated_clones(new)
    renames = {} if before.keys() <= after.keys() else find_renames(state.config, new)
    for name in sorted(before.keys() & state.replicas.keys()):
        target = renames.get(name, name)
        if target in after and (nodes := list_irreplaceable_nodes(state, name, after[target].nodes)):
            return ReasonCode.REPLICA_DROPPED(service=name, node=min(nodes))
    return NO_REASON


def _describe_nodeid_conflict(state: ClusterState, new: Cluster) -> Reason:
    """Return why a node id cannot be reassigned, or NO_REASON if there is no conflict.

    A new machine with the id of a member or victim would be taken as proof that the old machine runs nothing.
    """
    named = {node.nodeid: node.name for node in new.nodes}
    for nodeid in sorted({*(v.nodeid for v in state.fence.victims), *(m.nodeid for m in state.members)}):
        name = state.name_of(nodeid)
        if named.get(nodeid, name) != name:
            return ReasonCode.NODE_ID_IN_USE(number=nodeid, node=name, name=named[nodeid])
    return NO_REASON


def _decide_full_cluster_stop(state: ClusterState, request: HaltRequest) -> BeginHalt | RejectConfig:
    """Propose a full cluster stop, unless a service could keep running or data could be lost."""
    proposed, current = request.cluster.config_version, state.config.config_version
    if state.halt is not None:
        why = ReasonCode.HALTING()
    elif (victims := list_blocking_victims(state)) and state.maintenance is None:
        why = ReasonCode.FENCING_PENDING(node=state.name_of(victims[0].nodeid))
    elif moved := explain_changed_keys(state.config, request.cluster):
        why = ReasonCode.TEXT(text=moved)  # the machines stay up and keep their current keys
    elif dropped := _describe_dropped_replica(state, request.cluster):
        why = dropped
    elif state.maintenance is not None or request.keeps_services:
        why = describe_halt_obstacle(state, request)
    elif frozen := [r.name for r in state.services if r.frozen]:
        why = ReasonCode.SERVICE_FROZEN(service=get_configured_name(frozen[0]))
    else:
        why = next(
            (stuck for m in state.members if (stuck := describe_leave_obstacle(state, m.nodeid))), NO_REASON
        )
    if why:
        return RejectConfig(request=request.id, reason="invalid", because=why)
    if proposed > current or request.document == state.document:
        because = ReasonCode.HALT_REQUESTED(version=proposed)
        return BeginHalt(request=request.id, because=because)
    text = ReasonCode.CONFIG_NOT_NEWER(version=proposed, current=current)
    return RejectConfig(request=request.id, reason="lost-race", because=text)


def propose_distribution_end(state: ClusterState, now_ms: int) -> tuple[FinishDistribution, ...]:
    """Propose to finish distributing a configuration once every member has answered or the deadline has passed."""
    distribution = state.distribution
    if distribution is None:
        return ()
    why = dict(distribution.failures)
    if now_ms < distribution.deadline_ms and any(nodeid not in why for nodeid in distribution.waiting):
        return ()
    silent = f"it did not write the file within {staging.WRITE_MS_MAX // 1000} s; check its disk and its log"
    failures = tuple((n, why.get(n, silent)) for n in distribution.waiting)
    if not failures and not is_durable_majority(state.ballot, distribution.written):
        return ()  # an update stored only by a minority could be lost
    is_answered = all(nodeid in why for nodeid in distribution.waiting)
    because = ReasonCode.ALL_ANSWERED() if is_answered else ReasonCode.DISTRIBUTION_TIMED_OUT()
    return (FinishDistribution(version=distribution.version, failed=failures, because=because),)
