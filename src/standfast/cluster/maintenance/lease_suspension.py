"""Disarms the watchdog leases in maintenance mode, so that work on the network resets no node.

The stored record of the mode says whether the leases are DISARMED or REARMING. Its states follow in this order:

    no mode  --on-->  DISARMED  --off-->  REARMING  --every member is armed-->  no mode

Invariant: while a node may be disarmed, every quorate partition has one of these two records, and no wait counts as a
fencing there (`explain_unsafe_wait`).

Why it holds:

1. A node disarms only as an active member that sees DISARMED on the disks of nodes that overlap every quorum
   (`may_disarm`). So no partition can gain quorum without learning of that record or a later one. A daemon without a
   cluster state leaves its watcher as it is.
2. The record is not DISARMED if a wait has begun before the mode (`choose_lease_suspension`).
3. The mode ends only from REARMING, and only when every member has reported its probes for that state. A member does so
   once it has stored REARMING and is armed again (`is_rearming`), so it cannot disarm under the old record any more.
4. The mode does not end while a node is lost, until an operator or a power device has confirmed that it is off.
5. The previous release knows nothing of this. It is not admitted while such a record exists, and the record has no effect
   in a cluster that it has joined nevertheless. That release neither waits for an absent node in the mode, nor ends the
   mode without it.

Example: a, b and c are disarmed, and `maintenance off` is given on a. If c is cut off before it has reported, it may
stay disarmed, but the mode goes on. If it is cut off after its report, the mode may end without its knowledge, but its
lease expires as usual.
"""

from msgspec import UNSET, UnsetType

from standfast.cluster.fencing.lease_quorum import overlaps_every_quorum
from standfast.cluster.node_work import NodeWork
from standfast.cluster.state import ClusterState, Member
from standfast.cluster.store.store_replication import list_store_writers
from standfast.conf.fencing.self_fencing import find_plan, is_fenced_by_watchdog
from standfast.fencing.watchdog_wait import is_being_fenced
from standfast.ids import NodeId
from standfast.wire.control.maintenance import LeaseSuspension
from standfast.wire.protocol_versions import LEASE_SUSPENSION_SINCE


def choose_lease_suspension(state: ClusterState) -> LeaseSuspension | UnsetType:
    """Return what becomes of the leases when the mode begins. Fence disks and plain watchdogs are never disarmed."""
    nodes = [node.nodeid for node in state.config.nodes if is_fenced_by_watchdog(state.config, node.nodeid)]
    if not nodes or state.protocol < LEASE_SUSPENSION_SINCE:
        return UNSET
    for nodeid in nodes:
        plan = find_plan(state.config, nodeid)
        if plan is None or plan.disks or is_being_fenced(state.fence, nodeid):
            return UNSET
    return LeaseSuspension.DISARMED


def get_lease_suspension(state: ClusterState) -> LeaseSuspension | None:
    """Return the state of the suspension, or None if the leases apply as usual."""
    if (
        state.maintenance is None
        or state.maintenance.leases is UNSET
        or state.protocol < LEASE_SUSPENSION_SINCE
    ):
        return None
    return state.maintenance.leases


def may_disarm(state: ClusterState) -> bool:
    """Return True if an active member's watcher may forget its plans."""
    if get_lease_suspension(state) is not LeaseSuspension.DISARMED:
        return False
    if not state.store_index:  # after a cold start, no member has confirmed the founder's store
        return False
    return overlaps_every_quorum(state, list_store_writers(state, state.store_index))


def may_join_unarmed(state: ClusterState) -> bool:
    """Return True if a node need not arm its watchdog to come online: the leases are disarmed, and that is current."""
    if get_lease_suspension(state) is not LeaseSuspension.DISARMED:
        return False
    return overlaps_every_quorum(state, [member.nodeid for member in state.members])


def is_rearming(state: ClusterState, member: Member, own_work: NodeWork) -> bool:
    """Return True if the mode must not end yet, because this node is disarmed or could disarm again."""
    if get_lease_suspension(state) is not LeaseSuspension.REARMING:
        return False
    # After a failed write, the copy of the store in memory still serves the later daemons of this boot.
    if member.store_index < state.store_index and not member.store_error:
        return True
    plan = find_plan(state.config, member.nodeid)
    return plan is not None and plan.digest not in own_work.armed_plans


def find_disarmed_victim(state: ClusterState) -> NodeId | None:
    """Return a lost node that may be disarmed. Even if nothing requires its fencing now, something may later."""
    if get_lease_suspension(state) is None:
        return None
    lost = (victim.nodeid for victim in state.fence.victims if state.member(victim.nodeid) is None)
    return next((nodeid for nodeid in lost if is_fenced_by_watchdog(state.config, nodeid)), None)
