"""Resolves a node name given by an operator: the full name, or the part before the first dot if that is unique.

Pure.
"""

from collections.abc import Iterable

from standfast.conf.model import ClusterNode
from standfast.ids import NodeId
from standfast.text import describe_unknown_node, match_node_name
from standfast.wire.control.protocol import Failure


def find_node(named: Iterable[tuple[str, NodeId]], wanted: str) -> NodeId | None:
    """Return the ID of the node called `wanted`, ignoring case, or None if the name is unknown or ambiguous."""
    ids = dict(reversed(list(named)))  # the first of two entries with the same name counts
    name = match_node_name(wanted, ids)
    return None if name is None else ids[name]


def build_unknown_node_failure(name: str | None, nodes: Iterable[ClusterNode]) -> Failure:
    """Return the error for a node name that is unknown or ambiguous."""
    text = describe_unknown_node(name or "", (node.name for node in nodes), "cluster.conf")
    return Failure(code="node-unknown", text=text)
