"""Lets the services of nodes with watchdog fencing stop before a planned departure takes their quorum away.

Without quorum, such a node gets no lease, and is reset within about half a minute, however long its services need to stop.
A leaving node that runs nothing any more is *ready*. The others *remain*, for now. Two rules apply:

1. If the remaining members would have no quorum, all of them stop their services now, as they would have to anyway.
2. A ready node stays while a remaining member is stopping services for a departure, and needs the ready nodes' votes.

Both count every ready node as gone, and read only the replicated state. So of two nodes that become ready at about the
same time, the later one in the log sees the other, and they cannot both take the last spare vote.

Example: a, b and c are shut down, a few seconds apart, and c runs a database. a is ready at once, and leaves. When b is
ready, only c remains, so c stops the database, whether or not its own shutdown has begun. b leaves after that stop.
"""

from standfast.cluster.forecast.redundancy import find_nodes_with_warning
from standfast.cluster.modes import expects_failovers
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.ids import NodeId
from standfast.membership.quorum import MembersChanged, apply_quorum_event
from standfast.membership.votes import count_device_votes
from standfast.services.state.record import ServiceState
from standfast.wire.health import Check
from standfast.wire.protocol_versions import ORDERLY_QUORUM_END_SINCE


def is_quorum_ending(state: ClusterState) -> bool:
    """Return True if members with watchdog fencing are certain to lose quorum when the ready nodes leave."""
    remaining, messaging = _list_endangered_members(state), state.config.messaging
    if not remaining or state.protocol < ORDERLY_QUORUM_END_SINCE:
        return False
    if messaging.auto_tie_breaker or messaging.last_man_standing:
        return False
    if find_nodes_with_warning(state, Check.QUORUM_DEVICE).issuperset(member.nodeid for member in remaining):
        return True  # the quorum server has gone down first
    votes, device_votes = dict(state.ballot.table.votes), count_device_votes(state.config)
    own_votes = sum(votes.get(member.nodeid, 0) for member in remaining)
    return 2 * (own_votes + device_votes) <= sum(votes.values()) + device_votes or not device_votes


def list_nodes_needing_votes(state: ClusterState) -> list[NodeId]:
    """Return the members for whose stops the ready nodes wait. A quorum device may be shutting down too."""
    is_ending = is_quorum_ending(state)
    stopping = {
        nodeid
        for record in state.services
        if record.state not in (ServiceState.FAILED, ServiceState.DISABLED)  # these wait for an operator
        for nodeid in record.may_run_on
    }
    return [
        member.nodeid
        for member in _list_endangered_members(state)
        if member.status is MemberStatus.ONLINE
        and member.nodeid in stopping
        and (member.leaving or is_ending)
    ]


def _list_endangered_members(state: ClusterState) -> list[Member]:
    """Return the remaining members if their own votes are no quorum and one has watchdog fencing; otherwise none."""
    if not any(member.leaving for member in state.members) or not expects_failovers(state):
        return []
    if any(member.removing for member in state.members):  # the quorum is lowered first
        return []
    remaining = [member for member in state.members if not _is_ready(state, member)]
    nodeids = tuple(member.nodeid for member in remaining)
    if (
        len(remaining) == len(state.members)
        or apply_quorum_event(state.ballot, MembersChanged(nodeids)).quorate
    ):
        return []
    return remaining if any(is_fenced_by_watchdog(state.config, nodeid) for nodeid in nodeids) else []


def _is_ready(state: ClusterState, member: Member) -> bool:
    # A node with shared storage may still need another node's export.
    if not member.leaving or member.uses_dlm:
        return False
    return not any(member.nodeid in record.may_run_on for record in state.services)
