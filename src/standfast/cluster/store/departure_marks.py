"""Marks the nodes that have given up their votes with `node stop --remove`, until they have rejoined.

Watchdog fencing assumes that every quorum contains a node that has granted the victim's last lease. `--remove` breaks
that assumption: the nodes that stay need fewer votes, while the one that has left expects all of them when it boots.

For example, vapp1 and vapp2 leave in this way, and vapp3 then grants its own lease. The two boot while their link to
vapp3 is down. They have a majority of the configured votes, but no wait of theirs would end with a reset of vapp3.

A node therefore stores a mark before the cluster removes its votes, and fence_lease.py does not count the votes of marked
nodes. Meeting another node does not clear the mark, because that one may have been away too. It is cleared in a cluster
that has accounted for every node: each is a member, has been one, or is known to be off. Part of `apply`.
"""

from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.cluster.store.durable_store import DEPARTED, YES, StoredRecord, get_record
from standfast.cluster.store.store_replication import write_record
from standfast.ids import NodeId


def record_departures(before: ClusterState, state: ClusterState) -> ClusterState:
    """Mark the members that are about to give up their votes, and clear the marks of those that have rejoined."""
    is_unchanged = before.members is state.members and before.fence.victims is state.fence.victims
    if is_unchanged and before.protocol == state.protocol:
        return state
    # A victim without an incarnation has been absent since this cluster formed, and may be running apart from it.
    has_seen_all = all(victim.incarnation is not None for victim in state.fence.victims)
    for member in state.members:
        name, is_marked = state.name_of(member.nodeid), has_departure_mark(state, member.nodeid)
        if member.removing or member.nodeid in state.ballot.leaving:
            if not is_marked:
                state = write_record(state, StoredRecord(DEPARTED, name, permanent=YES))
        elif is_marked and has_seen_all and member.status is MemberStatus.ONLINE:
            state = write_record(state, StoredRecord(DEPARTED, name), confirm=False)
    return state


def has_departure_mark(state: ClusterState, nodeid: NodeId) -> bool:
    """Return True if a node has given up its votes, and has not rejoined the nodes that continued without them."""
    return bool(get_record(state.store, DEPARTED, state.name_of(nodeid)).value)


def is_storing_mark(state: ClusterState, member: Member) -> bool:
    """Return True while a leaving member's mark may not have reached its disk. A failed write ends the wait."""
    is_behind = member.store_index < state.store_index and not member.store_error
    return is_behind and has_departure_mark(state, member.nodeid)
