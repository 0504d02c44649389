"""Activates a configuration that every member has staged, either immediately or after a full cluster stop.

Part of `apply`.
"""

from msgspec.structs import replace

from standfast.cluster import leaving
from standfast.cluster.config import rollback, staging
from standfast.cluster.config.plan_staleness import compute_plan_fingerprint
from standfast.cluster.config.renames import find_renames
from standfast.cluster.entry import ConfigWritten
from standfast.cluster.fencing.distrusted_devices import record_distrusted_outlets
from standfast.cluster.fencing.fence_delays import apply_new_fence_delays
from standfast.cluster.fencing.method_drills import forget_outdated_drills
from standfast.cluster.fencing.service_release import revoke_releases
from standfast.cluster.modes import StopPhase, get_stop_phase
from standfast.cluster.proposal import ActivateConfig, BeginHalt, FinishDistribution
from standfast.cluster.replication.feature_level import find_config_feature_level
from standfast.cluster.replication.initial_state import create_service_records
from standfast.cluster.services.probation_end import mark_restarting_changes
from standfast.cluster.services.service_order import get_dependency_graph
from standfast.cluster.state import (
    OUTCOMES_MAX,
    ClusterState,
    ConfigRequest,
    Distribution,
    Halt,
    HaltRequest,
    Outcome,
    finish_request,
)
from standfast.cluster.store.lone_updates import clear_written_updates
from standfast.cluster.store.renamed_services import carry_over_decisions
from standfast.cluster.store.stored_nodes import mark_nodes_for_removal
from standfast.conf.model import Cluster
from standfast.fencing.device_checks import record_device_changes
from standfast.ids import NodeId
from standfast.membership.quorum import VoteTableChanged, apply_quorum_event
from standfast.membership.votes import build_vote_table
from standfast.services.dependencies import list_removed_edges
from standfast.services.instance_index import index_instances
from standfast.services.state.definition_changes import (
    DefinitionChanges,
    carry_over_failures,
    carry_over_pause,
    compare_definitions,
    is_follower,
)
from standfast.services.state.handover import mark_config_handovers
from standfast.services.state.interruption import mark_interrupting_changes
from standfast.services.state.nested_guests import (
    find_newly_nested_guests,
)
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.restart_needed import resolve_definitions
from standfast.wire.operations import Code
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def activate_config(state: ClusterState, proposal: ActivateConfig) -> ClusterState:
    """Activate a proposed configuration, unless a member has not staged it or its plan is outdated."""
    request = next((r for r in state.requests if r.id == proposal.request), None)
    if (
        not isinstance(request, ConfigRequest)
        or request.cluster.config_version <= state.config.config_version
    ):
        return state
    if not staging.is_staged_on_all_members(state, request.id):
        return state  # a node has joined since the proposal
    if (level := find_config_feature_level(request.cluster).level) > state.protocol:
        text = ReasonCode.CONFIG_NEEDS_PROTOCOL(version=level)
        return finish_request(
            replace(state, staging=None), request.id, Code.FAIL, text=text, reason="invalid"
        )
    if request.plan and request.plan != compute_plan_fingerprint(state):
        return finish_request(
            replace(state, staging=None), request.id, Code.FAIL, text=ReasonCode.STALE_PLAN(), reason="moved"
        )
    old, new = state.config, request.cluster
    kept = {node.nodeid for node in new.nodes}
    table = replace(build_vote_table(new), leaving=state.ballot.leaving)
    changes = compare_definitions(old, new)
    active = replace(
        _prepare_fence_records(state, new),
        config=new,
        ballot=apply_quorum_event(state.ballot, VoteTableChanged(table)),
        document=request.document,
        services=_update_service_records(state, new, changes),
        estranged=_list_estranged_nodes(state, kept),
        halt=state.halt and replace(state.halt, version=new.config_version, document=request.document),
        drained=tuple(d for d in state.drained if d.nodeid in kept),
        staging=None,
        awaited_configs=tuple(n for n in state.awaited_configs or () if n != request.asked_by)
        if request.is_startup_offer
        else None,
        requests=tuple(r for r in state.requests if r.id != request.id),
        distribution=Distribution(
            version=new.config_version,
            old_version=old.config_version,
            request=request.id,
            asked_by=request.asked_by,
            deadline_ms=state.now_ms + staging.WRITE_MS_MAX,
            waiting=tuple(m.nodeid for m in state.members),
        ),
    )
    device_changes = record_device_changes(state.fence.device_changes, old, new)
    active = replace(active, fence=replace(active.fence, device_changes=device_changes))
    active = _carry_over_state(state, revoke_releases(active, changes.redefined), changes, request.restores)
    return (
        active if new.fence_daemon == old.fence_daemon else apply_new_fence_delays(active, old.fence_daemon)
    )


