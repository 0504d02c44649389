"""The transient node attribute by which --force lets a copy be promoted without a passed replication check."""

from standfast.wire.attributes import NodeAttribute
from standfast.wire.bans import BAN_PREFIX, make_ban_name

ACCEPTANCE_S_MAX = 600  # if the forced command causes no switchover, a later one is checked again


def make_acceptance_name(clone: str) -> str:
    """Return the name of the attribute. Its value is the Unix time at which it expires."""
    return "#accept-loss:" + make_ban_name(clone).removeprefix(BAN_PREFIX)


def build_acceptance(clone: str, node: str, time_s: int) -> NodeAttribute:
    """Return the write that makes a node's copy eligible in the present or the next switchover."""
    return NodeAttribute(node, make_acceptance_name(clone), str(time_s + ACCEPTANCE_S_MAX))
