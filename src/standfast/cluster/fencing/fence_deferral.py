"""Keeps a node that could serve nothing from fencing a node that may be serving.

This check precedes the fence race, and also applies with a quorum device. See docs/operate/fencing.md.
"""

from enum import StrEnum

from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.modes import is_cluster_stopping, is_in_standby
from standfast.cluster.rollout.rollout_drain import find_node_drained_by_rollout
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState
from standfast.conf.instances import is_copy, is_primary
from standfast.fencing.domain import Victim
from standfast.fencing.two_node_race import RaceAction, RaceDecision, RaceHistory
from standfast.ids import NodeId
from standfast.services.scheduler.bans import find_ban
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.health import Remedy, RemedyOperation
from standfast.wire.reasons import EXPULSIONS


class _Cause(StrEnum):
    """Why a node defers fencing, phrased to follow its name. Only the names of the causes are replicated."""

    FULL_STOP = "went down during a full stop"
    MAINTENANCE = "is in maintenance"
    STANDBY = "is in standby"
    LOCKED = "can start nothing while services are locked"
    MANAGER_STOPPED = "can start nothing while rgmanager is stopped"
    EXCLUDED = "can start nothing because of failover domains, bans or freezes"
    PEER_ANSWERS = "has started alone while its peer answers on the network"
    MAY_HAVE_LOST = "may have been fenced by its peer"


def find_fence_deferral(
    state: ClusterState, me: NodeId, nodeid: NodeId, history: RaceHistory, *, is_off: bool
) -> RaceDecision | None:
    """Return why this node does not fence victim `nodeid` on its own, or None if it may.

    `history` is this node's current race history. `is_off` means that the victim's fence device reports it as off.
    A deferral is always safe, because the victim's services stay blocked. It is decided again at each attempt.
    """
    victim = state.fence.victim(nodeid)
    if victim is None or len(state.members) > 1:
        return None
    if history.is_stopping and state.halt is None:
        return _defer(_Cause.FULL_STOP, RemedyOperation.START_CLUSTER)
    if is_off or len(state.config.nodes) != 2 or _is_fencing_needed(state, me, victim):
        return None
    return _explain_inability_to_serve(state, me)


def find_reported_deferral(state: ClusterState, victim: Victim) -> RaceDecision | None:
    """Return the deferral that applies now, if the last attempt on a victim was deferred.

    Only an attempt knows the node's history and the victim's power status.
    """
    if not victim.deferral or not state.members:
        return None
    if victim.deferral in (_Cause.PEER_ANSWERS.name, _Cause.MAY_HAVE_LOST.name):
        return defer_after_start(state, victim, has_answered=victim.deferral == _Cause.PEER_ANSWERS.name)
    history = RaceHistory(is_stopping=victim.deferral == _Cause.FULL_STOP.name)
    return find_fence_deferral(state, state.members[0].nodeid, victim.nodeid, history, is_off=False)


def defer_after_start(state: ClusterState, victim: Victim, *, has_answered: bool) -> RaceDecision:
    """Return the deferral of a node that has just started, and whose peer may be serving."""
    cause = _Cause.PEER_ANSWERS if has_answered else _Cause.MAY_HAVE_LOST
    return _defer(cause, RemedyOperation.FENCE_NODE, state.name_of(victim.nodeid))


def has_fencing_failed(victim: Victim) -> bool:
    """Return True if the last attempt on a victim failed, as opposed to being deferred by this module."""
    return bool(victim.last_failure) and not victim.deferral


def would_defer_fencing(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if this member of a two-node cluster would not fence a peer that runs services."""
    return _explain_inability_to_serve(state, nodeid) is not None


def _is_fencing_needed(state: ClusterState, me: NodeId, victim: Victim) -> bool:
    """Return True if the fencing has a purpose other than a failover.

    That is a full stop or an expulsion to which both nodes agreed, or the recovery of locks from a node without services.
    """
    if is_cluster_stopping(state) or victim.reason.code in EXPULSIONS:
        return True
    return _has_locks(state, me) and not any(
        victim.incarnation is None or r.owner == victim.nodeid for r in state.services
    )


def _explain_inability_to_serve(state: ClusterState, me: NodeId) -> RaceDecision | None:
    """Return a deferral if this node would run no managed service after the fencing."""
    name = state.name_of(me)
    if me in list_active_marks(state):
        return _defer(_Cause.MAINTENANCE, RemedyOperation.END_NODE_MAINTENANCE, name)
    # The standby of a rollout ends by itself when a service has no other node.
    if is_in_standby(state, me) and find_node_drained_by_rollout(state) != me:
        return _defer(_Cause.STANDBY, RemedyOperation.UNSTANDBY, name)
    # A copy needs the fencing only if it may be waiting for a lock of the peer.
    has_locks = _has_locks(state, me)
    if state.locked and not any(r.owner == me and (has_locks or not is_copy(r.name)) for r in state.services):
        return _defer(_Cause.LOCKED, RemedyOperation.UNLOCK)
    # A node without services may be a member only to use shared storage or locks.
    return None if has_locks or state.config.dlm is not None else _explain_exclusion(state, me)


def _explain_exclusion(state: ClusterState, me: NodeId) -> RaceDecision | None:
    """Return a deferral if the peer may be serving, and an operator keeps every service off this node."""
    enabled = [r for r in state.services if r.state is not ServiceState.DISABLED]
    peer = next((nodeid for r in enabled for nodeid in r.may_run_on if nodeid != me), None)
    member, name = state.member(me), state.name_of(me)
    if peer is None or member is None:
        return None
    # A frozen copy cannot be promoted, so it is no reason to power off a primary.
    has_peer_primary = any(r.owner == peer and is_primary(r.name) for r in enabled)
    if any(r.owner == me and not (has_peer_primary and r.frozen and is_copy(r.name)) for r in enabled):
        return None
    if member.manager_stopped:
        # At startup no owner is known, and `service cman start` must fence before rgmanager starts.
        is_serving = any(r.owner == peer for r in enabled)
        return _defer(_Cause.MANAGER_STOPPED, RemedyOperation.START_NODE, name) if is_serving else None
    if _is_any_allowed_on(state, enabled, me):
        return None
    return _defer(_Cause.EXCLUDED, RemedyOperation.FENCE_NODE, state.name_of(peer))


def _is_any_allowed_on(state: ClusterState, records: list[ServiceRecord], me: NodeId) -> bool:
    """Return True unless a freeze, a failover domain or a ban keeps each of the instances off this node."""
    name = state.name_of(me)
    placement = build_scheduler_context(state, state.now_ms).placement

    def may_start(record: ServiceRecord) -> bool:
        service = placement.services.get(record.name)
        if service is None or record.frozen or not record.is_allowed_on(me):
            return False
        domain = placement.domains.get(service.domain or "")
        return (domain is None or domain.allows(name)) and not find_ban(record.name, me, placement.attributes)

    return any(map(may_start, records))


def _has_locks(state: ClusterState, me: NodeId) -> bool:
    member = state.member(me)
    return member is not None and bool(member.uses_dlm or member.uses_locks)


def _defer(cause: _Cause, operation: RemedyOperation, *nodes: str) -> RaceDecision:
    return RaceDecision(
        RaceAction.STAND_BACK, cause.value, remedy=Remedy(operation.value, nodes), deferral=cause.name
    )
