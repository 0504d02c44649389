"""Which sets of nodes no quorate partition can do without. Leases and their suspension rest on that."""

from collections.abc import Collection

from standfast.cluster.state import ClusterState
from standfast.ids import NodeId
from standfast.membership.quorum import is_durable_majority


def overlaps_every_quorum(state: ClusterState, nodes: Collection[NodeId]) -> bool:
    """Return True if no partition can become quorate without one of these nodes, so that they can grant a lease."""
    if state.ballot.table.arbiter:  # any single node may become quorate, even one that is off now
        return all(node.nodeid in nodes for node in state.config.nodes)
    return is_durable_majority(state.ballot, nodes)
