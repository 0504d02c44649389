"""How every node comes to the same ledger: each tells what it alone saw, and gets what happened while it was away."""

import asyncio
import logging
import zlib
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from standfast.cluster.entry import Entry
from standfast.cluster.ledger_sharing_entries import LedgerAsked, LedgerPage
from standfast.cluster.participant import Participant, permission
from standfast.cluster.releases import LEDGER_SINCE
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.ids import NodeId
from standfast.node.files.ledger import Ledger
from standfast.node.ledger.bookkeeper import now_ms
from standfast.node.ledger.clock_difference import SKEW_MS, ClockDifferences
from standfast.wire.ledger import Gap, LedgerLine, encode_line, read_lines

PAGE_BYTES = 256 * 1024  # of lines, before they are compressed
PAGE_BYTES_MAX = 8 * PAGE_BYTES  # longest page that is read
GATHER_S = 0.5  # what this node alone sees is told together
ANSWER_S_MAX = 10.0  # longest wait for a page; then another node is asked
UNTOLD_MAX = 2000  # lines that wait for others to be there; the oldest go first
OVERLAP_MS = 60_000  # before this node went: what the others had read, and it had not
APART_MS = 30_000  # clocks that differ by more are told to people

logger = logging.getLogger(__name__)


class LedgerSharing:
    """One node's part in it, for one life of its daemon."""

    def __init__(
        self,
        ledger: Ledger,
        nodeid: NodeId,
        incarnation: str,
        *,
        participant: Callable[[], Participant],
        send: Callable[[Entry], object],
        note: Callable[[str, str, str], None],
        tasks: asyncio.TaskGroup,
    ) -> None:
        """`note` hears, as event, node and sentence, whose clock is far from this node's."""
        self._ledger = ledger
        self._nodeid = nodeid
        self._incarnation = incarnation
        self._participant = participant
        self._send = send
        self._note = note
        self._clocks = ClockDifferences()
        self._ahead_of_us: set[NodeId] = set()  # nodes whose clocks are far ahead
        self._tasks = tasks
        gap = ledger.gap
        self._since_ms = max(0, (gap.since_ms if gap else ledger.last_shared_ms()) - OVERLAP_MS)
        self._until_ms = 0
        self._asked_ms = 0
        self._untold: deque[LedgerLine] = deque(maxlen=UNTOLD_MAX)
        self._timer: asyncio.TimerHandle | None = None
        self._sources: list[NodeId] = []  # nodes that are still to be asked; the first one is
        self._patience: asyncio.TimerHandle | None = None
        self._has_begun = False
        self._is_alone = False  # when it could first have asked
        # From here on this node lacks what the others know, and they what it alone saw since.
        own = [line for line in self._ledger.read(self._since_ms, now_ms()) if line.told_by]
        self._untold.extendleft(reversed(own[-UNTOLD_MAX:]))
        self._ledger.mark_gap(Gap(since_ms=self._since_ms, until_ms=now_ms()))

    def tell(self, line: LedgerLine) -> None:
        """This node alone has seen something: tell the others when there are any."""
        self._untold.append(line)
        self.look()

    def look(self) -> None:
        """The participant may be another than before."""
        if not self._untold and self._has_begun:
            return
        state = self._speaking()
        if state is None:
            return
        if not self._has_begun:
            self._begin(state)
        if self._untold and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(GATHER_S, self._tell_all)

    def hear(self, sender: NodeId, entry: LedgerAsked | LedgerPage) -> None:
        """Another node asks, or tells."""
        if isinstance(entry, LedgerAsked):
            if entry.of == self._nodeid and sender != self._nodeid:
                self._tasks.create_task(self._answer(sender, entry))
        elif sender != self._nodeid and entry.incarnation in ("", self._incarnation):
            self._tasks.create_task(self._take(sender, entry))

    def _begin(self, state: ClusterState) -> None:
        """Ask for what was missed. A node that is alone waits for one that may have gone on without it."""
        sources = _sources(state, self._nodeid)
        if self._is_alone and not any(_is_online(state, nodeid) for nodeid in sources):
            return
        if not sources and len(state.config.nodes) > 1:
            self._is_alone = True
            if not self._since_ms:  # nothing says that there was a cluster before
                self._ledger.mark_gap(None)
            return
        self._has_begun = True
        self._until_ms = now_ms()
        self._sources = sources
        self._ask()

    def _speaking(self) -> ClusterState | None:
        """The state, where this node takes part and all in the view can read what is told; else None."""
        node = self._participant()
        state, allowed = node.session.state, permission(node)
        if state is None or min(state.protocol, allowed.spoken) < LEDGER_SINCE or not allowed.may_act:
            return None
        return state if _is_online(state, self._nodeid) else None

    def _tell_all(self) -> None:
        self._timer = None
        state = self._speaking()
        if state is None:
            return
        lines, self._untold = tuple(self._untold), deque(maxlen=UNTOLD_MAX)
        if len(state.members) > 1:
            self._send(LedgerPage(incarnation="", packed=packed(lines), now_ms=now_ms()))

    def _ask(self) -> None:
        """Ask the next node, or be content."""
        if self._patience is not None:
            self._patience.cancel()
            self._patience = None
        if not self._sources:
            self._ledger.mark_gap(None)
            return
        self._asked_ms = now_ms()
        self._send(
            LedgerAsked(
                of=self._sources[0],
                incarnation=self._participant().session.me.incarnation,
                since_ms=self._since_ms,
                until_ms=self._until_ms,
                now_ms=self._asked_ms,
            )
        )
        self._patience = asyncio.get_running_loop().call_later(ANSWER_S_MAX, self._ask_another)

    def _ask_another(self) -> None:
        """Nobody answered: it may be gone, or has more to do."""
        self._patience = None
        self._next_source()

    def _next_source(self) -> None:
        self._sources = self._sources[1:]
        self._until_ms = now_ms()
        self._ask()

    async def _answer(self, sender: NodeId, asked: LedgerAsked) -> None:
        heard_ms = now_ms()
        ahead_ms = self._clocks.ahead_ms(sender, asked.now_ms, heard_ms)
        since_ms = asked.since_ms + ahead_ms
        # Its clock may be behind, or the question was held up: rather a little more than what is missing then.
        late_ms = heard_ms - asked.now_ms
        until_ms = asked.until_ms + (late_ms if late_ms >= SKEW_MS else ahead_ms)
        lines, more = await asyncio.to_thread(self._ledger.newest, since_ms, until_ms, PAGE_BYTES)
        page = await asyncio.to_thread(packed, lines)
        self._send(LedgerPage(incarnation=asked.incarnation, packed=page, now_ms=now_ms(), more=more))

    async def _take(self, sender: NodeId, page: LedgerPage) -> None:
        self._compare_clocks(sender, page.now_ms - now_ms())
        is_answer = bool(page.incarnation and self._sources) and sender == self._sources[0]
        asked_ms = self._asked_ms if is_answer else None
        ahead_ms = self._clocks.ahead_ms(sender, page.now_ms, now_ms(), asked_ms)
        told = await asyncio.to_thread(unpacked, page.packed)
        lines = [replace(line, at_ms=max(0, line.at_ms + ahead_ms)) for line in told]
        if page.incarnation and lines:
            first_ms, last_ms = lines[0].at_ms - SKEW_MS, lines[-1].at_ms + SKEW_MS
            known = {line.id: line for line in await asyncio.to_thread(self._ledger.read, first_ms, last_ms)}
            self._ledger.add([line for line in lines if _is_news(line, known.get(line.id))])
        elif lines:
            self._ledger.add(lines)
        if not page.incarnation or not self._sources or sender != self._sources[0]:
            return
        if page.more and lines:
            self._until_ms = lines[0].at_ms - 1
            self._ledger.mark_gap(Gap(since_ms=self._since_ms, until_ms=self._until_ms))
            self._ask()
        else:
            self._next_source()

    def _compare_clocks(self, sender: NodeId, ahead_ms: int) -> None:
        """Tell people once that a node's clock is far ahead: they compare times, and ask for some.

        One that seems to be behind may only have been heard late; that node finds this one ahead.
        """
        state = self._participant().session.state
        is_ahead = ahead_ms >= APART_MS
        if state is None or is_ahead is (sender in self._ahead_of_us):
            return
        self._ahead_of_us ^= {sender}
        name, me = state.name_of(sender), state.name_of(self._nodeid)
        if is_ahead:
            self._note("clock.differs", name, f"its clock is {ahead_ms // 1000} s ahead of that of {me}")
        else:
            self._note("clock.agrees", name, f"its clock is that of {me} again")


