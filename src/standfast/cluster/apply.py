"""Applies one entry of the ordered log to the replicated state, with the same result on every node.

An entry that does not match the state (an older generation, another incarnation, an unknown request) is ignored.

Before: the entry is the next one of the log, and its sender is synced in the current view.
After: `index` has risen by one, unless an older member cannot read the entry. Cluster time has not decreased. A request that
has left `requests` has an outcome. A node leaves a service's `may_run_on` only on evidence that it runs no part
of it, such as its own report or its fencing. The only exception is a service with requires="quorum".

The result depends only on the state and the entry. A change to it must be gated on `state.protocol`, because members
of earlier releases apply the same entries and compare digests.
"""

from msgspec.structs import replace

from standfast.cluster import entry as entries
from standfast.cluster import full_stop, leaving, membership
from standfast.cluster import proposal as cluster_proposal
from standfast.cluster.attributes.facts import AttributesWritten, apply_attribute_writes
from standfast.cluster.config import activation, staging
from standfast.cluster.direct_requests import DIRECT_REQUESTS
from standfast.cluster.directories.records import DirectoriesReported
from standfast.cluster.fencing.distrusted_devices import apply_check_report, record_device_evidence
from standfast.cluster.fencing.drill_quorum import explain_quorum_loss_by_drill
from standfast.cluster.fencing.method_drills import record_drill_result
from standfast.cluster.fencing.offline_nodes import clear_rejoined_victim
from standfast.cluster.fencing.service_release import end_interrupted_stop, release_services
from standfast.cluster.fencing.victim_last_report import describe_last_report
from standfast.cluster.health_entries import EndpointsReported, HealthReported, LinksAndMountsReported
from standfast.cluster.locks.facts import LockFact, apply_lock_fact
from standfast.cluster.maintenance.requests import (
    advance_maintenance,
    apply_survey,
    refuse_during_maintenance,
)
from standfast.cluster.maintenance.survey import Survey
from standfast.cluster.maintenance.withdrawal import RequestWithdrawn, withdraw_request
from standfast.cluster.proposal import Proposal
from standfast.cluster.replicas.deposed_primaries import reject_deposed_roles
from standfast.cluster.replicas.replica_set import ReplicaReported
from standfast.cluster.replicas.replica_state import apply_replica_report
from standfast.cluster.replication.releases import get_min_protocol_for_type, reset_newer_protocol_fields
from standfast.cluster.roles.facts import BarrierFact
from standfast.cluster.roles.role_state import (
    apply_barrier_fact,
    disable_conflicting_primaries,
    updates_roles,
)
from standfast.cluster.rollout.rollout_state import RolloutReported, apply_rollout_report
from standfast.cluster.services.agent_failures import record_agent_failure
from standfast.cluster.services.endpoint_recovery import withhold_fencing
from standfast.cluster.services.endpoints import apply_endpoint_report
from standfast.cluster.services.floating_addresses import answer_waiting_requests
from standfast.cluster.services.guest_disks import record_guest_disks
from standfast.cluster.services.probation_end import (
    end_answered_outages,
    end_due_probations,
    keep_outage_open,
)
from standfast.cluster.services.readiness import ReadinessReported, apply_readiness_report
from standfast.cluster.services.scheduler_input import build_scheduler_context, has_start_requirements
from standfast.cluster.state import (
    CancelHaltRequest,
    ClusterState,
    DirectRequest,
    FencedRequest,
    FenceIntentRequest,
    Member,
    MemberStatus,
    finish_request,
)
from standfast.cluster.store.store_replication import StorePersisted, apply_store_persisted
from standfast.cluster.store.stored_services import disables_on_failure
from standfast.cluster.vote_requests import apply_vote_change
from standfast.fencing import domain as fencing
from standfast.fencing.device_failures import update_device_failures
from standfast.fencing.domain import BeginFencing
from standfast.fencing.requested_fencing import (
    REQUEST_EXPIRY_MS,
    Cut,
    add_fence_request,
    find_running_fence_request,
)
from standfast.fencing.results import (
    begin_operator_fencing,
    end_attempt,
    end_operator_fencing,
    record_operator_agent_runs,
)
from standfast.ids import NodeId
from standfast.services.scheduler.enforcement import drop_unsafe_starts
from standfast.services.state import proposal as service_proposal
from standfast.services.state import transitions
from standfast.services.state.failed_nodes import update_node_lists
from standfast.services.state.on_fail import apply_on_fail
from standfast.services.state.probation import record_run_times, update_probation
from standfast.services.state.proposal import ServiceFact, ServiceProposal
from standfast.services.state.record import ServiceRecord
from standfast.services.state.repeated_failures import clear_fail_count, increment_fail_count
from standfast.services.state.sorted_records import (
    remove_by_name,
    replace_subset,
    select_by_names,
    upsert_record,
)
from standfast.wire.control.fencing import AgentRun
from standfast.wire.operations import Code
from standfast.wire.protocol_versions import METHOD_DRILLS_SINCE
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


