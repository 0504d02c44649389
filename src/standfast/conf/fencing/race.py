"""Determines whether cluster.conf decides the fence race of a partitioned two-node cluster.

See also cluster/fencing/fence_race.py.
"""

from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.model import ClusterNode


def has_delay(nodes: tuple[ClusterNode, ...]) -> bool:
    """Return whether a device of a node's first method has an explicit `delay`, even 0."""
    return any(
        normalize_option_name(name) == "delay"
        for node in nodes
        for method in node.methods[:1]
        for step in method.steps
        for name, _ in step.arguments
    )
