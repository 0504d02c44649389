"""Synchronizes the nodes' event logs: each node broadcasts its local events and fetches those that it missed.

One of two nodes also has quorum alone. If it then rejoins its peer, it broadcasts the cluster events of that time too.
The peer would otherwise report a service as down while this node served it.
"""

import asyncio
import logging
import zlib
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.replication.ledger_sharing_entries import LedgerPage, LedgerRequested
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.ids import NodeId
from standfast.node.files.ledger import EventLogFiles
from standfast.node.ledger.clock_difference import SKEW_MS, ClockOffsetEstimator
from standfast.node.ledger.event_log_writer import now_ms
from standfast.wire.ledger import DAY_MS, Gap, LedgerLine, encode_line, read_lines

PAGE_BYTES = 256 * 1024  # uncompressed size of a page
PAGE_BYTES_MAX = 8 * PAGE_BYTES  # limit on the uncompressed size of a received page
BATCH_S = 0.5  # local events are batched for this long
ANSWER_S_MAX = 10.0  # timeout for a page, after which the next node is asked
UNSENT_MAX = 2000  # lines queued until they can be sent; the oldest are dropped first
OVERLAP_MS = 60_000  # also fetch this period before the gap, when this node may have lagged behind
SPLIT_MS_MAX = 7 * DAY_MS  # how far back the events of a split-brain are shared
SKEW_WARNING_MS = 30_000  # a clock offset of this size is reported to operators

logger = logging.getLogger(__name__)