@updates_roles
def admit_snapshot_joiners(state: ClusterState, snapshot: entries.Snapshot) -> ClusterState:
    """Admit the nodes that join with a snapshot. Only those nodes use the state that the snapshot carries."""
    state = _advance_clock(state, snapshot.now_ms, snapshot.wall_s)
    for joiner in snapshot.joiners:
        state = membership.admit_node(membership.overtake_epoch(state, joiner), joiner, state.now_ms)
    return state


@updates_roles
def apply_decision(state: ClusterState, decision: entries.Decision, coordinator: NodeId) -> ClusterState:
    """Apply the proposals of a coordinator's decision in order."""
    state = end_due_probations(_advance_clock(state, decision.now_ms, decision.wall_s))
    steps: list[ServiceProposal] = []
    for proposal in decision.proposals:
        if isinstance(proposal, ServiceProposal):
            steps.append(proposal)
        else:
            state = _apply_proposal(
                _apply_service_steps(state, steps), proposal, coordinator, decision.view_id
            )
            steps = []
    return _apply_service_steps(state, steps)


@updates_roles
def apply_inventory(state: ClusterState, inventory: entries.Inventory, sender: NodeId) -> ClusterState:
    """Apply a joining node's report of the services that it runs."""
    inventory = reject_deposed_roles(state, inventory, sender)
    state = membership.bring_member_online(_increment_index(state), sender, inventory)
    return disable_conflicting_primaries(state, sender, inventory.running)


def enqueue_operator_request(state: ClusterState, request: entries.Request) -> ClusterState:
    """Queue an operator's request, ignoring duplicates. A queued request is either executed or fails with a reason."""
    if get_min_protocol_for_type(request.request) > state.protocol:
        return state  # an older member cannot read this entry
    state = _increment_index(state)
    asked = request.request
    known = {r.id for r in state.requests} | {o.request for o in state.outcomes}
    if asked.id in known:
        return state
    state = replace(state, requests=(*state.requests, asked))
    if isinstance(asked, CancelHaltRequest):
        state = end_interrupted_stop(state)
    if isinstance(asked, DirectRequest):
        return DIRECT_REQUESTS[type(asked)].apply(state, asked)
    return refuse_during_maintenance(full_stop.screen_request(state, asked), asked)


