"""Decides whether a node's own link loses so many packets that the node must withdraw.

Leases pass through corosync's ring, and one member with a lossy link can keep the ring from delivering anything. Every
lease would then expire, also those of the nodes that reach each other perfectly. So the node at fault leaves the ring.

A node looks for the fault only once its own lease is overdue, so a loss that corosync copes with has no effect. It then
probes the other nodes and the quorum server, which can have three results:

- One of them answers well. This node's link works.
- They answer now and then, and have quorum without this node. Its link is at fault.
- They are silent, or their answers end or begin once. That is an outage, which corosync handles by itself.

In the first case, the path to one peer may still be lossy, which stalls the ring too. From here that looks like a fault
of the peer's link, so the node asks a third node to probe the peer. If that finds no loss, one end of the path withdraws.
A quorum server cannot be asked. One of two nodes therefore waits until a peer with a lossy link would have withdrawn.

Withdrawing is as safe as a crash of corosync: the others fence the node as usual.
See docs/dev/decisions/partial-partitions.md.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from itertools import groupby

from standfast.conf.corosync.timers import compute_detection_delay, forbid_tuning
from standfast.conf.fencing.self_fencing import RENEWAL_MS, SelfFencingPlan, find_plan
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.membership.votes import count_device_votes

WITNESS = NodeId(0)  # stands for the quorum server, as in corosync
# Shares of unanswered probes. A probe crosses the link twice, so each direction loses a little over half as much.
WITHDRAWAL_PERCENT = 40
# Probes are small. A cable with bit errors loses few of them, but enough of corosync's large packets to stall the ring.
LATE_WITHDRAWAL_PERCENT = 10
REJOIN_PERCENT = 15
_PATH_PERCENT_MIN = 25  # far enough from CLEAN_PERCENT that one lossy link cannot yield both by chance
_PATH_PERCENT_MAX = 95  # beyond it, a peer with such a link might get too few answers to notice
PATIENCE_SERIES = (
    4  # of PROBES_MAX probes; they outlast one renewal of the peer's lease, and two of its own tests
)
PROBES_MAX = 200  # for each peer; at a loss of 90% in each direction, two of them are answered
CLEAN_PERCENT = 5  # below this share, a third node confirms that a peer's own link works
PROBES_MIN = 60  # for a share to be meaningful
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
    return max(2 * RENEWAL_MS, min(_compute_detection_ms(cluster), _compute_latest_test_ms(cluster, plan)))


def choose_withdrawal_percent(cluster: Cluster, nodeid: NodeId, age_ms: int) -> int:
    """Return the loss from which a node withdraws. It is lower once half of the time to save the leases has passed."""
    plan, overdue_ms = find_plan(cluster, nodeid), find_overdue_lease_ms(cluster, nodeid)
    if plan is None or overdue_ms is None:
        return WITHDRAWAL_PERCENT
    # The decision of a quorum device can take all of that time.
    is_late = bool(plan.witness_lag_ms) or 2 * age_ms >= overdue_ms + _compute_latest_test_ms(cluster, plan)
    return LATE_WITHDRAWAL_PERCENT if is_late else WITHDRAWAL_PERCENT


def is_link_at_fault(cluster: Cluster, nodeid: NodeId, probes: Probes, limit_percent: int) -> bool | None:
    """Return whether this node loses at least `limit_percent` of its probes to peers that can continue without it.

    None means that these probes do not tell.
    """
    if any(_answers_well(results, limit_percent) for results in probes.values()):
        return False
    lossy = [peer for peer, results in probes.items() if _answers_sporadically(results)]
    return _can_continue(cluster, nodeid, lossy) or None


def find_lossy_peer(cluster: Cluster, nodeid: NodeId, probes: Probes, limit_percent: int) -> NodeId | None:
    """Return a running node to which at least `limit_percent` of the probes are lost, if this node can be spared."""
    limit_percent = max(limit_percent, _PATH_PERCENT_MIN)
    running = [peer for peer, results in probes.items() if ProbeResult.ACCEPTED in results]
    lossy = (
        peer
        for peer, results in probes.items()
        if peer != WITNESS and _answers_sporadically(results) and not _answers_well(results, limit_percent)
    )
    return min(lossy, default=None) if _can_continue(cluster, nodeid, running) else None


def list_clean_peers(probes: Probes, limit_percent: int) -> list[NodeId]:
    """Return the peers to which less than `limit_percent` of the probes are lost."""
    return [peer for peer, results in probes.items() if _answers_well(results, limit_percent)]


def is_loss_steady(results: Sequence[ProbeResult]) -> bool:
    """Return True if probes were lost throughout, so that the peer's link has not worked even briefly."""
    answered = (list(run) for is_lost, run in groupby(r is ProbeResult.LOST for r in results) if not is_lost)
    return len(results) >= 2 * _FLAWLESS_PROBES_MIN and all(
        len(run) < _FLAWLESS_PROBES_MIN for run in answered
    )


def must_yield_path(nodeid: NodeId, peer: NodeId, ring: Collection[int]) -> bool:
    """Return True if this end of a lossy path withdraws, given the ring of a third node.

    That is the end outside the ring, as after a broken link, or else the one with the higher ID. Once it has withdrawn,
    the third node can form no other ring that contains it, so the other end stays.
    """
    return peer in ring and (nodeid not in ring or nodeid > peer)


def is_peer_staying(results: Sequence[ProbeResult]) -> bool:
    """Return True if a peer still runs behind a steady loss that it would have noticed on its own link."""
    return (
        is_loss_steady(results)
        and ProbeResult.REFUSED not in results
        and compute_loss_percent(results) <= _PATH_PERCENT_MAX
    )


def compute_loss_percent(results: Sequence[ProbeResult]) -> int:
    """Return the share of the probes that got no answer."""
    return 100 * results.count(ProbeResult.LOST) // len(results)


def _compute_detection_ms(cluster: Cluster) -> int:
    detection = compute_detection_delay(forbid_tuning(cluster))
    return detection.ms + detection.unsure_ms


def _compute_latest_test_ms(cluster: Cluster, plan: SelfFencingPlan) -> int:
    # Another node's lease can be older by one renewal, and must last until the next ring has formed.
    return plan.lease_ms - RENEWAL_MS - _compute_detection_ms(cluster) - _RESERVE_MS


def _answers_well(results: Sequence[ProbeResult], limit_percent: int) -> bool:
    if len(results) >= PROBES_MIN:
        return compute_loss_percent(results) < limit_percent
    return len(results) >= _FLAWLESS_PROBES_MIN and ProbeResult.LOST not in results


def _answers_sporadically(results: Sequence[ProbeResult]) -> bool:
    """Return True if a running peer has answered between two losses."""
    runs = [result for result, _ in groupby(results)]
    return len(results) >= PROBES_MIN and ProbeResult.ACCEPTED in runs[1:-1]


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
