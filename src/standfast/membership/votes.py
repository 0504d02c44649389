"""The vote table for quorum: the votes of the active configuration, plus operators' overrides.

Pure.
"""

from collections.abc import Collection

from msgspec import Struct

from standfast.conf.model import Cluster
from standfast.ids import NodeId


class VoteTable(Struct, frozen=True, kw_only=True):
    """The votes of each configured node, the cluster's expected votes, and two-node mode. Source: cman(5).

    `arbiter` means that something other than votes decides between partitions: fencing in two-node mode, a
    quorum device, the tie-breaker or last_man_standing. The last three fields are runtime overrides: members
    with other expected votes (until they rejoin), members that are leaving permanently, and a lower limit for
    the quorum.
    """

    votes: tuple[tuple[NodeId, int], ...]
    expected_votes: int
    two_node: bool = False
    arbiter: bool = False
    expects: tuple[tuple[NodeId, int], ...] = ()
    leaving: tuple[NodeId, ...] = ()
    quorum_min: int = 0


def build_vote_table(cluster: Cluster) -> VoteTable:
    """Return the vote table of a configuration."""
    votes = tuple((node.nodeid, node.votes) for node in cluster.nodes)
    expected = sum(count for _, count in votes) if cluster.expected_votes is None else cluster.expected_votes
    return VoteTable(
        votes=votes,
        expected_votes=1 if cluster.two_node else expected,
        two_node=cluster.two_node,
        arbiter=allows_minority_quorum(cluster),
    )


def allows_minority_quorum(cluster: Cluster) -> bool:
    """Whether a partition without a majority of the votes can be quorate. Source: votequorum(5),
    corosync-qdevice(8).
    """
    messaging = cluster.messaging
    return (
        cluster.two_node
        or messaging.voting_device is not None
        or messaging.auto_tie_breaker
        or messaging.last_man_standing
    )


def can_start_without(cluster: Cluster, nodes: Collection[NodeId]) -> bool:
    """Whether the other nodes can gain quorum through a tiebreaker, although `nodes` had it.

    For example, two of four nodes can with a quorum server, but one of four cannot unless the device has three votes.
    """
    others = [node.votes for node in cluster.nodes if node.nodeid not in nodes]
    if not others or not allows_minority_quorum(cluster):
        return False
    own = sum(node.votes for node in cluster.nodes) - sum(others)
    return len(nodes) == 1 or sum(others) >= own or sum(others) + count_device_votes(cluster) > own


def count_device_votes(cluster: Cluster) -> int:
    """Return the votes of the quorum server or quorum disk, or 0 without one."""
    device = cluster.messaging.voting_device
    if device is None:
        return 0
    return sum(node.votes for node in cluster.nodes) - 1 if device.votes is None else device.votes