@updates_roles
def apply_observation(state: ClusterState, observation: entries.Observation, sender: NodeId) -> ClusterState:
    """Apply a node's report, provided that the sending incarnation is a member."""
    state = _increment_index(state)
    member = state.member(sender)
    if member is None or member.incarnation != observation.incarnation or member.status is MemberStatus.AWAY:
        return state
    fact = observation.fact
    if isinstance(fact, BarrierFact):
        return apply_barrier_fact(state, fact, sender)
    if isinstance(fact, ReplicaReported):
        return apply_replica_report(state, fact, sender)
    if isinstance(fact, ReadinessReported):
        return apply_readiness_report(state, fact, member)
    if isinstance(fact, DirectoriesReported):
        return membership.replace_member(state, replace(member, directories=fact.reports))
    if isinstance(fact, entries.StuckStopsReported):
        return membership.replace_member(state, replace(member, stuck_stops=fact.services))
    if isinstance(fact, Survey):
        return apply_survey(state, fact, sender)
    if isinstance(fact, RequestWithdrawn):
        return withdraw_request(state, fact.request)
    if isinstance(fact, LockFact):
        return apply_lock_fact(state, fact, sender)
    if isinstance(fact, AttributesWritten):
        return apply_attribute_writes(state, fact, member)
    if isinstance(fact, EndpointsReported):
        return end_answered_outages(apply_endpoint_report(state, fact, member), fact.changes)
    if isinstance(fact, StorePersisted):
        return apply_store_persisted(state, fact, sender)
    state = membership.record_last_report(state, member, describe_last_report(fact))
    return clear_rejoined_victim(_apply_work_report(state, fact, state.member(sender) or member), sender)


def _apply_work_report(state: ClusterState, fact: entries.WorkFact, member: Member) -> ClusterState:
    sender = member.nodeid
    match fact:
        case entries.EpochPersisted():
            return _apply_epoch_persisted(state, fact, sender)
        case (
            service_proposal.LeftoversStopped()
            | service_proposal.InterruptionReported()
            | service_proposal.ProbeDelayed()
        ):
            return _apply_service_report(state, fact, sender)
        case entries.FenceResult():
            return _apply_fence_result(state, fact, sender)
        case entries.ConfigStaged():
            return staging.apply_config_staged(state, fact, sender)
        case entries.FenceChecked():
            return apply_check_report(state, fact.report, sender)
        case entries.ConfigWritten():
            return activation.apply_config_written(state, fact, sender)
        case HealthReported():
            return answer_waiting_requests(_apply_health_report(state, member, fact))
        case entries.ConfigOfferEnded():
            return membership.replace_member(state, replace(member, offered_version=0))
        case LinksAndMountsReported(seen=seen):
            return membership.apply_link_or_mount_change(state, member, seen)
        case entries.DlmUseReported(in_use=in_use):
            return membership.record_dlm_use(state, member, in_use=in_use)
        case entries.ManagerReported(stopped=stopped):
            return membership.set_service_manager_state(state, sender, stopped=stopped)
        case RolloutReported():
            return replace(state, rollout=apply_rollout_report(state.rollout, fact))
        case entries.NodeVacated():
            return leaving.apply_node_vacated(state, sender, member.incarnation)
        case _:
            return _apply_service_report(state, fact, sender)


def _apply_health_report(state: ClusterState, member: Member, fact: HealthReported) -> ClusterState:
    health = reset_newer_protocol_fields(fact, state.protocol)
    state = record_guest_disks(state, member.nodeid, health.resources)
    member = replace(member, remarks=health.remarks, storage=health.storage, resources=health.resources)
    return membership.replace_member(state, replace(member, has_alert_service=health.has_alert_service))


def _apply_epoch_persisted(state: ClusterState, fact: entries.EpochPersisted, sender: NodeId) -> ClusterState:
    if fact.epoch != state.current_epoch or sender in state.kept:
        return state
    return replace(state, kept=tuple(sorted((*state.kept, sender))))


def _advance_clock(state: ClusterState, now_ms: int, wall_s: int) -> ClusterState:
    """Advance the log index and cluster time. Cluster time never decreases, even if the coordinator's clock does."""
    now_ms = max(state.now_ms, now_ms)
    return replace(
        _increment_index(state),
        now_ms=now_ms,
        wall_s=wall_s,
        fence=fencing.start_retry_delays(state.fence, now_ms),
    )


def _increment_index(state: ClusterState) -> ClusterState:
    return replace(state, index=state.index + 1)