def _prepare_fence_records(state: ClusterState, new: Cluster) -> ClusterState:
    """Update what is stored about the fence devices, while their old settings are still known."""
    return forget_outdated_drills(record_distrusted_outlets(state), new)


def _list_estranged_nodes(state: ClusterState, kept: set[NodeId]) -> tuple[tuple[NodeId, str], ...]:
    """Return the ids and names of the present and former nodes that a new configuration does not keep."""
    return tuple(
        sorted(
            {
                *((n, name) for n, name in state.estranged if n not in kept),
                *((node.nodeid, node.name) for node in state.config.nodes if node.nodeid not in kept),
            }
        )
    )


def _carry_over_state(
    old: ClusterState, new: ClusterState, changes: DefinitionChanges, restores: int
) -> ClusterState:
    """Carry the stop order and operators' decisions over to a new configuration, which may restore a version."""
    new, renames = _carry_over_order(old, new, changes), find_renames(old.config, new.config)
    new = rollback.restore_rollback_point(
        rollback.cancel_reverted_changes(old, new, changes), restores, changes
    )
    new = replace(new, rollback_point=rollback.build_rollback_point(old, new, changes, renames))
    return carry_over_decisions(mark_restarting_changes(old, new, changes), renames)


def _carry_over_order(old: ClusterState, new: ClusterState, changes: DefinitionChanges) -> ClusterState:
    """Record what the stop order needs from the old configuration: rules of removed services, and what restarts."""
    removed = {record.name for record in new.services if record.removed and record.may_run_on}
    new = replace(new, removed_edges=list_removed_edges(get_dependency_graph(old), removed))
    notified = (
        name
        for name, service in index_instances(new.config).items()
        if service.clone and service.clone.notify
    )
    if not (needed := {*get_dependency_graph(new).dependents, *notified}):
        return new
    return replace(new, services=mark_interrupting_changes(new.services, changes, needed))


def begin_full_cluster_stop(state: ClusterState, proposal: BeginHalt) -> ClusterState:
    """Begin a full cluster stop: the members write the staged configuration for their next start, and then leave."""
    request = next((r for r in state.requests if r.id == proposal.request), None)
    if not isinstance(request, HaltRequest) or not staging.is_staged_on_all_members(state, request.id):
        return state
    version = request.cluster.config_version
    halting = replace(
        mark_nodes_for_removal(_prepare_fence_records(state, request.cluster), request.cluster),
        staging=None,
        halt=Halt(version=version, document=request.document, asked_by=request.asked_by),
        requests=tuple(r for r in state.requests if r.id != request.id),
        distribution=Distribution(
            version=version,
            old_version=state.config.config_version,
            request=request.id,
            asked_by=request.asked_by,
            deadline_ms=state.now_ms + staging.WRITE_MS_MAX,
            waiting=tuple(m.nodeid for m in state.members),
        ),
    )
    return carry_over_decisions(halting, find_renames(state.config, request.cluster))


def describe_handover_conflict(state: ClusterState, new: Cluster) -> Reason:
    """Return why a new configuration cannot move resources between running services, if it cannot."""
    after = resolve_definitions(new.rm)
    if guests := find_newly_nested_guests(state.services, after):
        return ReasonCode.GUEST_WOULD_RUN_TWICE(names=" and ".join(guests))
    return NO_REASON


