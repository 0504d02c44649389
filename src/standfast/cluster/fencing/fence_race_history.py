"""The fence race history that each of two nodes keeps across a power loss, to prevent an endless fencing loop."""

from collections import Counter
from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.modes import StopPhase, get_stop_phase, is_staying
from standfast.cluster.state import ClusterState
from standfast.conf.instances import is_copy, is_primary
from standfast.fencing.domain import Victim
from standfast.fencing.two_node_race import RaceHistory, wins_tiebreak
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import ServiceState
from standfast.wire.protocol_versions import HEAD_START_SINCE


class FenceRaceHistories(Struct, frozen=True):
    """The fence race history to store (`now`), and what only the running daemon knows."""

    now: RaceHistory = RaceHistory()
    may_have_lost: bool = False  # a race was open when this daemon started, and it has not met its peer since
    is_peer_older: bool = False  # when last seen, the peer ran a release without the fixed head start
    is_priority_changing: bool = False  # it was when this node lost its peer, which may have seen another


def resume_history(stored: RaceHistory, *, can_store: bool) -> FenceRaceHistories:
    """Return the history of a daemon that starts. One that cannot store it must assume that a race was open."""
    return FenceRaceHistories(stored, may_have_lost=not can_store or stored.tries > 0)


def has_just_started(memory: FenceRaceHistories, state: ClusterState, me: NodeId, victim: Victim) -> bool:
    """Return True if this node has neither met nor fenced its peer since it booted or left. A daemon restart is neither."""
    member = state.member(me)
    return victim.incarnation is None and (member is None or member.boot_id != memory.now.settled_boot)


def find_two_node_peer(state: ClusterState, me: NodeId) -> NodeId | None:
    """Return this node's peer in a two-node cluster, or None if the cluster is not in two-node mode."""
    others = [node.nodeid for node in state.config.nodes if node.nodeid != me]
    return others[0] if state.config.two_node and len(others) == 1 else None


def update_fence_race_history(
    memory: FenceRaceHistories, state: ClusterState, me: NodeId
) -> FenceRaceHistories:
    """Update the fence race history from the state. It is cleared once the peer is a member or has lost the race."""
    memory = _record_full_stop(memory, state)
    other = find_two_node_peer(state, me)
    if other is None:
        return memory
    memory = _record_settled_boot(memory, state, me)
    cleared = clear_attempts(memory.now)
    if (peer := state.member(other)) is not None:
        return FenceRaceHistories(cleared, is_peer_older=peer.protocol < HEAD_START_SINCE)
    victim = state.fence.victim(other)
    if victim is None:
        # A peer that was fenced unseen may have noticed nothing. If it fences in return, the race must still be open.
        has_won = not memory.may_have_lost and memory.now.preferred is not None
        return replace(memory, now=cleared) if has_won else memory
    if memory.now.tries:
        return memory
    preferred = None if victim.incarnation is None else has_fence_priority(state, me, other)
    is_changing = _has_priority_at_best(state, me, other) and _has_priority_at_best(state, other, me)
    return replace(
        memory, now=replace(cleared, tries=1, preferred=preferred), is_priority_changing=is_changing
    )


def record_clean_shutdown(memory: FenceRaceHistories, state: ClusterState | None) -> FenceRaceHistories:
    """Return the history to store at a clean exit, which shows that the peer has not fenced this node."""
    if state is not None and not state.fence.victims:
        return replace(memory, now=clear_attempts(memory.now))
    if memory.now.preferred is None:
        return replace(memory, now=replace(memory.now, tries=int(memory.may_have_lost)))
    return memory


def clear_attempts(history: RaceHistory) -> RaceHistory:
    """Return the history without the attempts and the priority of a race that is over."""
    return replace(history, tries=0, preferred=None)


def record_responding_router(memory: FenceRaceHistories, router: str) -> FenceRaceHistories:
    """Record the address of a responding router, or "" if it does not respond even though the peer is reachable."""
    return replace(memory, now=replace(memory.now, router=router))


def has_fence_priority(state: ClusterState, me: NodeId, other: NodeId) -> bool:
    """Return True if this node has priority in a fence race. Primaries count first, then services, and copies not at all."""
    return _outranks(me, other, [(r.name, r.owner) for r in state.services if r.owner is not None])


def _has_priority_at_best(state: ClusterState, me: NodeId, other: NodeId) -> bool:
    """Return True if this node has priority when it gets each migrating guest, and the other only its started services."""
    owners = [
        (r.name, me if r.state is ServiceState.MIGRATING else r.owner)
        for r in state.services
        if r.owner is not None
        and (r.owner == me or r.state in {ServiceState.STARTED, ServiceState.MIGRATING})
    ]
    return _outranks(me, other, owners)


def _outranks(me: NodeId, other: NodeId, owners: Collection[tuple[ServiceName, NodeId]]) -> bool:
    owned = Counter(owner for name, owner in owners if is_primary(name))
    if owned[me] == owned[other]:
        owned = Counter(owner for name, owner in owners if not is_copy(name))
    return wins_tiebreak(me, other, owned)


def _record_settled_boot(memory: FenceRaceHistories, state: ClusterState, me: NodeId) -> FenceRaceHistories:
    """Record this boot once the node has met or fenced its peer, and forget it when the node is about to leave."""
    member = state.member(me)
    if member is None or any(victim.incarnation is None for victim in state.fence.victims):
        return memory
    boot = member.boot_id if is_staying(member) and state.halt is None else ""
    return replace(memory, now=replace(memory.now, settled_boot=boot))


def _record_full_stop(memory: FenceRaceHistories, state: ClusterState) -> FenceRaceHistories:
    """Record whether a full stop is in progress. A node that starts alone cannot know that, and keeps its record."""
    is_stopping = get_stop_phase(state) is StopPhase.STOPPING_SERVICES
    if is_stopping == memory.now.is_stopping or (
        len(state.members) <= 1 and any(victim.incarnation is None for victim in state.fence.victims)
    ):
        return memory
    return set_stopping(memory, is_stopping=is_stopping)


def set_stopping(memory: FenceRaceHistories, *, is_stopping: bool) -> FenceRaceHistories:
    """Return the history with or without the record of an unfinished full stop."""
    return replace(memory, now=replace(memory.now, is_stopping=is_stopping))