def _apply_proposal(
    state: ClusterState, proposal: Proposal, coordinator: NodeId, view_id: int
) -> ClusterState:
    """Return the state after one proposal of the coordinator.

    The result must depend only on the arguments, and be the same in every release that speaks `state.protocol`.
    Otherwise the members' states diverge.
    """
    match proposal:
        case cluster_proposal.BeginEpoch():
            return membership.begin_epoch(state, proposal, coordinator, view_id)
        case cluster_proposal.DeclareVictim():
            return membership.declare_fence_victim(state, proposal)
        case cluster_proposal.ReleaseServices():
            return release_services(state, proposal)
        case cluster_proposal.Tick(protocol=protocol) if protocol:
            return membership.negotiate_protocol(state, protocol)
        case cluster_proposal.Refuse() | cluster_proposal.Tick():
            return state
        case cluster_proposal.Evict():
            until_ms = state.now_ms + fencing.REJOIN_GRACE_MS
            spared = fencing.grant_restart_grace(
                state.fence, proposal.nodeid, until_ms=until_ms, evicted=True
            )
            return replace(state, fence=spared)
        case BeginFencing():
            return replace(state, fence=fencing.begin_attempt(state.fence, proposal, state.now_ms))
        case cluster_proposal.BeginStaging():
            return staging.begin_staging(state, proposal)
        case cluster_proposal.ActivateConfig():
            return activation.activate_config(state, proposal)
        case cluster_proposal.RejectConfig():
            if state.staging is not None and state.staging.request == proposal.request:
                state = replace(state, staging=None)
            return finish_request(
                state, proposal.request, Code.FAIL, text=proposal.because, reason=proposal.reason
            )
        case cluster_proposal.FinishDistribution():
            return activation.finish_config_distribution(state, proposal)
        case cluster_proposal.BeginHalt():
            return activation.begin_full_cluster_stop(state, proposal)
        case cluster_proposal.AdvanceHalt():
            return full_stop.advance_halt(state)
        case cluster_proposal.BeginLeave():
            state = leaving.set_leaving(state, proposal.nodeid, leaving=True, remove=proposal.remove)
            return finish_request(state, proposal.request, Code.SUCCESS)
        case cluster_proposal.CancelLeave():
            return leaving.set_leaving(state, proposal.nodeid, leaving=False)
        case cluster_proposal.RemoveVotes():
            return leaving.remove_votes(state, proposal.nodeid)
        case _ if isinstance(proposal, cluster_proposal.RequestProposal):
            return _apply_request_proposal(state, proposal)
        case _:
            return _apply_service_proposal(state, proposal)


def _apply_request_proposal(state: ClusterState, proposal: cluster_proposal.RequestProposal) -> ClusterState:
    match proposal:
        case cluster_proposal.SetExpected() | cluster_proposal.SetVotes():
            changed = replace(state, ballot=apply_vote_change(state.ballot, proposal))
            return finish_request(changed, proposal.request, Code.SUCCESS)
        case cluster_proposal.Kill():
            state = leaving.mark_killed(state, proposal.nodeid, proposal.incarnation, proposal.because)
            return finish_request(state, proposal.request, Code.SUCCESS)
        case cluster_proposal.Override():
            return _apply_manual_fence_ack(state, proposal)
        case cluster_proposal.AcceptFencing():
            return _apply_operator_fence_request(state, proposal)
        case cluster_proposal.BeginCheck():
            fence = replace(state.fence, checks_asked=state.fence.checks_asked + 1)
            return finish_request(replace(state, fence=fence), proposal.request, Code.SUCCESS)
        case cluster_proposal.AdvanceMaintenance():
            return advance_maintenance(state, proposal.request)
        case cluster_proposal.SetLock():
            state = replace(state, locked=proposal.locked)
            # Unlike rgmanager, unlocking re-evaluates the services that could not start during the lock.
            state = state if proposal.locked else membership.reevaluate_placement(state)
            return finish_request(state, proposal.request, Code.SUCCESS)
        case cluster_proposal.SetDrained():
            state = leaving.set_drained(state, proposal.nodeid, drained=proposal.drained)
            state = leaving.set_standby_reason(state, proposal.nodeid, proposal.reason)
            return finish_request(state, proposal.request, Code.SUCCESS)