def _is_news(line: LedgerLine, known: LedgerLine | None) -> bool:
    """Whether this node lacks a line, or has heard of it late: it stood still then."""
    return known is None or line.at_ms < known.at_ms - SKEW_MS


def _is_online(state: ClusterState, nodeid: NodeId) -> bool:
    member = state.member(nodeid)
    return member is not None and member.status is MemberStatus.ONLINE


def _sources(state: ClusterState, me: NodeId) -> list[NodeId]:
    """Who knows what this node has missed: the one that was there longest; where all have just come, each a part."""
    others = [m for m in state.members if m.nodeid != me and m.status is not MemberStatus.AWAY]
    if not others:
        return []
    first = min(m.joined_epoch for m in others)
    mine = state.member(me)
    oldest = [m.nodeid for m in others if m.joined_epoch == first]
    return oldest if mine is None or mine.joined_epoch == first else oldest[:1]


def packed(lines: Sequence[LedgerLine]) -> str:
    """Return lines as a page."""
    return b64encode(zlib.compress(b"".join(encode_line(line) for line in lines))).decode()


def unpacked(page: str) -> list[LedgerLine]:
    """Return the lines of a page; of one that is damaged, or longer than any of ours, nothing."""
    reader = zlib.decompressobj()
    try:
        data = reader.decompress(b64decode(page, validate=True), PAGE_BYTES_MAX)
    except (zlib.error, ValueError) as failure:
        logger.warning("ledger.unreadable", extra={"reason": str(failure)})
        return []
    return read_lines(data)
