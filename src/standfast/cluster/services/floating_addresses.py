"""The rules for the virtual IPs of a service with requires=quorum, which an unfenced node may still have.

Pure. See "When another machine has the address" in docs/workloads/virtual-ip.md.
"""

from enum import Enum, auto

from msgspec.structs import replace

from standfast.cluster.health_entries import Remark
from standfast.cluster.replication.replica import Session
from standfast.cluster.replication.two_node_merge import DETECTION_SKEW_MS, is_serving_after_loss
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, NodeMaintenanceRequest, finish_request
from standfast.conf.model import Cluster, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_instances
from standfast.services.scheduler.coordinator_decisions import decide_next_step
from standfast.services.state.proposal import ServiceRequest, Stop
from standfast.services.state.record import ServiceRecord, ServiceState, add_possible_host
from standfast.services.state.sorted_records import upsert_record
from standfast.services.state.transitions import mark_gone_from_node, update_state_dependent_fields
from standfast.services.work.reconcile import ServiceWork
from standfast.wire.health import OverdueAction
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode

MERGE_MS_MAX = 5_000  # two nodes meet within this time once their network works again


class ConflictResponse(Enum):
    """What a start does when another machine answers for its address."""

    FAIL = auto()
    WAIT = auto()
    WITHDRAW = auto()  # stop what has started, and return the service to the scheduler without a failure


def choose_conflict_response(state: ClusterState | None, work: ServiceWork) -> ConflictResponse:
    """Return how this node's start of a service responds to an address conflict now.

    The scheduler leaves a starting service alone, so a wait without a time limit must end when it holds something up.
    A start that an operator has requested then fails, because the scheduler would only repeat a withdrawn one.
    """
    if state is None or (record := state.service(work.name)) is None:
        return ConflictResponse.FAIL
    service = index_instances(state.config).get(work.name)
    if state.maintenance is not None and record.owner is None:  # see `cancel_address_waits`
        return ConflictResponse.WITHDRAW
    if service is None or service.requires_fencing or record.state is not ServiceState.STARTING:
        return ConflictResponse.FAIL
    if work.definition == record.definition and not _blocks_other_work(state, record, service):
        return ConflictResponse.WAIT
    is_requested = record.intent is not None and record.intent.request is not None
    return ConflictResponse.FAIL if is_requested else ConflictResponse.WITHDRAW


def answer_waiting_requests(state: ClusterState) -> ClusterState:
    """Fail each request whose start waits for an address, so that it blocks no command. The start keeps waiting."""
    for record, remark in _list_address_waits(state):
        if record.intent is not None and (request := record.intent.request) is not None:
            detached = replace(record, intent=replace(record.intent, request=None))
            state = replace(state, services=upsert_record(state.services, detached))
            text = ReasonCode.AWAITS_ADDRESS(text=remark.text)
            state = finish_request(state, request, Code.FAIL, text=text)
    return state


def cancel_address_waits(state: ClusterState) -> ClusterState:
    """Mark the starts that wait for an address as stopped, because maintenance mode begins.

    Their nodes withdraw them, and remain possible hosts until they have confirmed that after the maintenance.
    """
    state = answer_waiting_requests(state)
    because = ReasonCode.ADDRESS_WAIT_CANCELLED()
    for record, _ in _list_address_waits(state):
        assert record.owner is not None
        stopped = add_possible_host(
            mark_gone_from_node(record, record.owner, because, state.wall_s), record.owner
        )
        state = replace(
            state, services=upsert_record(state.services, update_state_dependent_fields(record, stopped))
        )
    return state


def may_announce(session: Session, name: ServiceName, local_ms: int) -> bool:
    """Return True if this node knows that a service is its own, so that a monitor may announce its addresses.

    A node that resumes after a hang still has the addresses, and its monitors are overdue. Until the view has opened, it
    does not know whose state continues. An announcement would draw the clients away from the node that has replaced it.
    The same holds for one of two nodes that was cut off from its router: its network returns shortly before its peer.
    """
    if session.state is None or not session.opened or not session.quorate or session.evicted:
        return False
    if session.me.probes_network and is_serving_after_loss(session.state, session.me.nodeid):
        is_cut_off = session.connected_view != session.state.begun_view
        was_cut_off = session.connected_ms - session.since_ms > DETECTION_SKEW_MS
        if is_cut_off or (was_cut_off and local_ms < session.connected_ms + MERGE_MS_MAX):
            return False
    record = session.state.service(name)
    return record is not None and record.owner == session.me.nodeid


def index_possible_holders(state: ClusterState, me: NodeId) -> dict[ServiceName, object]:
    """Return a value for each local service with requires=quorum that changes when another holder has stopped it.

    Such a node comes online, restarts its daemon, or reports the stop. The value also changes without a second
    holder, which costs only a needless announcement.
    """
    return {
        name: (
            record.may_run_on,
            [(member.incarnation, member.status, name in member.stuck_stops) for member in state.members],
        )
        for name in _list_quorum_services(state.config)
        if (record := state.service(name)) is not None and record.owner == me
    }


def _list_address_waits(state: ClusterState) -> list[tuple[ServiceRecord, Remark]]:
    """Return the starting services whose owners report that another machine answers, with those reports."""
    return [
        (record, remark)
        for member in state.members
        for remark in member.remarks
        if remark.check == OverdueAction.START
        if (record := state.service(remark.service)) is not None
        if record.state is ServiceState.STARTING and record.owner == member.nodeid
    ]


@cache_by_identity
def _list_quorum_services(config: Cluster) -> list[ServiceName]:
    return [service.name for service in config.rm.services if not service.requires_fencing]


def _blocks_other_work(state: ClusterState, record: ServiceRecord, service: Service) -> bool:
    """Return True if a request waits for a start to end, or if the service would be stopped as soon as it ran."""
    own_request = record.intent and record.intent.request
    for request in state.requests:
        if isinstance(request, NodeMaintenanceRequest):
            return True
        if (
            isinstance(request, ServiceRequest)
            and request.service == record.name
            and request.id != own_request
        ):
            return True
    started = replace(record, state=ServiceState.STARTED, intent=None)
    context = build_scheduler_context(state, state.now_ms)
    return isinstance(decide_next_step(started, service, None, context), Stop)
