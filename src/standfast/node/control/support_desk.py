"""What all other nodes tell of themselves for `standfast support`: asked for through the log, and gathered here."""

import asyncio
from collections.abc import Callable
from itertools import count

from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant
from standfast.cluster.releases import SUPPORT_SINCE
from standfast.cluster.replica import Session
from standfast.cluster.support_entries import SupportAsked, SupportPage
from standfast.ids import NodeId
from standfast.node.control.control_socket import Reply
from standfast.wire.control import LINE_BYTES_MAX, Failure, Progress
from standfast.wire.support import WORD_CHARS_MAX, GatherSupport, NodePart, NodeParts, shares

SILENCE_S_MAX = (
    20.0  # longest wait for the next piece from anybody; who has not told all by then does not answer
)
ALL_S_MAX = 60.0  # longest wait for all of them together
_ANSWER_BYTES_MAX = LINE_BYTES_MAX * 3 // 4  # room for names, and for what goes around them


class SupportDesk:
    """Takes the calls of operators, one at a time, and hears what the nodes answer."""

    def __init__(
        self,
        incarnation: str,
        *,
        participant: Callable[[], Participant],
        send: Callable[[Entry], object],
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._participant = participant
        self._send = send
        self._tasks = tasks
        self._ids = (f"{incarnation}.{number}" for number in count(1))
        self._asked: _Asked | None = None

    def take_call(self, call: GatherSupport, reply: Reply) -> None:
        """Ask all other nodes; the answer comes later."""
        if self._asked is not None:
            text = "another operator gathers the same just now; try again in a minute"
            reply(Failure(code="support-busy", text=text))
            return
        self._asked = _Asked(next(self._ids), self._participant().session)
        self._tasks.create_task(self._gather(self._asked, call.past_s, reply))

    def hear(self, sender: NodeId, page: SupportPage) -> None:
        """A node tells something, perhaps to another one."""
        if self._asked is not None and page.id == self._asked.id:
            self._asked.take(sender, page)

    def look(self) -> None:
        """The participant may be another than before: who has gone is not waited for."""
        view = self._participant().session.view
        if self._asked is not None and view is not None:
            self._asked.lose(set(self._asked.waiting) - set(view.members))

    async def _gather(self, asked: "_Asked", past_s: int, reply: Reply) -> None:
        try:
            if asked.waiting:
                bytes_max = shares(len(asked.waiting), _ANSWER_BYTES_MAX)
                self._send(SupportAsked(id=asked.id, past_s=max(0, past_s), bytes_max=bytes_max))
            deadline = asyncio.get_running_loop().time() + ALL_S_MAX
            asked.tell(reply)
            while asked.waiting:
                left_s = min(SILENCE_S_MAX, deadline - asyncio.get_running_loop().time())
                try:
                    async with asyncio.timeout(left_s):
                        await asked.news.wait()
                except TimeoutError:
                    asked.give_up(f"it did not answer within {SILENCE_S_MAX:.0f} s")
                asked.news.clear()
                asked.tell(reply)
            reply(asked.answer())
        finally:
            self._asked = None


class _Asked:
    """One request: who was asked, and what has come."""

    def __init__(self, name: str, session: Session) -> None:
        self.id = name
        self.news = asyncio.Event()
        self.waiting: dict[NodeId, list[str]] = {}  # what has come of those that have not told all yet
        self._names = {node.nodeid: node.name for node in session.config.nodes}
        self._parts: dict[NodeId, NodePart] = {}
        self._untold: list[str] = []
        here = () if session.view is None else session.view.members
        speaks = {h.nodeid for h in session.hellos if h.protocol >= SUPPORT_SINCE}
        can_ask = speaks >= set(here)  # a node of an earlier release could not read the question
        for nodeid in sorted({*self._names, *here} - {session.me.nodeid}):
            if nodeid not in here:
                self._end(nodeid, trouble="this node does not hear its daemon")
            elif not can_ask:
                self._end(nodeid, trouble="a node runs an earlier release, with which nodes cannot be asked")
            else:
                self.waiting[nodeid] = []

    def take(self, sender: NodeId, page: SupportPage) -> None:
        """A piece has come; more of them than were asked for are not kept."""
        pieces = self.waiting.get(sender)
        if pieces is None:
            return
        pieces.append(page.piece)
        if sum(map(len, pieces)) > WORD_CHARS_MAX:
            self._end(sender, trouble="it told more than it was asked for")
        elif page.is_last:
            self._end(sender, "".join(pieces), page.trouble)
        self.news.set()

    def lose(self, gone: set[NodeId]) -> None:
        """These nodes are heard no more."""
        for nodeid in gone:
            self._end(nodeid, trouble="it was lost before it had answered")
            self.news.set()

    def give_up(self, trouble: str) -> None:
        """Whoever is still waited for does not answer."""
        for nodeid in tuple(self.waiting):
            self._end(nodeid, trouble=trouble)

    def tell(self, reply: Reply) -> None:
        """Say of each node that is done since the last call how it went."""
        untold, self._untold = self._untold, []
        for text in untold:
            reply(Progress(text))

    def answer(self) -> NodeParts:
        """Return everything, in the order of the nodes."""
        return NodeParts(tuple(part for _, part in sorted(self._parts.items())))

    def _end(self, nodeid: NodeId, packed: str = "", trouble: str = "") -> None:
        self.waiting.pop(nodeid, None)
        name = self._names.get(nodeid, f"node{nodeid}")
        self._parts[nodeid] = NodePart(name, packed, trouble)
        self._untold.append(f"{name}: {trouble}" if trouble else f"{name} has answered")
