"""Fencing requested by an operator, with fence_node or a drill.

The cluster is notified before the device is used. It can then attribute the loss of the node to the request, does
not fence the node again, and keeps other nodes from using the device.
"""

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import Incarnation, NodeId
from standfast.wire.control.fencing import AgentRun
from standfast.wire.reasons import Reason

REQUEST_EXPIRY_MS = 60_000  # how long after a requested fencing the loss of the node is attributed to it


class Cut(Struct, frozen=True, kw_only=True):
    """An operator's request, run on node `by`, to fence one incarnation of a node (None: never seen).

    `until_ms` is None while the agents are running. Once they report the node off, it is the cluster time by which
    the loss must be observed. A later loss is unrelated, since the devices may have switched off the wrong machine.

    `heard` means that a machine with this node ID has been seen since: either it has already rebooted and will
    report that, or it was never off. `drill` means that the node runs no services and must not be assigned any.
    A drill uses only the fence method with the index `method`.
    """

    nodeid: NodeId
    incarnation: Incarnation | None
    by: NodeId
    because: Reason
    drill: bool = False
    method: int = 0
    until_ms: int | None = None
    heard: bool = False
    text: str = ""
    runs: tuple[AgentRun, ...] = ()


def add_fence_request(cuts: tuple[Cut, ...], cut: Cut, now_ms: int) -> tuple[Cut, ...]:
    """Return the requests with `cut` replacing any earlier one for its node, and without expired requests."""
    others = (c for c in cuts if c.nodeid != cut.nodeid and is_fence_request_active(c, now_ms))
    return tuple(sorted((*others, cut), key=lambda c: c.nodeid))


def find_fence_request(
    cuts: tuple[Cut, ...], nodeid: NodeId, incarnation: Incarnation | None, now_ms: int
) -> Cut | None:
    """Return the running or unexpired request to fence this incarnation of the node, or None."""
    for cut in cuts:
        if (cut.nodeid, cut.incarnation) == (nodeid, incarnation):
            return cut if is_fence_request_active(cut, now_ms) else None
    return None


def find_running_fence_request(
    cuts: tuple[Cut, ...], nodeid: NodeId, incarnation: Incarnation | None
) -> Cut | None:
    """Return the request whose agents are currently fencing this incarnation of the node, or None."""
    return next(
        (c for c in cuts if (c.nodeid, c.incarnation) == (nodeid, incarnation) and c.until_ms is None), None
    )


def is_fence_request_active(cut: Cut, now_ms: int) -> bool:
    """Return True if the request is still running, or a loss of the node can still be attributed to it."""
    return cut.until_ms is None or now_ms <= cut.until_ms


def drop_completed_requests(cuts: tuple[Cut, ...], nodeids: Collection[NodeId]) -> tuple[Cut, ...]:
    """Drop the completed requests for these nodes, which are either still present or known to be lost."""
    return tuple(cut for cut in cuts if cut.until_ms is None or cut.nodeid not in nodeids)


def mark_seen_after_fencing(cuts: tuple[Cut, ...], nodeids: Collection[NodeId]) -> tuple[Cut, ...]:
    """Mark the completed requests for nodes that were seen again, so that the device's result is no longer proof."""
    return tuple(
        replace(cut, heard=True) if cut.until_ms is not None and cut.nodeid in nodeids else cut
        for cut in cuts
    )


def drop_requests_started_by(cuts: tuple[Cut, ...], by: NodeId) -> tuple[Cut, ...]:
    """Drop the requests that a lost node was running, since their progress is unknown."""
    return tuple(cut for cut in cuts if cut.until_ms is not None or cut.by != by)
