"""What one of two nodes remembers of their quarrels when it loses its power, so that they do not fence each other for ever.

Pure.
"""

from collections import Counter

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.state import ClusterState
from standfast.fencing.two_node_race import Past, is_preferred
from standfast.ids import NodeId


class RaceMemory(Struct, frozen=True):
    """What is remembered by now, and what was when this daemon began, or last heard the other node."""

    now: Past
    before: Past


def other_of_two(state: ClusterState, me: NodeId) -> NodeId | None:
    """Return the other node of a cluster in which either can go on alone; None in any other."""
    others = [node.nodeid for node in state.config.nodes if node.nodeid != me]
    return others[0] if state.config.two_node and len(others) == 1 else None


def follow(memory: RaceMemory, state: ClusterState, me: NodeId) -> RaceMemory:
    """Return what is to be remembered in this state: nothing once the other was heard, or has lost."""
    other = other_of_two(state, me)
    if other is None:
        return memory
    calm = Past(router=memory.now.router)
    if state.member(other) is not None:
        return RaceMemory(calm, calm)
    victim = state.fence.victim(other)
    if victim is not None and victim.incarnation is not None:
        if memory.now.tries:
            return memory
        return replace(memory, now=replace(calm, tries=1, preferred=goes_first(state, me, other)))
    has_won = victim is None and not memory.before.tries and memory.now.preferred is not None
    return replace(memory, now=calm) if has_won else memory


def trying(memory: RaceMemory) -> RaceMemory:
    """Return what is remembered of a node that fences the other without having heard it: once in each of its lives."""
    return replace(memory, now=replace(memory.now, tries=memory.before.tries + 1))


def ending_in_order(memory: RaceMemory, state: ClusterState | None) -> RaceMemory:
    """Return what a daemon leaves that ends by itself: its own try does not count, and none once the other is fenced."""
    is_over = state is not None and not state.fence.victims
    past = Past(router=memory.now.router) if is_over else memory.before
    return RaceMemory(past, past)


def with_router(memory: RaceMemory, router: str) -> RaceMemory:
    """Remember the address of a router that answers, "" for one that does not while the other node is heard."""
    return RaceMemory(replace(memory.now, router=router), replace(memory.before, router=router))


def goes_first(state: ClusterState, me: NodeId, other: NodeId) -> bool:
    """Whether this node goes first by what the two nodes run."""
    owned = Counter(service.owner for service in state.services if service.owner is not None)
    return is_preferred(me, other, owned)