def _apply_service_steps(state: ClusterState, steps: list[ServiceProposal]) -> ClusterState:
    """Apply consecutive proposals for services, except starts that would now break a constraint."""
    starts = any(isinstance(step, service_proposal.Start | service_proposal.Migrate) for step in steps)
    if starts and has_start_requirements(state):
        steps = list(drop_unsafe_starts(steps, build_scheduler_context(state, state.now_ms).placement))
    placements = [s for s in steps if isinstance(s, service_proposal.Start | service_proposal.KeepPlacement)]
    if len(placements) == len(steps) > 1:
        return _apply_placements(state, placements)
    for step in steps:
        state = _apply_service_proposal(state, step)
    return state


def _apply_placements(
    state: ClusterState, proposals: list[service_proposal.Start | service_proposal.KeepPlacement]
) -> ClusterState:
    """Apply placement proposals to only the records that they name, to avoid copying thousands of others for each."""
    records = state.services
    part = select_by_names(records, (proposal.service for proposal in proposals))
    state = replace(state, services=part)
    for proposal in proposals:
        state = _apply_service_proposal(state, proposal)
    return replace(state, services=replace_subset(records, part, state.services))


def _apply_service_proposal(state: ClusterState, proposal: ServiceProposal) -> ClusterState:
    """Apply a proposal about a service, and finish the requests that it answers or supersedes.

    A record changes only if it still has the generation for which the proposal was made. A stale proposal could
    start a service that has since been assigned to another node.
    """
    if isinstance(proposal, service_proposal.Answer):
        return finish_request(
            state, proposal.request, proposal.code, owner=proposal.owner, text=proposal.text
        )
    if isinstance(proposal, service_proposal.AddSteps):
        pending = {request.id for request in state.requests}
        is_due = proposal.request in pending and proposal.steps[0].id not in pending
        return replace(state, requests=state.requests + proposal.steps) if is_due else state
    record = state.service(proposal.service)
    if record is None or record.generation != proposal.generation:
        return state
    if isinstance(proposal, service_proposal.Freeze) and all(
        request.id != proposal.request for request in state.requests
    ):
        return state  # its request was withdrawn
    changed = transitions.apply_service_proposal(record, proposal, state.wall_s)
    if changed is not None:
        changed = update_node_lists(record, changed, proposal, state.member, state.now_ms)
        changed = update_probation(record, changed, proposal, state.now_ms, state.wall_s)
        changed = keep_outage_open(state, record, changed, proposal)
    state = _replace_service(_update_fail_count(state, record, proposal), record, changed)
    if (
        isinstance(proposal, service_proposal.FinishOperation | service_proposal.Stop)
        and proposal.superseded is not None
    ):
        state = _fail_superseded_request(state, proposal.superseded)
    if isinstance(proposal, service_proposal.FinishOperation) and proposal.request is not None:
        owner = None if changed is None else changed.owner
        state = finish_request(state, proposal.request, proposal.code, owner=owner, text=proposal.text)
    if isinstance(proposal, service_proposal.Freeze | service_proposal.ResetFailures):
        state = finish_request(state, proposal.request, Code.SUCCESS)
    return state


def _update_fail_count(state: ClusterState, record: ServiceRecord, proposal: ServiceProposal) -> ClusterState:
    """Update a service's fail count; an operator's request resets it.

    A failure is counted when its recovery is decided, because only decisions carry the current time.
    """
    fail_counts = state.fail_counts
    is_order = (
        isinstance(proposal, service_proposal.Start | service_proposal.Stop)
        and proposal.intent.request is not None
    )
    if isinstance(proposal, service_proposal.ForgetService | service_proposal.ResetFailures) or (
        is_order and record.intent is None
    ):
        fail_counts = clear_fail_count(fail_counts, record.name)
    elif isinstance(proposal, service_proposal.Start | service_proposal.FinishOperation):
        definition = record.running_definition or record.definition
        fail_counts = increment_fail_count(fail_counts, record, state.wall_s, definition)
    return state if fail_counts == state.fail_counts else replace(state, fail_counts=fail_counts)


