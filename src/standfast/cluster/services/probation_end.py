"""Decides when a failed instance has recovered: its outage ends when it answers, and its probation when it stays up."""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.services.endpoints import list_endpoint_statuses
from standfast.cluster.state import ClusterState
from standfast.ids import ServiceName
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
    """End the outage of each of these instances whose endpoints now answer."""
    for record in filter(None, map(state.service, sorted(names))):
        endpoints = list_endpoint_statuses(state, record) if record.down_since_s else ()
        if endpoints and not any(one.is_pending or one.is_outage for one in endpoints):
            state = replace(state, services=upsert_record(state.services, replace(record, down_since_s=0)))
    return state
