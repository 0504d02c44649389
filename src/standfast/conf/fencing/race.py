"""Determines whether cluster.conf decides the fence race of a partitioned two-node cluster.

See also cluster/fencing/fence_race.py.
"""

from collections.abc import Iterable

from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.model import ClusterNode, FenceStep


def has_delay(nodes: tuple[ClusterNode, ...]) -> bool:
    """Return whether the `delay` of the first methods decides the race: it differs between the nodes, or is set to 0."""
    delays_ms = set(map(compute_node_delay_ms, nodes))
    if delays_ms != {0}:
        return len(delays_ms) > 1
    return any(_list_delays(method.steps) for node in nodes for method in node.methods[:1])


def compute_node_delay_ms(node: ClusterNode) -> int:
    """Return how long the agents of a node's first method wait before they fence it."""
    return sum(compute_delay_ms(method.steps) for method in node.methods[:1])


def compute_delay_ms(steps: Iterable[FenceStep]) -> int:
    """Return how long the agents of these devices wait before they fence. An agent refuses any other value than seconds."""
    return sum(1000 * int(text) for text in _list_delays(steps) if text.isdecimal() and len(text) < 10)


def _list_delays(steps: Iterable[FenceStep]) -> list[str]:
    return [
        value.strip()
        for step in steps
        for name, value in step.arguments
        if normalize_option_name(name) == "delay"
    ]
