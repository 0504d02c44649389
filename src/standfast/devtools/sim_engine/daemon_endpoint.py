"""A daemon's endpoint in the simulated engine: its messages in transit and its process group."""

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, NamedTuple

from standfast.devtools.sim_engine.pipe import Pipe
from standfast.engine.contract import EngineEvent, Message, Notice, Quorum, compute_quorum_event
from standfast.engine.quorum_flag import RingVotes
from standfast.engine.votequorum_info import FLAG_DEVICE_CAST, FLAG_QUORATE, build_vote_count
from standfast.ids import NodeId
from standfast.membership.quorum import Ballot, MembersChanged, VoteTableChanged, apply_quorum_event
from standfast.membership.view import View
from standfast.membership.votes import VoteTable

QUORUM_MS = (0, 5)  # the quorum flag follows its view, beside the messages
Sent = bytes | None  # a payload, or None for a leave request

_step = lru_cache(maxsize=1024)(
    apply_quorum_event
)  # all members of a view count the same votes, and so do many runs


class DiskVotes(NamedTuple):
    """Whether the ring of `hosts` has the quorum disk's votes; None while that is undecided."""

    hosts: tuple[NodeId, ...]
    has_votes: bool | None


class ViewMessageOrder:
    """The members of one view and the order they share; `is_stalled` while a cut link is not yet noticed."""

    def __init__(self, seats: Iterable[DaemonEndpoint]) -> None:
        self.seats = list(seats)
        self.log: list[Message] = []
        self.is_stalled = False

    def append(self, message: Message) -> None:
        """Give a message the next place in the order of all members."""
        self.log.append(message)
        count = len(self.log)
        for seat in self.seats:
            seat.deliver_up_to(count)


class DaemonEndpoint:
    """The endpoint of one daemon, from the time it attaches until it exits."""

    def __init__(
        self,
        nodeid: NodeId,
        name: str,
        votes: VoteTable,
        deliver: Callable[[EngineEvent], None],
        *,
        make_pipe: Callable[[tuple[int, int], Callable[[Any], None]], Pipe[Any]],
        delivery_ms: tuple[int, int],
        arrived: Callable[[DaemonEndpoint], None],
        silent_votes: int = 0,
    ) -> None:
        """`arrived` is called when something that the daemon sent waits for its place in the order.

        `silent_votes`: those of a quorum device that casts them only after `set_disk_votes`.
        """
        self.nodeid = nodeid
        self.name = name
        self.group: ViewMessageOrder | None = None
        self.piped = 0  # how many of the group's messages are delivered or on their way here
        self.waiting: list[Sent] = []  # sent, but not ordered yet
        self.is_closed = False
        self._arrived = arrived
        self._silent_votes = silent_votes
        self._disk: DiskVotes | None = None
        self._is_paused = False
        self._deliver = deliver
        self._ballot = Ballot(table=votes)
        self._view: View | None = None
        self._sent: Pipe[Sent] = make_pipe(delivery_ms, self._queue_for_ordering)
        self._ordered: Pipe[View | Message] = make_pipe(delivery_ms, self._deliver_event)
        self._aside: Pipe[Quorum | Notice] = make_pipe(QUORUM_MS, deliver)

    def send(self, sent: Sent) -> None:
        """Send a message or a leave request."""
        self._sent.put(sent)

    def configure(self, votes: VoteTable) -> None:
        """Set the vote table from which quorum is computed."""
        self._ballot = apply_quorum_event(self._ballot, VoteTableChanged(votes))
        self._report_quorum()

    def set_disk_votes(self, disk: DiskVotes) -> None:
        """Apply a decision of the quorum disk."""
        if disk != self._disk:
            self._disk = disk
            if not self._is_paused:
                self.resume()
            self._report_quorum()

    def deliver_notice(self, notice: Notice) -> None:
        """Deliver a notice."""
        self._aside.put(notice)

    def pause(self) -> None:
        """Suspend the endpoint: it neither sends nor receives."""
        self._is_paused = True
        for pipe in (self._sent, self._ordered, self._aside):
            pipe.pause()

    def resume(self) -> None:
        """Resume after `pause`, starting with the backlog."""
        self._is_paused = False
        for pipe in (self._sent, self._ordered, self._aside):
            pipe.resume()
        if self._disk is not None and self._disk.has_votes is None:
            self._ordered.pause()

    def close(self) -> tuple[Sent, ...]:
        """Close the endpoint, and return its outgoing messages that were still in transit."""
        self.is_closed = True
        self._ordered.close()
        self._aside.close()
        return self._sent.close()

    def count_delivered(self) -> int:
        """How many of the group's messages were delivered to this daemon: they cannot be kept from it any more."""
        return self.piped - self._ordered.count_newest_matching(lambda event: isinstance(event, Message))

    def deliver_partition_only(self, messages: Iterable[Message]) -> None:
        """Deliver messages that only this partition receives, after the shared ones."""
        for message in messages:
            self._ordered.put(message)

    def deliver_up_to(self, count: int) -> None:
        """Let exactly the group's first `count` messages reach this daemon; those under way can be taken back."""
        assert self.group is not None
        if count < self.piped:
            self._ordered.drop_newest(self.piped - count)
        for message in self.group.log[self.piped : count]:
            self._ordered.put(message)
        self.piped = count

    def join_group(self, group: ViewMessageOrder, view: View) -> None:
        """Join the order of a new view, after the messages already ordered for this daemon in the old view."""
        self.leave_group()
        self.group, self.piped = group, 0
        self._ordered.put(view)

    def leave_group(self) -> None:
        """Leave the current group."""
        if self.group is not None:
            self.group.seats.remove(self)
            self.group = None

    def _queue_for_ordering(self, sent: Sent) -> None:
        self.waiting.append(sent)
        self._arrived(self)

    def _deliver_event(self, event: View | Message) -> None:
        if isinstance(event, Message):
            self._deliver(event)
            return
        self._view = event
        self._ballot = _step(self._ballot, MembersChanged(event.members))
        self._deliver(event)
        self._report_quorum()

    def _report_quorum(self) -> None:
        disk = self._disk
        if self._view is None or (disk and (disk.has_votes is None or disk.hosts != self._view.hosts)):
            return
        if self._silent_votes:
            is_cast = bool(disk and disk.has_votes)
            self._aside.put(
                compute_quorum_with_device(
                    self._view, self._ballot.table, self._silent_votes, is_cast=is_cast
                )
            )
        else:
            self._aside.put(compute_quorum_event(self._view, self._ballot))


def compute_quorum_with_device(view: View, table: VoteTable, device_votes: int, *, is_cast: bool) -> Quorum:
    """Return the quorum flag of a view in a cluster with a quorum device."""
    votes = dict(table.votes)
    expected = sum(votes.values()) + device_votes
    total, quorum = sum(votes.get(host, 0) for host in view.hosts), expected // 2 + 1
    total += device_votes if is_cast else 0
    count = build_vote_count(
        flags=(FLAG_QUORATE if total >= quorum else 0) | (FLAG_DEVICE_CAST if is_cast else 0),
        quorum=quorum,
        total=total,
        expected=expected,
        device=device_votes,
    )
    counted = RingVotes(ring=view.view_id, count=count, votes=table.votes)
    return Quorum(view.view_id, counted.is_quorate_with_only(view.members), attainable=count.quorate)