def _fail_superseded_request(state: ClusterState, request: str) -> ClusterState:
    return finish_request(state, request, Code.FAIL, text=ReasonCode.SUPERSEDED())


def _apply_service_report(state: ClusterState, fact: ServiceFact, sender: NodeId) -> ClusterState:
    """Apply a node's report to the record of a service, together with the service's `on_fail` policy.

    A failed check triggers the policy only if the report has advanced the record's generation. Otherwise a repeated
    or outdated report could interrupt a service that has recovered.
    """
    record = state.service(fact.service)
    if record is None:
        return state
    changed = transitions.apply_service_report(record, fact, sender, state.wall_s)
    if isinstance(fact, service_proposal.DefinitionApplied) and record.running_definition:
        # The activation has reset the counts, unless only timeouts have changed.
        changed = replace(changed, restarts=record.restarts, failures_ms=record.failures_ms)
    if (
        isinstance(fact, service_proposal.StatusCheckFailed)
        and transitions.is_late_failure_report(record, fact, sender)
        and disables_on_failure(state, record.name)
    ):
        changed = transitions.apply_late_failure_report(record, fact)
    changed = transitions.update_state_dependent_fields(record, changed)
    if isinstance(fact, service_proposal.StatusCheckFailed) and changed.generation != record.generation:
        changed = apply_on_fail(changed, state.config, fact.text)
    elif changed.state is not record.state:
        changed = withhold_fencing(state, changed)
    changed = record_run_times(record, changed, fact, state.now_ms)
    state = _replace_service(state, record, record_agent_failure(record, changed, fact))
    return end_answered_outages(state, (record.name,)) if changed.down_since_s else state


def _replace_service(
    state: ClusterState, record: ServiceRecord, changed: ServiceRecord | None
) -> ClusterState:
    if changed is None:
        return replace(state, services=remove_by_name(state.services, record.name))
    return state if changed is record else replace(state, services=upsert_record(state.services, changed))


def _apply_fence_result(state: ClusterState, fact: entries.FenceResult, sender: NodeId) -> ClusterState:
    attempt = (fact.victim, fact.generation, fact.number)
    victim = state.fence.victim(fact.victim)
    begun_ms = 0 if victim is None or victim.attempt is None else victim.attempt.begun_ms
    # Cluster time advances only with decisions, and fencing can take minutes.
    late_ms = max(0, begun_ms + fact.took_ms - state.now_ms)
    domain = end_attempt(
        _update_fence_device_failures(state, fact.victim, sender, fact.runs, late_ms),
        attempt,
        by=sender,
        fenced=fact.fenced,
        text=fact.text,
        now_ms=state.now_ms + late_ms,
        runs=fact.runs,
        waited=membership.list_services_awaiting_fencing(state, fact.victim),
        now_s=state.wall_s + late_ms // 1000,
        giving_back=fact.giving_back,
        deferral=fact.deferral,
    )
    removed = state.fence.victim(fact.victim) is not None and domain.victim(fact.victim) is None
    state = replace(state, fence=domain)
    if not removed:
        return state
    return membership.reevaluate_placement(
        membership.remove_departed_node(state, fact.victim, ReasonCode.OWNER_FENCED(), how="agent")
    )


def _update_fence_device_failures(
    state: ClusterState, victim: NodeId, by: NodeId, runs: tuple[AgentRun, ...], late_ms: int = 0
) -> fencing.FenceDomain:
    """Return the fence domain with its device failures updated from the results of real fence agent runs."""
    fence = state.fence
    failures = update_device_failures(
        fence.device_failures,
        victim,
        by,
        runs,
        now_s=state.wall_s + late_ms // 1000,
        round=fence.checks_asked,
    )
    return fence if failures == fence.device_failures else replace(fence, device_failures=failures)


