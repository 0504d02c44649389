"""Decides whether a node's own link loses so many packets that the node must withdraw.

Leases pass through corosync's ring, and one member with a lossy link can keep the ring from delivering anything. Every
lease would then expire, also those of the nodes that reach each other perfectly. So the node at fault leaves the ring.

A node looks for the fault only once its own lease is overdue, so a loss that corosync copes with has no effect. It then
probes the other nodes and the quorum server, which can have three results:

- One of them answers well. The fault is elsewhere.
- They answer now and then, and have quorum without this node. Its link is at fault.
- They are silent, or their answers end or begin once. That is an outage, which corosync handles by itself.

Withdrawing is as safe as a crash of corosync: the others fence the node as usual.
See docs/dev/decisions/partial-partitions.md.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from itertools import groupby

from standfast.conf.corosync.timers import compute_detection_delay, forbid_tuning
from standfast.conf.fencing.self_fencing import RENEWAL_MS, find_plan
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.membership.votes import count_device_votes

WITNESS = NodeId(0)  # stands for the quorum server, as in corosync
# Shares of unanswered probes. A probe crosses the link twice, so they mean a loss of about 23% and 13% in each direction.
WITHDRAWAL_PERCENT = 40
REJOIN_PERCENT = 25
PROBES_MAX = 200  # for each peer; at a loss of 90% in each direction, two of them are answered
_PROBES_MIN = 60  # for a share to be meaningful
_FLAWLESS_PROBES_MIN = 20
_RESERVE_MS = 3_000  # for the probes, and for the others to renew their leases in the new ring


class ProbeResult(Enum):
    """The result of one attempt to connect to a peer."""

    LOST = auto()
    REFUSED = auto()  # the machine has answered, but its daemon is not running
    ACCEPTED = auto()


Probes = Mapping[NodeId, Sequence[ProbeResult]]
"""The results for each other node and for `WITNESS`, oldest first."""


def find_overdue_lease_ms(cluster: Cluster, nodeid: NodeId) -> int | None:
    """Return the age of its lease from which a node tests its link, or None if it does not depend on a lease.

    That is the time in which corosync drops a dead node, unless the leases are too short to wait for that twice.
    """
    plan = find_plan(cluster, nodeid)
    if plan is None or plan.disks:
        return None
    detection = compute_detection_delay(forbid_tuning(cluster))
    detection_ms = detection.ms + detection.unsure_ms
    # Another node's lease can be older by one renewal, and must last until the next ring has formed.
    latest_ms = plan.lease_ms - RENEWAL_MS - detection_ms - _RESERVE_MS
    return max(2 * RENEWAL_MS, min(detection_ms, latest_ms))


def is_link_at_fault(cluster: Cluster, nodeid: NodeId, probes: Probes, limit_percent: int) -> bool | None:
    """Return whether this node loses at least `limit_percent` of its probes to peers that can continue without it.

    None means that these probes do not tell.
    """
    if any(_answers_well(results, limit_percent) for results in probes.values()):
        return False
    lossy = [peer for peer, results in probes.items() if _answers_sporadically(results)]
    return _can_continue(cluster, nodeid, lossy) or None


def compute_loss_percent(results: Sequence[ProbeResult]) -> int:
    """Return the share of the probes that got no answer."""
    return 100 * results.count(ProbeResult.LOST) // len(results)


def _answers_well(results: Sequence[ProbeResult], limit_percent: int) -> bool:
    if len(results) >= _PROBES_MIN:
        return compute_loss_percent(results) < limit_percent
    return len(results) >= _FLAWLESS_PROBES_MIN and ProbeResult.LOST not in results


def _answers_sporadically(results: Sequence[ProbeResult]) -> bool:
    """Return True if a running peer has answered between two losses."""
    runs = [result for result, _ in groupby(results)]
    return len(results) >= _PROBES_MIN and ProbeResult.ACCEPTED in runs[1:-1]


def _can_continue(cluster: Cluster, nodeid: NodeId, peers: Collection[NodeId]) -> bool:
    """Return True if these peers have a majority of the votes."""
    nodes = [node for node in cluster.nodes if node.nodeid in peers]
    if not nodes:
        return False
    if cluster.messaging.disk is None:
        has_device = WITNESS in peers
    else:
        # Two nodes with a quorum disk have no third party to compare with, so the lower node ID stays.
        has_device = len(nodes) > 1 or nodes[0].nodeid < nodeid
    device_votes = count_device_votes(cluster)
    votes = sum(node.votes for node in nodes) + (device_votes if has_device else 0)
    return 2 * votes > sum(node.votes for node in cluster.nodes) + device_votes
