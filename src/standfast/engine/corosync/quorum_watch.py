"""Tracks the quorum of this node's view. Queries run in a separate thread, because they block if corosync hangs."""

import asyncio
import os
import selectors
import threading
from collections.abc import Callable
from time import monotonic

from standfast.engine.contract import Quorum
from standfast.engine.corosync import vote_steps
from standfast.engine.corosync.corosync_library import CorosyncError, VotequorumConnection
from standfast.engine.corosync.formation import ViewFormation
from standfast.engine.quorum_flag import DOUBT_S, QuorumFlag, RingVotes
from standfast.engine.votequorum_info import FLAG_DEVICE, FLAG_LAST_MAN_STANDING, VoteCount
from standfast.ids import NodeId
from standfast.membership.quorum import build_votequorum_table
from standfast.membership.votes import VoteTable

TURN_S = 0.2  # delay per lower node id before setting the votes, which are cluster-wide
AGAIN_S = 0.5  # retry delay: corosync often rejects a change only while another is in progress
DEVICE_POLL_S = 0.5  # how often to check for the missing votes of a quorum device
READ_TRIES = 5  # attempts to read a consistent vote count


class QuorumWatch:
    """The monitoring thread. It calls `counted` after each change, `alive` at each heartbeat, and finally `lost`.

    All three are called in the thread.
    """

    def __init__(
        self,
        nodeid: NodeId,
        table: VoteTable,
        *,
        beat_s: float,
        counted: Callable[[RingVotes], None],
        alive: Callable[[], None],
        refused: Callable[[str], None],
        lost: Callable[[CorosyncError], None],
    ) -> None:
        """`table` holds corosync's initial votes. `refused` receives a message if corosync rejects a change."""
        self._nodeid = nodeid
        self._table = table
        self._is_configured = False  # until a table is configured, corosync.conf applies
        self._refusal = ""  # the last reported rejection
        self._is_in_doubt = False  # the last attempt was rejected
        self._retries = vote_steps.VoteRetries()
        self._should_reset_retries = False  # conditions changed, so reverted steps may be retried
        self._needed = 0
        self._turn_at: float | None = None  # when this node is due to set the votes
        self._beat_s = beat_s
        self._counted = counted
        self._alive = alive
        self._refused = refused
        self._lost = lost
        self._ring = 0
        self._device_votes = 0  # that the quorum device had cast at the last count
        self._awaits_device = False
        self._asked = 0  # number of recount requests
        self._is_due = False
        self._is_closed = False
        self._wake_in, self._wake_out = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        self._thread = threading.Thread(target=self._run, name="quorum", daemon=True)

    def start(self) -> None:
        """Start the monitoring thread."""
        self._thread.start()

    def set_vote_table(self, table: VoteTable) -> None:
        """Have the votes counted by this table from now on."""
        self._should_reset_retries = self._should_reset_retries or table != self._table
        self._table = table
        self._is_configured = True
        self._wake()

    def handle_reload(self, beat_s: float) -> None:
        """Check corosync's votes against the table after a configuration reload, and use `beat_s` from now on."""
        self._should_reset_retries = True
        self._beat_s = beat_s
        self._wake()

    def request_recount(self) -> int:
        """Request a recount, and return the lowest sequence number that its result can have."""
        self._asked += 1
        self._is_due = True
        self._wake()
        return self._asked

    def close(self) -> None:
        """End the thread, without waiting for it: corosync may hang. To be called once."""
        self._is_closed = True
        self._wake()
        os.close(self._wake_out)

    def _wake(self) -> None:
        try:
            os.write(self._wake_out, b".")
        except BlockingIOError, BrokenPipeError:
            return  # it has been woken already, or has ended

    def _run(self) -> None:
        try:
            votes = VotequorumConnection(ring=self._note_ring, quorate=self._schedule_recount)
            try:
                self._watch(votes)
            finally:
                votes.close()
        except CorosyncError as failure:
            self._lost(failure)
        finally:
            os.close(self._wake_in)

    def _watch(self, votes: VotequorumConnection) -> None:
        with selectors.DefaultSelector() as selector:
            selector.register(votes.descriptor(), selectors.EVENT_READ)
            selector.register(self._wake_in, selectors.EVENT_READ)
            while not self._is_closed:
                ready = [key.fd for key, _ in selector.select(self._compute_wait_s())]
                if self._wake_in in ready:
                    os.read(self._wake_in, 4096)
                votes.dispatch()
                # corosync reports a device vote only if it changes corosync's quorum, but it may change the
                # daemons'.
                if not ready and votes.read_vote_count().device_votes != self._device_votes:
                    self._is_due = True
                if self._is_configured and (self._is_due or self._wake_in in ready):
                    # Always recheck: corosync reverts to its file when a node leaves and on reload.
                    self._is_due = True
                    if self._turn_at is None:
                        self._turn_at = monotonic() + TURN_S * self._count_reachable_lower_ids(votes)
                if self._turn_at is not None and monotonic() >= self._turn_at:
                    self._turn_at = None
                    self._is_due = True
                    self._apply_vote_table(votes, self._table)
                if self._is_due and self._ring:
                    self._is_due = False
                    self._counted(self._read_ring_votes(votes))
                self._alive()

    def _compute_wait_s(self) -> float:
        if self._turn_at is None:
            return min(self._beat_s, DEVICE_POLL_S) if self._awaits_device else self._beat_s
        return min(self._beat_s, max(0.0, self._turn_at - monotonic()))

    def _count_reachable_lower_ids(self, votes: VotequorumConnection) -> int:
        """Return the number of reachable nodes with a lower id."""
        return sum(
            1 for n, _ in self._table.votes if n < self._nodeid and votes.read_node_votes(n) is not None
        )

    def _read_ring_votes(self, votes: VotequorumConnection) -> RingVotes:
        asked = self._asked
        count, each = votes.read_vote_count(), self._read_votes_by_node(votes)
        for _ in range(READ_TRIES):
            before, count = count, votes.read_vote_count()
            if before == count:
                break
            each = self._read_votes_by_node(votes)
        self._device_votes = count.device_votes
        self._awaits_device = count.device_votes < count.device_votes_max
        return RingVotes(
            ring=self._ring,
            asked=asked,
            count=count,
            votes=tuple(each.items()),
            needed=self._needed,
            table=self._table.votes,
        )

    def _read_votes_by_node(self, votes: VotequorumConnection) -> dict[int, int]:
        return {n: v for n, _ in self._table.votes if (v := votes.read_node_votes(n)) is not None}

    def _apply_vote_table(self, votes: VotequorumConnection, table: VoteTable) -> None:
        """Bring corosync's votes in line with the table. Rejected steps are retried at each change."""
        refusals: dict[int, str] = {}  # by node; 0: the expected votes
        leaving, is_told_otherwise = table.leaving, bool(table.expects)
        if self._should_reset_retries:
            self._should_reset_retries = False
            self._retries.reset()
        table = build_votequorum_table(
            table, tuple(n for n, _ in table.votes if votes.read_node_votes(n) is not None)
        )
        wanted = {int(n): count for n, count in table.votes}
        for _ in range(vote_steps.STEPS_MAX):
            count = votes.read_vote_count()
            each = self._read_votes_by_node(votes)
            # corosync includes the device's votes in the expected votes even while the device is down.
            least = sum(each.values()) + count.device_votes_max
            each = {n: v for n, v in each.items() if n not in refusals}
            has_device = count.flags & FLAG_DEVICE or (count.device_votes_max and not is_told_otherwise)
            decides = table.two_node or count.flags & FLAG_LAST_MAN_STANDING or has_device or 0 in refusals
            expected = 0 if decides else max(table.expected_votes, least)
            step = vote_steps.plan_next_step(each, wanted, count.total_votes, count.expected_votes, expected)
            if step is None:
                if expected > table.expected_votes and count.device_votes_max:
                    why = f"it expects {expected} including the quorum device"
                    refusals[0] = f"{table.expected_votes} expected votes ({why})"
                break
            nodeid = step.nodeid if isinstance(step, vote_steps.NodeVotesStep) else 0
            if self._retries.count_and_check_limit(step, each, count):
                refusals[nodeid] = f"{_describe_vote_change(step)} (it reverts to the previous value)"
                continue
            try:
                self._apply_vote_change(votes, step)
            except CorosyncError as failure:
                refusals[nodeid] = f"{_describe_vote_change(step)} ({failure})"
        told = [text for nodeid, text in sorted(refusals.items()) if nodeid not in leaving]
        # A node that leaves for good keeps its votes until it is gone, where quorum needs them.
        self._needed = (table.expected_votes + 2) // 2 if told else 0  # a majority
        if told and not self._is_in_doubt:
            self._is_in_doubt, self._turn_at = True, monotonic() + AGAIN_S
            return
        self._is_in_doubt = bool(told)
        refusal = "; ".join(told)
        if refusal and refusal != self._refusal:
            self._refused(f"corosync rejected {refusal}; retrying when its votes change")
        self._refusal = refusal

    def _apply_vote_change(
        self, votes: VotequorumConnection, step: vote_steps.NodeVotesStep | vote_steps.ExpectedVotesStep
    ) -> None:
        if isinstance(step, vote_steps.NodeVotesStep):
            votes.set_votes(step.nodeid, step.votes)
        else:
            votes.set_expected_votes(step.votes)

    def _note_ring(self, ring: int) -> None:
        self._should_reset_retries = self._should_reset_retries or ring != self._ring
        self._ring = ring

    def _schedule_recount(self) -> None:
        self._is_due = True


