"""The protocol by which the daemons on corosync agree on each view.

corosync's process group orders messages, joins and leaves only while a ring lasts. It does not number the group's
states or report a change that the next one superseded, and each partition of a broken ring ends the order
differently. Any change therefore ends the view, and each daemon announces its history (`Here`). The next view starts
at the position in the order where the lowest node announces it (`Begin`). Both frames are valid for one `Moment`,
which every reader of the order knows; all daemons ignore a frame that arrives later.

This module does no I/O and reads no clock.

Source: cpg_overview(3); corosync's exec/cpg.c, cpg_sync_activate.
"""

from collections.abc import Callable, Iterable

from msgspec import Struct
from msgspec.structs import replace

from standfast.engine.contract import EngineEvent, Notice
from standfast.engine.corosync import group_frames
from standfast.engine.corosync.heartbeats import HeartbeatTracker
from standfast.engine.corosync.outbox import Outbox
from standfast.engine.corosync.received_messages import MessageReassembler
from standfast.engine.corosync.view_change import compute_views_to_deliver, next_view_id
from standfast.engine.topology import describe_nodeid_conflict
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.membership.view import DepartureReason, View


class GroupMember(Struct, frozen=True):
    """One process in the group."""

    nodeid: NodeId
    pid: int


class DepartedMember(Struct, frozen=True):
    """A process that is not in the group any more, and why."""

    seat: GroupMember
    reason: DepartureReason


