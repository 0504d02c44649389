"""Finds the services that an impaired member keeps from working on a healthy one, and that its fencing would free."""

from msgspec.structs import replace

from standfast.cluster.impairment import describe_blocked_move, index_impairments, list_blocked_moves
from standfast.cluster.replicas.availability import find_missing_successor
from standfast.cluster.replicas.clone_view import CloneView, index_replicated_clones
from standfast.cluster.replicas.replica_set import ReplicationRecord
from standfast.cluster.services.endpoint_recovery import is_interrupted_by_endpoint
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, Member
from standfast.cluster.store.fencing_limit import find_caused_fencing
from standfast.cluster.store.store_replication import is_store_durable
from standfast.conf.model import Recovery
from standfast.conf.policy_model import ReplicationPolicy
from standfast.services.scheduler.placement import evaluate_nodes
from standfast.services.state.record import Goal
from standfast.wire.health import Check
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def find_blocked_service(state: ClusterState, member: Member) -> Reason:
    """Return which service the member blocks, or NO_REASON. A primary without a successor protects its node."""
    because = _find_blocked_move(state, member) or _find_blocked_primary(state, member)
    return NO_REASON if because and find_missing_successor(state, member.nodeid) else because


def _find_blocked_move(state: ClusterState, member: Member) -> Reason:
    """Look for a stop that the member cannot run, of a service that a healthy and ready node would then start."""
    if not (blocked := list_blocked_moves(state, member)):
        return NO_REASON
    placement = build_scheduler_context(state, state.now_ms).placement
    others = [nodeid for nodeid in placement.online if nodeid != member.nodeid]
    for record in blocked:
        service = placement.services.get(record.name)
        if (
            not service
            or is_interrupted_by_endpoint(state, record.name)
            or find_caused_fencing(state, record.name)
        ):
            continue
        if service.recovery is Recovery.DISABLE and (
            record.intent is None or record.intent.goal is Goal.RECOVER
        ):
            continue
        verdicts = evaluate_nodes(service, record, placement, others)
        if any(one.score and not (one.is_impaired or one.not_ready) for one in verdicts):
            return describe_blocked_move(record.name)
    return NO_REASON


def _find_blocked_primary(state: ClusterState, member: Member) -> Reason:
    """Look for a promotion, or the release of a synchronous standby, that waits only for the member's failed or full disk.

    With two nodes or a quorum device, every member must store a replication record before it takes effect.
    """
    checks = {one.check for one in member.remarks}
    has_failed = Check.DISK_FAILURE in checks
    if not has_failed and not (member.store_error and Check.DISK_SPACE in checks):
        return NO_REASON
    without = replace(state, members=tuple(one for one in state.members if one is not member))
    impaired = {state.name_of(nodeid) for nodeid in index_impairments(state)}
    for name in index_replicated_clones(state.config):
        replicas, view = state.replicas.get(name), CloneView(state, name)
        if replicas is None or replicas.is_durable or not is_store_durable(without, replicas.store_index):
            continue
        if replicas.record and _would_serve_without(
            state.name_of(member.nodeid), replicas.record, view, impaired
        ):
            return ReasonCode.TEXT(
                text=f"its {'failed' if has_failed else 'full'} disk blocked the primary of {name}"
            )
    return NO_REASON


def _would_serve_without(node: str, record: ReplicationRecord, view: CloneView, impaired: set[str]) -> bool:
    """Return True if writes wait for this unstored record, and an unimpaired copy would accept them without `node`."""
    healthy = set(view.running) - impaired
    if record.primary.node != view.owner:
        return False
    if view.owner == node:  # it was elected, but cannot be promoted
        has_successor = record.guaranteed > 0 and all(one.node in healthy for one in record.standbys)
        return view.is_promoting and has_successor
    is_degrading = view.settings.policy is ReplicationPolicy.DEGRADE and not (
        record.wait_for or record.is_sole
    )
    return view.owner in healthy and (view.is_promoting or (view.is_promoted and is_degrading))
