"""The part of locking that is in the replicated state: which members use locks, and the reserved fencing tokens.

Part of `apply`.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.state import ClusterState, TokenBlock
from standfast.cluster.store.durable_store import TOKENS, StoredRecord, get_record
from standfast.cluster.store.store_replication import write_record
from standfast.ids import NodeId

BLOCK_TOKENS = 1_000_000  # with Unix time as the block number, tokens stay below 2**53


class LockUseReported(Struct, frozen=True, tag=True):
    """Reports whether processes on this node may hold locks."""

    in_use: bool


class TokensRequested(Struct, frozen=True, tag=True):
    """The lock master of a view needs a block of fencing tokens that are greater than `highest`."""

    view_id: int
    highest: int


LockFact = LockUseReported | TokensRequested


def apply_lock_fact(state: ClusterState, fact: LockFact, sender: NodeId) -> ClusterState:
    """Apply a member's report. The clock keeps tokens rising even if every stored copy of the last block was lost."""
    if isinstance(fact, LockUseReported):
        members = (replace(m, uses_locks=fact.in_use) if m.nodeid == sender else m for m in state.members)
        return replace(state, members=tuple(members))
    if fact.view_id != state.begun_view:
        return state
    text = get_record(state.store, TOKENS).permanent
    stored = int(text) if text.isdecimal() else 0
    number = 1 + max(stored, state.tokens.number, fact.highest // BLOCK_TOKENS, state.wall_s)
    state = write_record(state, StoredRecord(TOKENS, permanent=str(number)))
    return replace(state, tokens=TokenBlock(number, fact.view_id, state.store_index))