def _update_service_records(
    state: ClusterState, new: Cluster, changes: DefinitionChanges
) -> tuple[ServiceRecord, ...]:
    """Return the service records for a new configuration, with new services added and changed or removed ones marked."""
    before, after = changes.before, changes.after
    records: list[ServiceRecord] = []
    for record in state.services:
        if record.name not in after:
            old = index_instances(state.config).get(record.name)
            records.append(
                replace(record, removed=True, last_demand=old.demand if old else record.last_demand)
            )
            continue
        records.append(
            replace(
                carry_over_pause(record, changes, new.config_version),
                removed=False,
                last_demand=(),
                definition=new.config_version if record.name in changes.redefined else record.definition,
                parked=False,
                retry_at_ms=None,
            )
        )
    known = {record.name for record in records}
    # A new service may have been started manually, so each member stops it once. A victim may also have learned of the
    # service before it was lost, or may be deciding on its own in two-node mode.
    nodes = {m.nodeid for m in state.members} | {victim.nodeid for victim in state.fence.victims}
    added = create_service_records(new, may_run_on=tuple(sorted(nodes)))
    if pins := {
        record.name: record.pinned_to for record in added if record.pinned_to
    }:  # a node ID may be new
        records = [replace(r, pinned_to=pins[r.name]) if r.name in pins else r for r in records]
    records.extend(record for record in added if record.name not in known)
    records = [r if r.removed else _update_failures(r, state, new, changes) for r in records]
    records.sort(key=lambda record: record.name)
    return mark_config_handovers(state.services, records, before, after, new.config_version)


def _update_failures(
    record: ServiceRecord, state: ClusterState, new: Cluster, changes: DefinitionChanges
) -> ServiceRecord:
    """Return the record of a configured instance with what its failures mean under the new configuration."""
    service = index_instances(new)[record.name]
    if record.name in changes.redefined:
        return carry_over_failures(record, changes, service)
    is_new_follower = is_follower(service) and not is_follower(index_instances(state.config)[record.name])
    is_running = record.state is ServiceState.STARTED
    return replace(record, is_unproven=True) if is_new_follower and not is_running else record


def apply_config_written(state: ClusterState, fact: ConfigWritten, sender: NodeId) -> ClusterState:
    """Apply a member's report that it has written the configuration file, or has failed to."""
    if fact.ok:
        state = clear_written_updates(state, sender, fact.version)
    distribution = state.distribution
    if distribution is None or distribution.version != fact.version or sender not in distribution.waiting:
        return state
    failures = tuple((n, text) for n, text in distribution.failures if n != sender)
    if fact.ok:
        waiting = tuple(n for n in distribution.waiting if n != sender)
        written = tuple(sorted((*distribution.written, sender)))
        done = replace(distribution, waiting=waiting, written=written, failures=failures)
        return replace(state, distribution=done)
    failures = tuple(sorted((*failures, (sender, fact.text))))
    return replace(state, distribution=replace(distribution, failures=failures))


def finish_config_distribution(state: ClusterState, proposal: FinishDistribution) -> ClusterState:
    """Answer the configuration request, naming any members that failed to write the file."""
    distribution = state.distribution
    if distribution is None or distribution.version != proposal.version:
        return state
    answered = {n for n, _ in proposal.failed}
    if any(nodeid not in answered for nodeid in distribution.waiting):
        return state  # a node has joined since the proposal
    failed = ", ".join(f"{state.name_of(n)}: {text}" for n, text in proposal.failed)
    outcome = Outcome(
        request=distribution.request,
        asked_by=distribution.asked_by,
        code=Code.FAIL if failed else Code.SUCCESS,
        text=ReasonCode.TEXT(text=failed),
        reason="not-written" if failed else "",
        old_version=distribution.old_version,
        new_version=distribution.version,
    )
    state = replace(state, distribution=None, outcomes=(*state.outcomes, outcome)[-OUTCOMES_MAX:])
    if get_stop_phase(state) is not StopPhase.PREPARING:
        return state
    return leaving.proceed_or_cancel_cluster_stop(state, proceed=not failed)
