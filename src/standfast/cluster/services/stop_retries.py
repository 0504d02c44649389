"""Repeats a failed stop with a backoff, so that a service recovers once the cause has gone.

The retry is local work. The record stays failed until the node reports a complete stop, and then continues as after a
fencing of that node.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import requires_fencing
from standfast.cluster.fencing.offline_nodes import FAILED_STOP, list_unstopped_services
from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.modes import may_take_initiative
from standfast.cluster.node_work import NodeWork, put_service_work
from standfast.cluster.state import ClusterState
from standfast.conf.policy_model import OnFail
from standfast.ids import NodeId, ServiceName
from standfast.services.instance_index import index_instances
from standfast.services.state.on_fail import BLOCKED_STOP, is_left_untouched, uses_file_server
from standfast.services.state.proposal import CleanupFailed, ProbeDelayed
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.services.work.tasks import StopService
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

STOP_RETRY_MS = 30_000  # the first delay, which doubles with each retry
STOP_RETRY_MS_MAX = 300_000


def update_stop_retries(own_work: NodeWork, names: Iterable[ServiceName], local_ms: int) -> NodeWork:
    """Start the delay of each failed stop that has none, and mark those whose delay has ended as due."""
    deadlines = {}
    for work in map(own_work.get_service, names):
        if work.phase is not Phase.BROKEN or work.is_retry_due:
            continue
        delay_ms = min(2 * work.retry_delay_ms or STOP_RETRY_MS, STOP_RETRY_MS_MAX)
        deadline_ms = own_work.stop_again_ms.get(work.name, local_ms + delay_ms)
        if deadline_ms > local_ms:
            deadlines[work.name] = deadline_ms
        else:
            own_work = put_service_work(own_work, replace(work, is_retry_due=True, retry_delay_ms=delay_ms))
    return own_work if deadlines == own_work.stop_again_ms else replace(own_work, stop_again_ms=deadlines)


def report_second_instance(
    failure: CleanupFailed, state: ClusterState, me: NodeId
) -> CleanupFailed | ProbeDelayed:
    """Return the report for a failed stop. `CleanupFailed` leaves no trace while another node owns the service."""
    record = state.service(failure.service)
    if record is None or record.owner is None or requires_fencing(state.config, record.name):
        return failure
    if me not in record.may_run_on or (me, FAILED_STOP) in record.delays:
        return failure
    return ProbeDelayed(service=record.name, generation=record.generation, text=FAILED_STOP)


def report_blocked_stop(
    record: ServiceRecord | None, work: ServiceWork, state: ClusterState, me: NodeId, protocol: int
) -> ProbeDelayed | None:
    """Return a report if the record of a failed service does not say whether this node's latest stop was blocked.

    A service with a file server counts as blocked only from its second retry. The other nodes have then checked their
    readiness since the server fell silent.
    """
    if record is None or work.phase is not Phase.BROKEN or protocol < SAFE_DEFAULTS_SINCE:
        return None
    if record.state is not ServiceState.FAILED or me not in record.may_run_on:
        return None
    is_early = work.retry_delay_ms < 2 * STOP_RETRY_MS
    is_blocked = work.is_blocked and not (is_early and uses_file_server(state.config, record.name))
    if is_blocked == ((me, BLOCKED_STOP) in record.delays):
        return None
    text = BLOCKED_STOP if is_blocked else FAILED_STOP
    return ProbeDelayed(service=record.name, generation=record.generation, text=text)


def retry_failed_stop(
    record: ServiceRecord | None, work: ServiceWork, state: ClusterState, me: NodeId
) -> StopService | None:
    """Return the stop for a due retry, unless an operator has blocked, disabled, frozen or locked the service."""
    if record is None or record.state is ServiceState.DISABLED:
        return None
    has_failed = record.state is ServiceState.FAILED and record.failed_stop is not None
    is_stuck = (member := state.member(me)) is not None and record.name in member.stuck_stops
    if not (has_failed or is_stuck) and record.name not in list_unstopped_services(state, me):
        return None
    if work.phase is not Phase.BROKEN or record.intent is not None or not may_take_initiative(state, record):
        return None
    if me in list_active_marks(state):  # node maintenance does not freeze a failed service
        return None
    service = index_instances(state.config).get(record.name)
    if is_left_untouched(record, me) or (service is not None and service.on_fail is OnFail.BLOCK):
        return None
    return StopService(service=record.name, generation=record.generation, because="its last stop failed")
