"""Decides when a failed instance has recovered: its outage ends when it answers, and its probation when it stays up."""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.modes import is_managed
from standfast.cluster.services.endpoints import (
    build_endpoint_status,
    judge_endpoints,
    list_endpoint_statuses,
)
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.ids import ServiceName
from standfast.services.dependencies import build_dependency_graph, iter_dependencies, iter_providers
from standfast.services.instance_index import index_endpoints, index_instances
from standfast.services.state.definition_changes import DefinitionChanges
from standfast.services.state.probation import end_probation
from standfast.services.state.proposal import ServiceProposal, Start, Stop
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.state.sorted_records import CACHE_THRESHOLD, make_earliest_time_finder, upsert_record
from standfast.wire.reasons import OWNER_LOST, ReasonCode

_NODE_FAILURES = (ReasonCode.OWNER_FENCED, ReasonCode.OWNER_DECLARED_OFF, ReasonCode.OWNER_REBOOTED)
_RESTARTING_GOALS = (Goal.RESTART, Goal.RELOCATE, Goal.FAILBACK, Goal.RECONFIGURE)


def _get_probation_end_ms(record: ServiceRecord) -> int | None:
    if record.failing_since_ms is None or record.state is not ServiceState.STARTED or record.intent:
        return None
    return max(1, record.stable_at_ms or 0)  # a restored time may precede the new cluster's time


_find_earliest_end_ms = make_earliest_time_finder(_get_probation_end_ms)


def find_next_probation_end_ms(records: tuple[ServiceRecord, ...], after_ms: int) -> int | None:
    """Return the first cluster time after `after_ms` at which a probation ends. Every step calls this."""
    if len(records) < CACHE_THRESHOLD:  # without the cache, each record would cost a call
        records = tuple([record for record in records if record.failing_since_ms is not None])
    return _find_earliest_end_ms(records, after_ms)


def list_stable_instances(state: ClusterState, now_ms: int) -> list[ServiceRecord]:
    """Return the instances on probation that have stayed up. One that is still warming up has not."""
    first_ms = find_next_probation_end_ms(state.services, 0)
    if first_ms is None or first_ms > now_ms:
        return []
    return [
        record
        for record in state.services
        if 0 < (_get_probation_end_ms(record) or 0) <= now_ms
        and not any(endpoint.is_pending for endpoint in list_endpoint_statuses(state, record))
    ]


def end_due_probations(state: ClusterState) -> ClusterState:
    """Return the state without the probations of the instances that have stayed up."""
    for record in list_stable_instances(state, state.now_ms):
        down_since_s = record.down_since_s if _has_endpoint_outage(state, record) else 0
        ended = replace(end_probation(record), down_since_s=down_since_s)
        state = replace(state, services=upsert_record(state.services, ended))
    return state


def keep_outage_open(
    state: ClusterState, before: ServiceRecord, after: ServiceRecord, proposal: ServiceProposal
) -> ServiceRecord:
    """Return the record that a proposal has produced, marked as down if it restarts an instance that was not serving.

    Otherwise the wait for its endpoints' first answer would pass for a planned warm-up, which raises no alarm.
    """
    if before.name not in index_endpoints(state.config):
        return after
    was_down = before.state is ServiceState.FAILED
    if isinstance(proposal, Stop):
        was_down |= before.down_since_s > 0 or _has_endpoint_outage(state, before)
        was_down |= _has_failed_dependency(state, before)
        will_run = proposal.intent.goal in _RESTARTING_GOALS
    elif isinstance(proposal, Start):
        was_down |= _has_lost_its_node(before) and before.pinned_to is None
        will_run = True
    else:
        will_run = after.state is ServiceState.STOPPED and not after.parked
    if not (was_down and will_run):
        return after
    return replace(after, down_since_s=find_outage_start_s(state, before) or state.wall_s)


def mark_restarting_changes(old: ClusterState, new: ClusterState, changes: DefinitionChanges) -> ClusterState:
    """Mark the running services that must warm up again after a change. An outage stays open meanwhile.

    A copy needs no mark, because each step of a rolling change begins its checks again.
    """
    for name in sorted(changes.redefined.intersection(index_endpoints(new.config))):
        before, record = old.service(name), new.service(name)
        if before and record and record.owner and record.pinned_to is None and changes.may_interrupt(name):
            since_s = find_outage_start_s(old, before) or (
                new.wall_s if _has_endpoint_outage(old, before) else 0
            )
            record = replace(record, restart_definition=record.definition, down_since_s=since_s)
            new = replace(new, services=upsert_record(new.services, record))
    return new


