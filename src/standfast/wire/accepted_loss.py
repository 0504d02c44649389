"""A loss that a plan predicts, and the node attribute by which --force lets a stale copy be promoted."""

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.wire.attributes import NodeAttribute
from standfast.wire.bans import BAN_PREFIX, make_ban_name

ACCEPTANCE_S_MAX = 600  # if the forced command causes no switchover, a later one is checked again


class Loss(Struct, frozen=True, omit_defaults=True):
    """Something that a plan would lose, and for which it needs --force. `text` is a complete clause."""

    service: ServiceName
    text: str
    acceptances: tuple[NodeAttribute, ...] = ()  # the writes without which the cluster would not go ahead


def make_acceptance_name(clone: str) -> str:
    """Return the name of the attribute. Its value is the Unix time at which it expires."""
    return "#accept-loss:" + make_ban_name(clone).removeprefix(BAN_PREFIX)


def build_acceptance(clone: str, node: str, time_s: int) -> NodeAttribute:
    """Return the write that makes a node's copy eligible in the present or the next switchover."""
    return NodeAttribute(node, make_acceptance_name(clone), str(time_s + ACCEPTANCE_S_MAX))
