"""How long a node in a two-node cluster waits for its peer to rejoin before fencing it.

Either node can run alone, and the local link may be the one that failed. When the link recovers, the fence device
is reachable immediately, but corosync needs time to find the peer.
"""

from standfast.fencing.two_node_race import RECORD_MS

# Time that corosync may need to find the peer, in token timeouts; a link is up only after several pings.
TOKENS = 1.5
LISTEN_S_MIN = 3.0
SLACK_S = 3.0  # a response this much slower than usual may have waited for the link to recover
LATE_S = 2.0  # by which the head start exceeds a device's time to cut the power


def is_late(since_loss_s: float, fastest_s: float) -> bool:
    """Return True if a method has answered so long after the loss that the head start no longer separates the nodes.

    `fastest_s` is its shortest response time, which the peer needs too. Neither node fences in the first second.
    """
    return since_loss_s > max(fastest_s, RECORD_MS / 1000) + LATE_S


def compute_pre_fence_wait_s(token_ms: int) -> float:
    """Return how long the network must be up before the peer's silence is significant."""
    return max(LISTEN_S_MIN, TOKENS * token_ms / 1000)


def estimate_reachable_since(
    before: float | None, asked_at: float, answered_at: float, usual_s: float
) -> float:
    """Return the time since which a device that has just responded is known to have been reachable.

    `before` is the estimate at the time of the query, or None. `usual_s` is the device's normal response time.
    """
    return answered_at if before is None or answered_at - asked_at > usual_s + SLACK_S else before