def find_outage_start_s(state: ClusterState, record: ServiceRecord) -> int:
    """Return the Unix time since which an instance is down, even if only its endpoints show that; 0 if unknown."""
    starts = (
        # The owner's time is preferred, because an observer may have been cut off long before.
        next((result.since_s for n, result in verdict.results.items() if result and n == record.owner), 0)
        or max(failure.since_s for failure in verdict.failures)
        for verdict in judge_endpoints(state, record)
        if verdict.failures and build_endpoint_status(state, record, verdict).is_outage
    )
    return record.down_since_s or min(starts, default=0)


def is_restarting_in_place(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True while a change restarts an instance's resources, so that its endpoints cannot answer."""
    return record.awaits_restart and is_managed(state, record)


def end_answered_outages(state: ClusterState, names: Iterable[ServiceName]) -> ClusterState:
    """End the outage of each of these instances that is now known to serve."""
    for record in filter(None, map(state.service, sorted(names))):
        if record.down_since_s and record.state is ServiceState.STARTED and _is_serving(state, record):
            state = replace(state, services=upsert_record(state.services, replace(record, down_since_s=0)))
    return state


def is_recovery_unconfirmed(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if an instance has started after a failure, but must still answer or stay up.

    Without an endpoint, the first restart is presumed to work, or every crash would raise an alarm.
    """
    if not record.down_since_s or record.state is not ServiceState.STARTED:
        return False
    if endpoints := list_endpoint_statuses(state, record):
        return any(endpoint.is_pending for endpoint in endpoints)
    return record.early_exits > 0


def is_warming_up(state: ClusterState, record: ServiceRecord, time_s: int) -> bool:
    """Return True if a started instance is not yet known to serve, and still has time. `time_s` is Unix time."""
    if record.owner is None or not is_managed(state, record):
        return False
    if is_recovery_unconfirmed(state, record):
        return True
    endpoints = index_endpoints(state.config).get(record.name)
    if (
        not endpoints
        or (owner := state.member(record.owner)) is None
        or owner.status is not MemberStatus.ONLINE
    ):
        return False
    return _compute_running_s(record, time_s) <= max(
        endpoint.startup_wait_s for endpoint in endpoints
    ) and any(endpoint.is_pending for endpoint in list_endpoint_statuses(state, record))


def list_late_endpoints(state: ClusterState, record: ServiceRecord, time_s: int) -> tuple[str, ...]:
    """Return the endpoints whose first answer is late, although the cluster still waits for it."""
    if not is_warming_up(state, record, time_s):
        return ()
    running_s = _compute_running_s(record, time_s)
    return tuple(
        verdict.endpoint.name
        for verdict in judge_endpoints(state, record)
        if running_s > verdict.endpoint.late_after_s and not any(verdict.results.values())
    )


def _compute_running_s(record: ServiceRecord, time_s: int) -> int:
    return time_s - record.transition_s - record.start_ms // 1000


def _has_failed_dependency(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if an instance cannot keep running because a direct or indirect dependency has failed."""
    graph = build_dependency_graph(state.config, state.removed_edges)
    pending, seen = [record], {record.name}
    while pending:
        dependent = pending.pop()
        service, nodeid = graph.services.get(dependent.name), dependent.owner or dependent.last_owner
        for dependency in iter_dependencies(service) if service else ():
            if not dependency.is_hard or any(
                iter_providers(dependency, nodeid, graph.targets, state.service)
            ):
                continue
            for name in graph.targets.list_instances(dependency.service, dependency.role):
                service_record = state.service(name)
                if (
                    service_record is None
                    or name in seen
                    or (dependency.is_local and service_record.pinned_to not in (None, nodeid))
                ):
                    continue
                if _is_down_after_failure(service_record):
                    return True
                seen.add(name)
                pending.append(service_record)
    return False


def _is_down_after_failure(record: ServiceRecord) -> bool:
    if record.state is ServiceState.STARTING and record.intent == Intent(goal=Goal.START):
        return record.last_owner is not None  # a failover; a planned move stops the dependents first
    is_recovering = record.intent is not None and record.intent.goal is Goal.RECOVER
    return is_recovering or record.state is ServiceState.FAILED or _has_lost_its_node(record)


def _has_lost_its_node(record: ServiceRecord) -> bool:
    return record.because.code in _NODE_FAILURES or record.because == OWNER_LOST


def _has_endpoint_outage(state: ClusterState, record: ServiceRecord) -> bool:
    return any(endpoint.is_outage for endpoint in list_endpoint_statuses(state, record))


def _is_serving(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if a started instance's endpoints answer. An agent with roles has asked its server itself."""
    if endpoints := list_endpoint_statuses(state, record):
        return not any(endpoint.is_pending or endpoint.is_outage for endpoint in endpoints)
    if record.failing_since_ms is None:  # it only awaited an endpoint that has been removed
        return True
    service = index_instances(state.config).get(record.name)
    return service is not None and service.clone is not None and service.clone.primaries > 0
