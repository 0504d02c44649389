"""Remembers which absent nodes still assume watchdog settings that the members have changed since.

Without a quorum device, every quorum contains a node that has the latest configuration. With one, a node that missed an
update can start alone, and then fences the others by waiting as long as its own file says.

For example, vapp2 is stopped, and vapp1 disables its watchdog. Later vapp1 loses its network and hangs, and vapp2 boots.
It waits for a reset that never comes. So a running member keeps its earlier lease until every node is back
(fence_lease.py). That does not survive its reboot, so the operator must also keep the marked nodes off.

A node that has missed the first lease is marked too: it could run services with no watchdog, and later be fenced by
waiting. Part of `apply`.
"""

from standfast.cluster.state import ClusterState, MemberStatus
from standfast.cluster.store.durable_store import OUTDATED_LEASE, YES, StoredRecord, get_record
from standfast.cluster.store.store_replication import write_record_if_changed
from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.model import Cluster


def record_outdated_leases(before: ClusterState, state: ClusterState) -> ClusterState:
    """Mark the nodes that miss such an update, and clear the marks of those that are online and have stored it."""
    if before.config is not state.config and _changes_witnessed_lease(before.config, state.config):
        for node in state.config.nodes:
            if state.member(node.nodeid) is None:
                state = write_record_if_changed(state, StoredRecord(OUTDATED_LEASE, node.name, permanent=YES))
    if before.members is state.members and before.distribution is state.distribution:
        return state
    for member in state.members if state.distribution is None else ():
        if member.status is MemberStatus.ONLINE:
            state = write_record_if_changed(state, StoredRecord(OUTDATED_LEASE, state.name_of(member.nodeid)))
    return state


def list_nodes_with_outdated_leases(state: ClusterState) -> list[str]:
    """Return the names of the absent nodes that could start alone with other watchdog settings than the members."""
    absent = (node.name for node in state.config.nodes if state.member(node.nodeid) is None)
    return [name for name in absent if get_record(state.store, OUTDATED_LEASE, name).value]


def _changes_witnessed_lease(old: Cluster, new: Cluster) -> bool:
    """Return True if an update adds, changes or removes a lease that the vote of a quorum device can grant."""
    for node in old.nodes:
        plans = {find_plan(old, node.nodeid), find_plan(new, node.nodeid)}
        if len(plans) > 1 and any(plan is not None and plan.witness_lag_ms for plan in plans):
            return True
    return False