class ViewFormation:
    """One daemon's state in the view agreement protocol."""

    def __init__(
        self,
        me: GroupMember,
        name: str,
        *,
        cast: Callable[[group_frames.Frame], None],
        tell: Callable[[EngineEvent], None],
        refused: Callable[[RefusedError], None],
        wall_ms: Callable[[], int],
    ) -> None:
        """`cast` multicasts a frame, `tell` gives the daemon an event, `refused` says why it cannot be a member.

        `wall_ms` is the time of day, which view_change.next_view_id needs.
        """
        self._me = me
        self._name = name
        self._cast = cast
        self._deliver_event = tell
        self._refused = refused
        self._wall_ms = wall_ms
        self.outbox = Outbox()
        self.view: View | None = None
        self.beats = HeartbeatTracker()
        self._processes: set[GroupMember] = set()  # processes of the group
        self._incompatible: set[GroupMember] = set()  # processes with another protocol version
        self._earlier_processes: set[GroupMember] = set()  # processes that joined before this one
        self._hosts: tuple[NodeId, ...] = ()  # machines of the ring
        self.moment = group_frames.MembershipEpoch()
        self._members: tuple[NodeId, ...] = ()  # members of the current view; empty between views
        self._announcements: dict[
            NodeId, group_frames.PresenceAnnouncement
        ] = {}  # announcements received in this moment
        self._announced = self._begun = group_frames.MembershipEpoch()  # when Here and Begin were last sent
        self._tally = MessageReassembler()
        self._gone: dict[NodeId, DepartureReason] = {}  # why members left the view
        self._full: set[NodeId] = set()
        self._silent: set[NodeId] = set()  # nodes whose daemon hangs

    @property
    def ring(self) -> int:
        """The sequence number of the latest ring."""
        return self.moment.ring

    @property
    def is_duplicate_daemon(self) -> bool:
        """Whether this node has a daemon already."""
        return bool(self.list_earlier_local_pids())

    def list_earlier_local_pids(self) -> list[int]:
        """Return the processes of this node that joined the group before this one, and that corosync still lists."""
        return sorted(seat.pid for seat in self._earlier_processes if seat.nodeid == self._me.nodeid)

    @property
    def is_sending_blocked(self) -> bool:
        """Whether sending is blocked, because there is no current view or a peer's inbox is full."""
        others = set(self._members) - {self._me.nodeid}
        return self._me.nodeid not in self._members or bool(self._full & others)

    def handle_group_change(
        self, members: Iterable[GroupMember], left: Iterable[DepartedMember], joined: Iterable[GroupMember]
    ) -> None:
        """Handle processes joining or leaving the group."""
        arrived = set(joined)
        self._processes = {*members, *arrived}
        for gone in left:
            self._reset_agreement(
                group_frames.MembershipEpoch(self.ring, gone.seat.nodeid, gone.seat.pid, came=False)
            )
            self._gone[gone.seat.nodeid] = gone.reason
        for seat in arrived:
            self._reset_agreement(group_frames.MembershipEpoch(self.ring, seat.nodeid, seat.pid, came=True))
        if self._me in arrived:
            self._earlier_processes = self._processes - arrived
        elif not self.is_duplicate_daemon and any(seat.nodeid == self._me.nodeid for seat in arrived):
            self._cast(group_frames.NodeIdInUse(self._name))
        self._earlier_processes &= self._processes
        self._incompatible &= self._processes

    def handle_ring_change(self, ring: int, hosts: Iterable[NodeId]) -> None:
        """Handle a new ring of `hosts`.

        The first report to a new process describes the existing ring, so it does not start a new moment.
        """
        self._hosts = tuple(sorted(hosts))
        if self.ring == 0:
            self.moment = replace(self.moment, ring=ring)
        elif ring != self.ring:
            self._reset_agreement(group_frames.MembershipEpoch(ring))

    def receive(self, seat: GroupMember, frame: group_frames.Frame) -> None:
        """Handle a delivered frame."""
        if self.is_duplicate_daemon:
            self._handle_duplicate_rejection(seat, frame)
            return
        sender = seat.nodeid
        self.beats.record_activity(sender)
        self._silent.discard(sender)
        match frame:
            case group_frames.MessageFragment():
                self._handle_fragment(sender, frame)
            case group_frames.PresenceAnnouncement(moment=moment) if moment == self.moment:
                self._handle_announcement(sender, frame)
            case group_frames.BeginView(moment=moment) if moment == self.moment and set(frame.members) <= set(
                self._announcements
            ):
                self._begin_view(frame)
            case group_frames.Expel(moment, nodeid) if moment == self.moment:
                self._gone[nodeid] = DepartureReason.NODE_DOWN
                self._advance_turn()
            case group_frames.InboxFull(is_full):
                (self._full.add if is_full else self._full.discard)(sender)
            case group_frames.Heartbeat() if sender == self._me.nodeid:
                self._expel_silent_nodes(self.beats.confirm_and_list_silent(self._peers))
            case group_frames.Heartbeat(rests):
                self.beats.record_peer_heartbeat(sender, rests=rests)
            case group_frames.JoinRejected():
                self._deliver_event(Notice(f"rejected {frame.text}"))
            case (
                group_frames.PresenceAnnouncement()
                | group_frames.BeginView()
                | group_frames.Expel()
                | group_frames.NodeIdInUse()
            ):
                pass  # its moment is over, or it is for a second daemon

    def handle_version_mismatch(self, seat: GroupMember, version: int) -> None:
        """Handle a frame of another protocol version.

        A new daemon without compatible peers exits. Any other daemon continues without the sender.
        """
        if seat in self._incompatible or self.is_duplicate_daemon:
            return
        self._incompatible.add(seat)
        text = (
            f"node id {seat.nodeid} uses protocol version {version}, but this node uses "
            f"version {group_frames.VERSION}; install the same release of standfast on both"
        )
        if (
            self.view is None
            and seat in self._earlier_processes
            and self._compatible_nodes == {self._me.nodeid}
        ):
            self._refused(RefusedError(f"{self._name}: {text}", code="engine-version"))
        else:
            self._deliver_event(Notice(text))

    def send_due_frames(self) -> bool:
        """Send the frames that are due. Call this after all deliveries have been processed.

        Return True if a heartbeat was sent along with a peer's, in which case the next turn restarts.
        """
        if self.is_duplicate_daemon or self.ring == 0 or self._me not in self._processes:
            return False
        if self._me.nodeid not in self._members and self._announced != self.moment:
            self._announced = self.moment
            self._cast(
                group_frames.PresenceAnnouncement(
                    moment=self.moment,
                    name=self._name,
                    pid=self._me.pid,
                    last_view=0 if self.view is None else self.view.view_id,
                    tally=self._tally.digest(),
                    silent=tuple(sorted(self._silent)),
                )
            )
        self._propose_view()
        if answers := self.beats.start_reply_if_due():
            self._cast(group_frames.Heartbeat(rests=True))
        return answers

    def send_heartbeat_if_due(self) -> None:
        """Start the next turn and send a heartbeat if one is due. Call this several times per token timeout."""
        if self.beats.tick_and_start_if_due(self._peers):
            self._cast(group_frames.Heartbeat(rests=True))

    @property
    def _compatible_nodes(self) -> set[NodeId]:
        """The nodes whose daemon uses this protocol version."""
        return {seat.nodeid for seat in self._processes - self._incompatible}

    @property
    def _peers(self) -> set[NodeId]:
        return self._compatible_nodes - {self._me.nodeid}

    def _reset_agreement(self, moment: group_frames.MembershipEpoch) -> None:
        """Discard the current agreement.

        A daemon may restart within its own process and leave again. A moment then has the same identity as an earlier
        one, whose frames must not count. A late frame that names neither has no effect (`receive`).
        """
        self.moment = moment
        self._announced = self._begun = group_frames.MembershipEpoch()
        self._members = ()
        self._announcements.clear()

    def _advance_turn(self) -> None:
        self._reset_agreement(replace(self.moment, turn=self.moment.turn + 1))

    def _handle_announcement(self, sender: NodeId, here: group_frames.PresenceAnnouncement) -> None:
        if self._members:
            self._advance_turn()  # an excluded daemon is back, so all announce themselves again
        else:
            self._announcements[sender] = here

    def _propose_view(self) -> None:
        """Send Begin if all daemons have announced themselves and this node has the lowest id."""
        if self._members or self._begun == self.moment:
            return
        hinted = {n for here in self._announcements.values() for n in here.silent} - set(self._announcements)
        nodes = tuple(sorted(self._compatible_nodes - hinted - self._silent))
        if not nodes or nodes[0] != self._me.nodeid or not set(nodes) <= set(self._announcements):
            return
        self._begun = self.moment
        heres = {n: self._announcements[n] for n in nodes}
        hosts = set(self._hosts) - self._compatible_nodes | set(nodes)
        self._cast(
            group_frames.BeginView(
                moment=self.moment,
                view_id=next_view_id(heres, self.ring, self._wall_ms()),
                members=nodes,
                hosts=tuple(sorted(hosts)),
            )
        )

    def _begin_view(self, begin: group_frames.BeginView) -> None:
        """Start a view. Every receiver does this, even if it is not a member."""
        heres = {n: self._announcements[n] for n in begin.members}
        self._advance_turn()
        self._members = begin.members
        self.beats.reset_missed()
        self._full.clear()  # daemons that are still full report it again
        if self._me.nodeid not in begin.members:
            return
        views = compute_views_to_deliver(self._me.nodeid, self.view, begin, heres, self._gone)
        self._tally = MessageReassembler()
        self._gone.clear()
        self.outbox.reset_for_resend()
        for view in views[:-1]:
            self._deliver_event(view)  # already over, so quorum is not evaluated for it
        hung = self._compatible_nodes.intersection(self._hosts).difference(begin.hosts)
        self.view = replace(views[-1], hung=tuple(sorted(hung)))
        self._deliver_event(self.view)

    def _handle_fragment(self, sender: NodeId, part: group_frames.MessageFragment) -> None:
        is_mine = sender == self._me.nodeid
        if is_mine:
            self.outbox.release_window(part)
        if self._me.nodeid not in self._members or self.view is None or part.view_id != self.view.view_id:
            return  # sent in another view; the sender will resend it
        was_due, message = self._tally.add_fragment(sender, part)
        if is_mine and was_due:
            self.outbox.confirm_fragment(part)
        if message is not None:
            self._deliver_event(message)

    def _expel_silent_nodes(self, silent: Iterable[NodeId]) -> None:
        """Mark these nodes as unresponsive, and expel those that are members."""
        for nodeid in silent:
            self._silent.add(nodeid)
            if nodeid in self._members:
                self._cast(group_frames.Expel(self.moment, nodeid))

    def _handle_duplicate_rejection(self, seat: GroupMember, frame: group_frames.Frame) -> None:
        """As a duplicate daemon on this node, wait for the first daemon's name, then report the conflict."""
        if (
            isinstance(frame, group_frames.NodeIdInUse)
            and seat.nodeid == self._me.nodeid
            and seat.pid != self._me.pid
        ):
            text = describe_nodeid_conflict(self._name, self._me.nodeid, frame.name)
            self._cast(group_frames.JoinRejected(text))
        elif isinstance(frame, group_frames.JoinRejected) and seat == self._me:
            self._refused(RefusedError(frame.text, code="nodeid-in-use"))