class EventLogSync:
    """Exchanges event log lines with the other nodes for one incarnation of the daemon."""

    def __init__(
        self,
        ledger: EventLogFiles,
        nodeid: NodeId,
        incarnation: str,
        *,
        get_participant: Callable[[], Participant],
        send: Callable[[Entry], object],
        record_event: Callable[[str, str, str], None],
        tasks: asyncio.TaskGroup,
    ) -> None:
        """`record_event` records changes in clock skew. It takes the event name, the node name and a message."""
        self._ledger = ledger
        self._nodeid = nodeid
        self._incarnation = incarnation
        self._get_participant = get_participant
        self._send = send
        self._record_event = record_event
        self._clocks = ClockOffsetEstimator()
        self._ahead_of_us: set[NodeId] = set()  # nodes whose clocks are far ahead
        self._tasks = tasks
        gap = ledger.gap
        # Times in the future were written while the clock was ahead.
        last_ms = (
            gap.since_ms if gap and gap.since_ms <= now_ms() else ledger.find_last_cluster_event_ms(now_ms())
        )
        self._last_ms = last_ms  # of the cluster events that earlier daemons have recorded
        self._since_ms = max(0, last_ms - OVERLAP_MS)
        self._until_ms = 0
        self._asked_ms = 0
        self._unsent: deque[LedgerLine] = deque(maxlen=UNSENT_MAX)
        self._timer: asyncio.TimerHandle | None = None
        self._sources: list[NodeId] = []  # nodes to fetch from; the first is the current source
        self._page_timer: asyncio.TimerHandle | None = None
        self._has_begun = False
        self._is_alone = False  # no other member was present when fetching first became possible
        # From `_since_ms` on, this node lacks the cluster's events, and the other nodes lack its local events.
        own = [line for line in self._ledger.read(self._since_ms, now_ms()) if line.told_by]
        self._unsent.extendleft(reversed(own[-UNSENT_MAX:]))
        self._ledger.set_missing_period(Gap(since_ms=self._since_ms, until_ms=now_ms()))

    def queue_broadcast(self, line: LedgerLine) -> None:
        """Queue a locally observed line for broadcast to the other nodes."""
        self._unsent.append(line)
        self.handle_state_change()

    def handle_state_change(self) -> None:
        """Start fetching missed events and schedule a broadcast, if the current state allows it."""
        if not self._unsent and self._has_begun:
            return
        state = self._get_state_if_sharing()
        if state is None:
            return
        if not self._has_begun:
            self._start_catch_up(state)
        if self._unsent and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(BATCH_S, self._broadcast_unsent)

    def handle_message(self, sender: NodeId, entry: LedgerRequested | LedgerPage) -> None:
        """Handle another node's request for events, or a page of events from it."""
        if isinstance(entry, LedgerRequested):
            if entry.of == self._nodeid and sender != self._nodeid:
                self._tasks.create_task(self._send_page(sender, entry))
        elif sender != self._nodeid and entry.incarnation in ("", self._incarnation):
            self._tasks.create_task(self._merge_page(sender, entry))

    def _start_catch_up(self, state: ClusterState) -> None:
        """Start fetching missed events. A lone node waits for another one, which may have run without it."""
        sources = _choose_source_nodes(state, self._nodeid)
        if self._is_alone and not any(_is_online(state, nodeid) for nodeid in sources):
            return
        if not sources and len(state.config.nodes) > 1:
            self._is_alone = True
            if not self._since_ms:  # there is no evidence that the cluster ran before
                self._ledger.set_missing_period(None)
            return
        self._has_begun = True
        self._until_ms = now_ms()
        self._sources = sources
        if sources and state.config.two_node:
            self._tasks.create_task(self._share_split_and_request_page(state.name_of(sources[0])))
        else:
            self._request_page()

    async def _share_split_and_request_page(self, peer: str) -> None:
        """The order matters: once the peer's events have arrived, they cannot be told from this node's own."""
        lines = await asyncio.to_thread(self._read_events_without, peer)
        if lines:
            page = await asyncio.to_thread(pack_page, lines[:UNSENT_MAX])
            self._send(LedgerPage(incarnation="", packed=page, now_ms=now_ms()))
        self._request_page()

    def _read_events_without(self, peer: str) -> list[LedgerLine]:
        """Return the cluster events since this node last lost or missed its peer, unless they had met again."""
        events: list[LedgerLine] = []
        alone_count = 0
        for line in self._iter_earlier_cluster_events():
            if line.event == "member.joined" or (line.event, line.subject) == ("member.online", peer):
                break
            events.append(line)
            if line.subject == peer and line.event in ("member.lost", "fence.awaited"):
                alone_count = len(events)
        return events[:alone_count][::-1]

    def _iter_earlier_cluster_events(self) -> Iterator[LedgerLine]:
        """Yield the cluster events of earlier daemons, newest first. Only one day is in memory at a time."""
        for until_ms in range(self._last_ms, max(0, self._last_ms - SPLIT_MS_MAX), -DAY_MS):
            lines = self._ledger.read(max(0, until_ms - DAY_MS + 1), until_ms)
            yield from (line for line in reversed(lines) if not line.told_by)

    def _get_state_if_sharing(self) -> ClusterState | None:
        """Return the state if this node is an active member, otherwise None."""
        node = self._get_participant()
        state, allowed = node.session.state, compute_permission(node)
        if state is None or not allowed.may_act:
            return None
        return state if _is_online(state, self._nodeid) else None

    def _broadcast_unsent(self) -> None:
        self._timer = None
        state = self._get_state_if_sharing()
        if state is None:
            return
        lines, self._unsent = tuple(self._unsent), deque(maxlen=UNSENT_MAX)
        if len(state.members) > 1:
            self._send(LedgerPage(incarnation="", packed=pack_page(lines), now_ms=now_ms()))

    def _request_page(self) -> None:
        """Request a page from the current source, or clear the gap if no source remains."""
        if self._page_timer is not None:
            self._page_timer.cancel()
            self._page_timer = None
        if not self._sources:
            self._ledger.set_missing_period(None)
            return
        self._asked_ms = now_ms()
        self._send(
            LedgerRequested(
                of=self._sources[0],
                incarnation=self._get_participant().session.me.incarnation,
                since_ms=self._since_ms,
                until_ms=self._until_ms,
                now_ms=self._asked_ms,
            )
        )
        self._page_timer = asyncio.get_running_loop().call_later(ANSWER_S_MAX, self._try_next_source)

    def _try_next_source(self) -> None:
        self._sources = self._sources[1:]
        self._until_ms = now_ms()
        self._request_page()

    async def _send_page(self, sender: NodeId, asked: LedgerRequested) -> None:
        heard_ms = now_ms()
        ahead_ms = self._clocks.estimate_ahead_ms(sender, asked.now_ms, heard_ms)
        since_ms = asked.since_ms + ahead_ms
        # The requester's clock may be behind, or the request was delayed. Prefer sending too much to leaving a gap.
        late_ms = heard_ms - asked.now_ms
        until_ms = asked.until_ms + (late_ms if late_ms >= SKEW_MS else ahead_ms)
        lines, more = await asyncio.to_thread(self._ledger.read_newest, since_ms, until_ms, PAGE_BYTES)
        page = await asyncio.to_thread(pack_page, lines)
        self._send(LedgerPage(incarnation=asked.incarnation, packed=page, now_ms=now_ms(), more=more))

    async def _merge_page(self, sender: NodeId, page: LedgerPage) -> None:
        self._record_clock_skew(sender, page.now_ms - now_ms())
        is_answer = bool(page.incarnation and self._sources) and sender == self._sources[0]
        asked_ms = self._asked_ms if is_answer else None
        ahead_ms = self._clocks.estimate_ahead_ms(sender, page.now_ms, now_ms(), asked_ms)
        received = await asyncio.to_thread(unpack_page, page.packed)
        lines = [replace(line, at_ms=max(0, line.at_ms + ahead_ms)) for line in received]
        if page.incarnation and lines:
            first_ms, last_ms = lines[0].at_ms - SKEW_MS, lines[-1].at_ms + SKEW_MS
            known = {line.id: line for line in await asyncio.to_thread(self._ledger.read, first_ms, last_ms)}
            self._ledger.add([line for line in lines if _is_missing_or_logged_late(line, known.get(line.id))])
        elif lines:
            self._ledger.add(lines)
        if not page.incarnation or not self._sources or sender != self._sources[0]:
            return
        if page.more and lines:
            self._until_ms = lines[0].at_ms - 1
            self._ledger.set_missing_period(Gap(since_ms=self._since_ms, until_ms=self._until_ms))
            self._request_page()
        else:
            self._try_next_source()

    def _record_clock_skew(self, sender: NodeId, ahead_ms: int) -> None:
        """Record when the sender's clock becomes, or ceases to be, far ahead. Skew misleads operators who compare times.

        A clock that appears to be behind may be due to a delayed message. If it really is behind, that node reports
        this one.
        """
        state = self._get_participant().session.state
        is_ahead = ahead_ms >= SKEW_WARNING_MS
        if state is None or is_ahead is (sender in self._ahead_of_us):
            return
        self._ahead_of_us ^= {sender}
        name, me = state.name_of(sender), state.name_of(self._nodeid)
        if is_ahead:
            self._record_event("clock.differs", name, f"its clock is {ahead_ms // 1000} s ahead of {me}")
        else:
            self._record_event("clock.agrees", name, f"its clock is in sync with {me} again")


