"""Finds the started instances whose planned stop an impaired member or a lost node would turn into a lasting outage."""

from collections.abc import Iterator

from standfast.cluster.fencing.service_release import index_stranded_services
from standfast.cluster.impairment import (
    STOPPING_STATES,
    has_failed_disk,
    has_full_disk,
    index_agent_shortages,
    may_fence_impaired_node,
)
from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.state import ClusterState, Member
from standfast.conf.policy_model import ReplicationPolicy
from standfast.ids import ServiceName
from standfast.membership.quorum import is_durable_majority
from standfast.services.dependencies import build_dependency_graph
from standfast.services.state.record import ServiceRecord
from standfast.wire.reasons import Reason, ReasonCode


def index_stop_obstacles(state: ClusterState) -> dict[ServiceName, Reason]:
    """Return the reason for each instance whose stop would wait for a replication record, or strand a dependent.

    A stop that waits for its own node counts if it would keep a dependent on a healthy node stopped meanwhile.
    """
    obstacles = {record.name: reason for record, reason in iter_record_obstacles(state)}
    if shortages := index_agent_shortages(state):
        for name in index_replicated_clones(state.config):
            view = CloneView(state, name)
            if view.role is not None and view.role.owner in shortages:  # only its agent can drop a secondary
                reason = ReasonCode.WRITES_NEED_AGENTS(service=name, cause=shortages[view.role.owner])
                obstacles |= {
                    view.copies[node].name: reason for node in _list_needed_secondaries(state, name, view)
                }
        for record in state.services:
            for other in list_stopping_dependents(state, record):
                if other.owner is not None and other.owner != record.owner and other.owner in shortages:
                    obstacles[record.name] = ReasonCode.DEPENDENT_STOPS_FIRST(
                        service=other.name, cause=shortages[other.owner]
                    )
                elif (
                    record.owner in shortages
                    and other.owner != record.owner
                    and other.state not in STOPPING_STATES
                ):
                    node = state.name_of(record.owner)
                    obstacles[record.name] = ReasonCode.DEPENDENT_STAYS_STOPPED(service=other.name, node=node)
    return obstacles


def list_unmovable_instances(state: ClusterState) -> frozenset[ServiceName]:
    """Return the instances whose stop would leave a running service with requires="quorum" waiting for a fencing."""
    records = filter(None, map(state.service, index_stranded_services(state)))
    stranded = {record.name for record in records if record.owner is not None and state.member(record.owner)}
    return frozenset(
        record.name
        for record in (state.services if stranded else ())
        if record.name in stranded
        or any(dependent.name in stranded for dependent in list_stopping_dependents(state, record))
    )


def iter_record_obstacles(state: ClusterState) -> Iterator[tuple[ServiceRecord, Reason]]:
    """Yield the instances whose stop would block writes, because the next replication record cannot be stored."""
    blocking = _list_blocking_members(state)
    for clone, record in _iter_recorded_instances(state) if blocking else ():
        if not would_stop_cause_fencing(state, record):
            nodes = ", ".join(state.name_of(member.nodeid) for member in blocking)
            yield record, ReasonCode.WRITES_NEED_RECORD(service=clone, nodes=nodes)


def would_stop_cause_fencing(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if the stop needs a replication record that only the owner's disk blocks, so that the owner is fenced."""
    blocking = _list_blocking_members(state)
    return (
        [member.nodeid for member in blocking] == [record.owner]
        and state.ballot.table.arbiter
        and _has_unusable_disk(blocking[0])
        and any(
            other.name == record.name and _has_guarantee(state, clone)
            for clone, other in _iter_recorded_instances(state)
        )
        and may_fence_impaired_node(state, blocking[0].nodeid)
    )


def list_stopping_dependents(state: ClusterState, record: ServiceRecord) -> list[ServiceRecord]:
    """Return the running instances that must stop before this one does, directly or indirectly."""
    dependents = build_dependency_graph(state.config, state.removed_edges).dependents
    found: dict[ServiceName, ServiceRecord] = {}
    pending = [record]
    while pending:
        provider = pending.pop()
        for name, dependency in dependents.get(provider.name, ()):
            other = state.service(name)
            if other is None or other.owner is None or other.frozen or name in found:
                continue
            if dependency.is_local and other.owner != provider.owner:
                continue
            # Any copy of a clone can satisfy a dependency that is not local.
            is_needed = dependency.is_local or provider.pinned_to is None
            if (is_needed and dependency.is_hard) or other.state in STOPPING_STATES:
                found[name] = other
                pending.append(other)
    return list(found.values())


def _list_blocking_members(state: ClusterState) -> list[Member]:
    """Return the members that cannot write the store, if no replication record can become durable without them."""
    if not state.replicas:
        return []
    failed = [member for member in state.members if member.store_error or _has_unusable_disk(member)]
    if not failed or state.ballot.table.arbiter:
        return failed
    others = {member.nodeid for member in state.members} - {member.nodeid for member in failed}
    return [] if is_durable_majority(state.ballot, others) else failed


def _iter_recorded_instances(state: ClusterState) -> Iterator[tuple[ServiceName, ServiceRecord]]:
    """Yield each serving clone with the instances after whose stop it accepts writes only under a new record."""
    for name in index_replicated_clones(state.config):
        replicas, view = state.replicas.get(name), CloneView(state, name)
        if replicas is None or replicas.record is None or view.role is None or not view.is_promoted:
            continue
        yield name, view.role
        needed = _list_needed_secondaries(state, name, view)
        for node in view.running:
            if node == view.owner or node in needed:
                yield name, view.copies[node]


def _list_needed_secondaries(state: ClusterState, clone: ServiceName, view: CloneView) -> list[str]:
    """Return the nodes of the running secondaries without any one of which commits wait until the primary drops it."""
    replicas = state.replicas.get(clone)
    if replicas is None or replicas.record is None or view.settings.policy is not ReplicationPolicy.DEGRADE:
        return []
    awaited = [copy.node for copy in replicas.record.wait_for if copy.node in view.running]
    return awaited if len(awaited) <= replicas.record.wait_count else []


def _has_unusable_disk(member: Member) -> bool:
    """Return True if the member's state disk has failed or is full, even if no write has failed yet."""
    is_full = any(remark.fields and remark.fields.blocks_store for remark in member.remarks)
    return is_full or has_failed_disk(member) or has_full_disk(member)


def _has_guarantee(state: ClusterState, clone: ServiceName) -> bool:
    """Return True if every acknowledged write is on more than one node, so that a fencing loses none."""
    record = state.replicas[clone].record
    return record is not None and record.guaranteed > 0