def _apply_manual_fence_ack(state: ClusterState, proposal: cluster_proposal.Override) -> ClusterState:
    if state.fence.victim(proposal.victim) is None:
        text = ReasonCode.NOT_A_VICTIM(node=state.name_of(proposal.victim))
        return finish_request(state, proposal.request, Code.INVALID, text=text)
    asker = next((r.asked_by for r in state.requests if r.id == proposal.request), None)
    because = ReasonCode.OWNER_DECLARED_OFF()
    state = membership.remove_departed_node(state, proposal.victim, because, how="override", by=asker)
    return finish_request(membership.reevaluate_placement(state), proposal.request, Code.SUCCESS)


def _apply_operator_fence_request(
    state: ClusterState, proposal: cluster_proposal.AcceptFencing
) -> ClusterState:
    request = next((r for r in state.requests if r.id == proposal.request), None)
    if isinstance(request, FenceIntentRequest):
        text = find_fencing_obstacle(state, request)
        if text:
            return finish_request(state, request.id, Code.INVALID, text=text)
        return finish_request(begin_requested_fencing(state, request), request.id, Code.SUCCESS)
    if isinstance(request, FencedRequest):
        state = replace(
            state, fence=_update_fence_device_failures(state, request.victim, request.asked_by, request.runs)
        )
        state = record_device_evidence(state, request.evidence)
        state = record_drill_result(state, request.victim, request.drill_result)
        return finish_request(finish_requested_fencing(state, request), request.id, Code.SUCCESS)
    return state


def find_fencing_obstacle(state: ClusterState, request: FenceIntentRequest) -> Reason:
    """Return why an operator must not fence the node now, or NO_REASON if it is allowed."""
    name = state.name_of(request.victim)
    asker = state.member(request.asked_by)
    if asker is None or asker.incarnation != request.asker or asker.status is not MemberStatus.ONLINE:
        return ReasonCode.REQUESTER_INACTIVE(node=state.name_of(request.asked_by))
    other = find_running_fence_request(state.fence.cuts, request.victim, request.incarnation)
    if other is not None:
        return ReasonCode.ALREADY_FENCING(node=name, name=state.name_of(other.by))
    if request.drill and membership.may_still_run_services(state, request.victim):
        return ReasonCode.DRILL_NEEDS_DRAIN(node=name)
    if request.drill:
        return explain_quorum_loss_by_drill(state, request.victim)
    return NO_REASON


def begin_requested_fencing(state: ClusterState, request: FenceIntentRequest) -> ClusterState:
    """Record that an operator is fencing a node. Its loss is attributed to the operator, and no other node fences it."""
    cut = Cut(
        nodeid=request.victim,
        incarnation=request.incarnation,
        by=request.asked_by,
        because=request.because,
        drill=request.drill,
        method=request.method if state.protocol >= METHOD_DRILLS_SINCE else 0,
    )
    return replace(state, fence=begin_operator_fencing(state.fence, cut, state.now_ms))


def finish_requested_fencing(state: ClusterState, request: FencedRequest) -> ClusterState:
    """Apply the result of an operator's fencing.

    After a success, a victim counts as fenced immediately, and a member as soon as its loss is detected.
    """
    begun = find_running_fence_request(state.fence.cuts, request.victim, request.incarnation)
    failure = (request.text or "failed") if request.failed else ""
    domain = end_operator_fencing(state.fence, request.victim, request.asked_by, failure)
    state = replace(state, fence=domain)
    if request.failed:
        return state
    member, victim = state.member(request.victim), domain.victim(request.victim)
    cut = Cut(
        nodeid=request.victim,
        incarnation=request.incarnation,
        by=request.asked_by,
        because=request.because,
        drill=begun is not None and begun.drill,
        until_ms=state.now_ms + REQUEST_EXPIRY_MS,
        text=request.text,
        runs=request.runs,
    )
    if member is not None and member.incarnation == request.incarnation:
        return replace(state, fence=replace(domain, cuts=add_fence_request(domain.cuts, cut, state.now_ms)))
    if member is None and victim is not None and victim.incarnation == request.incarnation:
        return membership.reevaluate_placement(membership.remove_node_fenced_on_request(state, cut))
    return replace(state, fence=record_operator_agent_runs(domain, cut))
