"""The durable node attribute that marks a node's standby and freezes as one period of maintenance."""

from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.control import Status

MAINTENANCE_ATTRIBUTE = "#maintenance"
ON, FROM_STANDBY = "on", "from-standby"  # its values; with the second, the standby outlasts the maintenance


def build_maintenance_write(node: str, value: str | None) -> NodeAttribute:
    """Return the write that marks a node, or with None removes its mark."""
    return NodeAttribute(node, MAINTENANCE_ATTRIBUTE, value, AttributeKind.DURABLE)


def list_maintenance_marks(status: Status) -> dict[str, str]:
    """Return the mark of each node that has one."""
    return {
        one.node: one.value for one in status.attributes if one.name == MAINTENANCE_ATTRIBUTE and one.value
    }


def list_nodes_in_maintenance(status: Status) -> set[str]:
    """Return the nodes that are marked and in standby."""
    return {node.name for node in status.nodes if node.drained}.intersection(list_maintenance_marks(status))
