"""Decides whether this node casts the quorum disk's votes. Pure: times are arguments, from the node's monotonic clock.

In each cycle a node writes its own block and then reads all others. It acquires a lease if it wrote a bid and then found no
live claim from another partition. Of two bidders, at least one therefore sees the other, however late their I/O completes.
See docs/dev/decisions/quorum-disk.md.
"""

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.messaging import QuorumDisk
from standfast.wire.quorum_disk import NODE_IDS, Claim, StatusBlock

BID_CYCLES_PER_INTERVAL = 5


class Observation(Struct, frozen=True):
    """Another node's block, and the time when it was first read with these contents."""

    block: StatusBlock
    since_ms: int
    has_changed: bool  # that node was seen writing to this disk


class DiskElection(Struct, kw_only=True):
    """One node's state. The caller must pass `decide_vote` to corosync before it writes the block of `begin_cycle`."""

    nodeid: int
    disk: QuorumDisk
    own: StatusBlock
    is_eligible: bool = False
    voters: frozenset[int] = frozenset()  # the members that cast the votes, according to corosync
    observations: dict[int, Observation] = {}
    claims: dict[int, StatusBlock] = {}  # the live claims of other nodes
    other_disk_users: frozenset[int] = frozenset()  # nodes that vote without ever writing to this disk
    written: StatusBlock | None = None  # the block of the cycle in progress
    cycle_started_ms: int = 0
    next_cycle_ms: int = 0
    valid_until_ms: int = 0  # until then, no other node can consider this node's block stale
    bid_started_ms: int = 0
    is_deferring: bool = False  # corosync is waiting for the outcome of the bid
    excluded_since_ms: int | None = None

    @property
    def rivals(self) -> dict[int, StatusBlock]:
        """The live claims of other partitions."""
        return {
            nodeid: block
            for nodeid, block in self.claims.items()
            if nodeid not in self.own.members or self.nodeid not in block.members
        }

    @property
    def master(self) -> int | None:
        """The master's node ID, if there is one."""
        claims = self.claims | {self.nodeid: self.own}
        return min((nodeid for nodeid, block in claims.items() if block.is_master), default=None)

    def set_members(self, members: frozenset[int], now_ms: int) -> None:
        """Handle a new corosync membership. Losing a member turns a lease into a bid, because it may still vote."""
        if self.own.claim and not self.own.members <= members:
            self._begin_bid(now_ms)
            self.is_deferring = True
        self.own = replace(self.own, members=members.intersection(NODE_IDS))
        self.next_cycle_ms = now_ms

    def set_conditions(self, *, is_eligible: bool, weight: int, voters: frozenset[int]) -> None:
        """Update the local inputs. A node is eligible if its heuristics pass and the disk would give it quorum."""
        self.is_eligible, self.voters = is_eligible, voters
        if self.own.claim is not Claim.BID:  # rivals must compare the same weights
            self.own = replace(self.own, weight=weight)

    def decide_vote(self, now_ms: int) -> bool | None:
        """Return whether to cast the votes, or None to delay corosync's new membership until that is known."""
        self._expire_claim(now_ms)
        return None if self.is_deferring else self.own.claim is Claim.LEASE

    def begin_cycle(self, now_ms: int) -> StatusBlock | None:
        """Return the block to write if a cycle is due. Cycles never overlap, even if the disk hangs."""
        if self.written is not None or now_ms < self.next_cycle_ms:
            return None
        cycles = BID_CYCLES_PER_INTERVAL if self.own.claim is Claim.BID else 1
        self.cycle_started_ms, self.next_cycle_ms = now_ms, now_ms + self.disk.interval_ms // cycles
        self.own = replace(self.own, heartbeat=self.own.heartbeat + 1, timeout_ms=self.disk.timeout_ms)
        self.written = self.own
        return self.written

    def finish_cycle(self, blocks: Mapping[int, StatusBlock] | None, now_ms: int) -> None:
        """Handle the blocks that were read after the write; None if either failed."""
        written, self.written = self.written, None
        self._expire_claim(now_ms)
        if blocks is None or written is None:
            return
        self.valid_until_ms = self.cycle_started_ms + self.disk.lease_ms
        self._observe_blocks(blocks, now_ms)
        if self.own.claim is Claim.NONE:
            if self._can_claim(now_ms) and not self.rivals:
                self._begin_bid(now_ms)
        elif any(self._must_yield_to(nodeid, rival) for nodeid, rival in self.rivals.items()):
            self.withdraw(now_ms)
        elif self.own.claim is Claim.BID and not self.rivals and written.members == self.own.members:
            generation = 1 + max(block.generation for block in blocks.values())
            self.own = replace(self.own, claim=Claim.LEASE, generation=generation)
            self.is_deferring, self.next_cycle_ms = False, now_ms
        if self.own.claim is Claim.LEASE:
            master = self.master or min((self.nodeid, *self.claims))
            self.own = replace(self.own, is_master=master == self.nodeid)

    def withdraw(self, now_ms: int) -> None:
        """Give up the claim. The next cycle tells the other nodes."""
        self.own = replace(self.own, claim=Claim.NONE, is_master=False)
        self.is_deferring, self.next_cycle_ms = False, now_ms

    def _begin_bid(self, now_ms: int) -> None:
        self.own = replace(self.own, claim=Claim.BID)
        self.bid_started_ms = self.next_cycle_ms = now_ms

    def _can_claim(self, now_ms: int) -> bool:
        return self.is_eligible and now_ms < self.valid_until_ms and not self.other_disk_users

    def _expire_claim(self, now_ms: int) -> None:
        is_overdue = self.own.claim is Claim.BID and now_ms - self.bid_started_ms >= self.disk.bid_timeout_ms
        if self.own.claim and (is_overdue or not self._can_claim(now_ms)):
            self.withdraw(now_ms)

    def _observe_blocks(self, blocks: Mapping[int, StatusBlock], now_ms: int) -> None:
        """Find the live claims. A block's age runs from the end of its first read to the start of this cycle."""
        self.claims = {}
        for nodeid in blocks.keys() - {self.nodeid}:
            block, seen = blocks[nodeid], self.observations.get(nodeid)
            if seen is None or seen.block != block:
                seen = self.observations[nodeid] = Observation(block, now_ms, has_changed=seen is not None)
                self.other_disk_users -= {nodeid}
            is_stale = self.cycle_started_ms - seen.since_ms >= (block.timeout_ms or self.disk.timeout_ms)
            if block.claim and not is_stale:
                self.claims[nodeid] = block
            elif is_stale and nodeid in self.voters and not (block.claim or seen.has_changed):
                self.other_disk_users |= {nodeid}
        if self.own.members.isdisjoint(self.rivals):
            self.excluded_since_ms = None
        elif self.excluded_since_ms is None:
            self.excluded_since_ms = now_ms

    def _must_yield_to(self, nodeid: int, rival: StatusBlock) -> bool:
        if self.nodeid in rival.members or not rival.members:
            return False  # it has not noticed the partition yet, or has died
        if rival.claim is Claim.LEASE:
            # A lower generation is a late write. A higher one outranks even a lease: this node's clock was paused.
            return rival.generation > self.own.generation
        if nodeid in self.own.members and self.excluded_since_ms is not None:
            # If it keeps bidding without this node, corosync is unable to form a new membership here.
            return self.observations[nodeid].since_ms - self.excluded_since_ms > self.disk.timeout_ms // 2
        claims = self.claims | {self.nodeid: self.own}
        theirs, ours = (rank_partition(self.disk, block.members, claims) for block in (rival, self.own))
        return theirs > ours and self.own.claim is Claim.BID


def rank_partition(
    disk: QuorumDisk, members: frozenset[int], claims: Mapping[int, StatusBlock]
) -> tuple[int, ...]:
    """Rank a partition by the claims of its members; the highest wins. All bidders compute the same order."""
    blocks = [block for nodeid, block in claims.items() if nodeid in members]
    weights = [block.weight for block in blocks if block.weight]
    has_master = any(block.is_master for block in blocks)
    lowest_ids = (-nodeid for nodeid in sorted(members))
    return bool(weights), has_master and disk.master_wins, len(weights), sum(weights), has_master, *lowest_ids