def _is_missing_or_logged_late(line: LedgerLine, known: LedgerLine | None) -> bool:
    """Whether this node lacks a line, or recorded it late because of a stall."""
    return known is None or line.at_ms < known.at_ms - SKEW_MS


def _is_online(state: ClusterState, nodeid: NodeId) -> bool:
    member = state.member(nodeid)
    return member is not None and member.status is MemberStatus.ONLINE


def _choose_source_nodes(state: ClusterState, me: NodeId) -> list[NodeId]:
    """Return the nodes to fetch events from: the oldest other member, or all the oldest if this node joined with them."""
    others = [m for m in state.members if m.nodeid != me and m.status is not MemberStatus.AWAY]
    if not others:
        return []
    first = min(m.joined_epoch for m in others)
    mine = state.member(me)
    oldest = [m.nodeid for m in others if m.joined_epoch == first]
    return oldest if mine is None or mine.joined_epoch == first else oldest[:1]


def pack_page(lines: Sequence[LedgerLine]) -> str:
    """Encode event log lines as a compressed, base64-encoded page."""
    return b64encode(zlib.compress(b"".join(encode_line(line) for line in lines))).decode()


def unpack_page(page: str) -> list[LedgerLine]:
    """Decode the lines of a page, reading at most PAGE_BYTES_MAX. A damaged page yields no lines."""
    reader = zlib.decompressobj()
    try:
        data = reader.decompress(b64decode(page, validate=True), PAGE_BYTES_MAX)
    except (zlib.error, ValueError) as failure:
        logger.warning("ledger.unreadable", extra={"reason": str(failure)})
        return []
    return read_lines(data)
