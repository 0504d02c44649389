"""Which nodes and votes the cluster can count on, according to the members' health warnings."""

from collections.abc import Collection

from msgspec.structs import replace

from standfast.cluster.health_entries import Remark
from standfast.cluster.state import ClusterState
from standfast.ids import NodeId, ServiceName
from standfast.membership.quorum_after_failure import would_be_quorate
from standfast.wire.health import Check
from standfast.wire.storage import StorageKind


def find_nodes_with_warning(state: ClusterState, check: Check) -> frozenset[NodeId]:
    """Return the members that report a warning of this check."""
    return frozenset(m.nodeid for m in state.members if any(remark.check == check for remark in m.remarks))


def has_device_votes(state: ClusterState, nodes: frozenset[NodeId]) -> bool:
    """Return whether a quorum device would vote for these nodes: a server must reach all of them, a disk only one."""
    lacking = find_nodes_with_warning(state, Check.QUORUM_DEVICE)
    if state.config.messaging.disk is None:
        return nodes.isdisjoint(lacking)
    items = (item for m in state.members if m.nodeid in nodes - lacking for item in m.storage)
    return any(item.kind == StorageKind.QUORUM_DISK and item.votes for item in items)


def would_keep_quorum(state: ClusterState, survivors: Collection[NodeId], *, has_device: bool = True) -> bool:
    """Return whether these nodes would have quorum after losing all others.

    Nodes with a failed system disk do not count.
    """
    reliable = frozenset(survivors) - find_nodes_with_warning(state, Check.DISK_FAILURE)
    has_device = has_device and has_device_votes(state, reliable)
    return would_be_quorate(state.config, state.ballot, reliable, has_device=has_device)


def simulate_quorum_device_loss(state: ClusterState, observer: NodeId) -> ClusterState:
    """Return the state to forecast from when the quorum device gives `observer` no vote.

    While the state does not show that yet, assume it for every member.
    """
    if observer in find_nodes_with_warning(state, Check.QUORUM_DEVICE):
        return state
    lost = Remark(ServiceName(""), "", Check.QUORUM_DEVICE)
    return replace(state, members=tuple(replace(m, remarks=(*m.remarks, lost)) for m in state.members))
