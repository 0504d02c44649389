"""The one rule for calling an agent with `start` or `recover`."""

from standfast.cluster.impairment import may_restart_in_place
from standfast.cluster.maintenance.requests import forbids_starts
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.participant_events import DlmPhase
from standfast.cluster.replicas.orders import awaits_record
from standfast.cluster.state import MemberStatus, is_epoch_durable
from standfast.cluster.storage.export_order import list_storage_exports
from standfast.ids import ServiceName
from standfast.services.state.record import ServiceState

_RUNNABLE = frozenset({ServiceState.STARTING, ServiceState.STARTED})


def may_start_resources(node: Participant, service: ServiceName) -> bool:
    """Return True if this node is the quorate owner of a service that is to run, and no other node may be running it."""
    state, me = node.session.state, node.session.me
    if state is None or node.ended or not compute_permission(node).may_act:
        return False
    if not is_epoch_durable(state) and not may_restart_in_place(
        state.service(service), state, node.own_work.get_service(service)
    ):
        return False
    if forbids_starts(state) or awaits_record(state, service, me.nodeid):
        return False
    if node.own_work.dlm is DlmPhase.STARTING and service not in list_storage_exports(state.config):
        return False
    member, record = state.member(me.nodeid), state.service(service)
    if member is None or member.incarnation != me.incarnation or member.status is not MemberStatus.ONLINE:
        return False
    return record is not None and record.state in _RUNNABLE and record.is_held_only_by(me.nodeid)