def _describe_vote_change(step: vote_steps.NodeVotesStep | vote_steps.ExpectedVotesStep) -> str:
    if isinstance(step, vote_steps.NodeVotesStep):
        return f"{step.votes} votes for node {step.nodeid}"
    return f"{step.votes} expected votes"


class ViewQuorum:
    """Tracks the quorum flag of the current view."""

    def __init__(
        self, formation: ViewFormation, *, look: Callable[[], int], tell: Callable[[Quorum], None]
    ) -> None:
        """`look` has the votes counted again, and returns the number of that count."""
        self._loop = asyncio.get_running_loop()
        self._formation = formation
        self._request_recount = look
        self._report = tell
        self._counted: RingVotes | None = None
        self._asked = 0  # counts from before the view are ignored, because they may be incomplete
        self._flag = QuorumFlag()
        self._doubt: asyncio.TimerHandle | None = None  # rechecks a suspected loss of quorum

    @property
    def vote_count(self) -> VoteCount | None:
        """corosync's latest vote count; None before the first."""
        return None if self._counted is None else self._counted.count

    def begin_view(self) -> None:
        """Wait for the votes of a view that has just begun."""
        self._asked = self._request_recount()

    def handle_vote_count(self, counted: RingVotes) -> None:
        """Handle a new vote count from corosync."""
        self._counted = counted
        self.evaluate_quorum()

    def evaluate_quorum(self) -> None:
        """Report the quorum flag, once corosync has counted the votes of the view's ring."""
        view, counted = self._formation.view, self._counted
        if (
            view is None
            or counted is None
            or counted.ring != self._formation.ring
            or counted.asked < self._asked
        ):
            return
        flag = self._flag.evaluate_change(view, counted, self._loop.time())
        if flag is not None:
            self._report(flag)
        elif self._flag.is_loss_unconfirmed and self._doubt is None:
            self._doubt = self._loop.call_later(DOUBT_S, self._recheck_quorum)

    def close(self) -> None:
        """Cancel the pending recheck."""
        if self._doubt is not None:
            self._doubt.cancel()

    def _recheck_quorum(self) -> None:
        self._doubt = None
        self._request_recount()
