"""Decides when a failed instance has recovered: its outage ends when it answers, and its probation when it stays up."""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.services.endpoints import list_endpoint_statuses
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.ids import ServiceName
from standfast.services.instance_index import index_endpoints, index_instances
from standfast.services.state.probation import end_probation
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.state.sorted_records import make_earliest_time_finder, upsert_record


def _get_probation_end_ms(record: ServiceRecord) -> int | None:
    if record.failing_since_ms is None or record.state is not ServiceState.STARTED or record.intent:
        return None
    return max(1, record.stable_at_ms or 0)  # a restored time may precede the new cluster's time


find_next_probation_end_ms = make_earliest_time_finder(_get_probation_end_ms)


def list_stable_instances(state: ClusterState, now_ms: int) -> list[ServiceRecord]:
    """Return the instances on probation that have stayed up. One that is still warming up has not."""
    first_ms = find_next_probation_end_ms(state.services, 0)
    if first_ms is None or first_ms > now_ms:
        return []
    return [
        record
        for record in state.services
        if 0 < (_get_probation_end_ms(record) or 0) <= now_ms
        and not any(one.is_pending for one in list_endpoint_statuses(state, record))
    ]


def end_due_probations(state: ClusterState) -> ClusterState:
    """Return the state without the probations of the instances that have stayed up."""
    for record in list_stable_instances(state, state.now_ms):
        state = replace(state, services=upsert_record(state.services, end_probation(record)))
    return state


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
        return any(one.is_pending for one in endpoints)
    return record.early_exits > 0


def is_warming_up(state: ClusterState, record: ServiceRecord, time_s: int) -> bool:
    """Return True if a started instance is not yet known to serve, and still has time. `time_s` is Unix time."""
    if record.frozen or record.owner is None or state.maintenance is not None:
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
    running_s = time_s - record.transition_s - record.start_ms // 1000
    return running_s <= max(one.startup_wait_s for one in endpoints) and any(
        one.is_pending for one in list_endpoint_statuses(state, record)
    )


def _is_serving(state: ClusterState, record: ServiceRecord) -> bool:
    """Return True if a started instance's endpoints answer. An agent with roles has asked its server itself."""
    if endpoints := list_endpoint_statuses(state, record):
        return not any(one.is_pending or one.is_outage for one in endpoints)
    service = index_instances(state.config).get(record.name)
    return service is not None and service.clone is not None and service.clone.primaries > 0
