"""Which nodes are in maintenance, and which instances their maintenance keeps frozen.

The state is stored as a mark, a standby and freezes.
"""

from standfast.cluster.attributes.values import build_stored_record
from standfast.cluster.state import ClusterState
from standfast.cluster.store.durable_store import ATTRIBUTE, get_record
from standfast.cluster.store.store_replication import write_record
from standfast.conf.instances import get_configured_name
from standfast.ids import NodeId
from standfast.services.state.record import ServiceRecord
from standfast.wire.node_maintenance import MaintenanceMark, build_maintenance_write, parse_mark
from standfast.wire.reasons import Reason, ReasonCode


def read_mark(state: ClusterState, nodeid: NodeId) -> MaintenanceMark | None:
    """Return the maintenance mark of a node, or None if it has none."""
    name = build_stored_record(build_maintenance_write(state.name_of(nodeid), None)).name
    value = get_record(state.store, ATTRIBUTE, name).permanent.removeprefix("=")
    return parse_mark(value) if value else None


def write_mark(state: ClusterState, nodeid: NodeId, mark: MaintenanceMark | None) -> ClusterState:
    """Store the maintenance mark of a node, or with None remove it."""
    return write_record(state, build_stored_record(build_maintenance_write(state.name_of(nodeid), mark)))


def list_active_marks(state: ClusterState) -> dict[NodeId, MaintenanceMark]:
    """Return the mark of each node whose maintenance the cluster enforces."""
    return {drained.nodeid: mark for drained in state.drained if (mark := read_mark(state, drained.nodeid))}


def find_holding_node(state: ClusterState, record: ServiceRecord) -> NodeId | None:
    """Return the member in maintenance on which an instance runs, or ran when that maintenance began."""
    place = record.owner or record.pinned_to
    for nodeid, mark in list_active_marks(state).items():
        if state.member(nodeid) and (place == nodeid if place else is_marked(record, mark)):
            return nodeid
    return None


def is_marked(record: ServiceRecord, mark: MaintenanceMark) -> bool:
    """Return True if a maintenance has frozen this instance or its whole clone."""
    return mark.covers(record.name) or mark.covers(get_configured_name(record.name))


def describe_node_maintenance(state: ClusterState, nodeid: NodeId) -> Reason:
    """Return the message that a node is in maintenance, with the command that ends it."""
    return ReasonCode.NODE_IN_MAINTENANCE(node=state.name_of(nodeid))
