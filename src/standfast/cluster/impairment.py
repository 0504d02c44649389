"""Finds the impaired members: those that still vote, but report a warning of a check in `wire.health.IMPAIRING`."""

from standfast.cluster.state import ClusterState
from standfast.ids import NodeId
from standfast.wire.health import IMPAIRING


def index_impairments(state: ClusterState) -> dict[NodeId, str]:
    """Return the most urgent cause for each impaired member."""
    return {
        member.nodeid: remark.text if remark.fields is None else remark.fields.problem
        for member in state.members
        if member.remarks
        for remark in reversed(member.remarks)
        if remark.check in IMPAIRING
    }
