"""Collects diagnostics for `standfast report --bundle` from all other nodes through the cluster's log."""

import asyncio
from collections.abc import Callable
from itertools import count

from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant
from standfast.cluster.replication.query_entries import SupportPage, SupportRequested
from standfast.cluster.replication.replica import Session
from standfast.ids import NodeId
from standfast.node.control.control_socket import ReplyCallback
from standfast.wire.control import support
from standfast.wire.control.protocol import LINE_BYTES_MAX, Failure, Progress

# Timeout for the next chunk from any node; unfinished nodes then count as failed.
SILENCE_S_MAX = 20.0
ALL_S_MAX = 60.0  # timeout for the whole collection
_ANSWER_BYTES_MAX = LINE_BYTES_MAX * 3 // 4  # leaves space for node names and framing


class SupportHandler:
    """Handles one GatherSupport call at a time and collects the nodes' responses."""

    def __init__(
        self,
        incarnation: str,
        *,
        get_participant: Callable[[], Participant],
        send: Callable[[Entry], object],
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._get_participant = get_participant
        self._send = send
        self._tasks = tasks
        self._ids = (f"{incarnation}.{number}" for number in count(1))
        self._collection: _DiagnosticsCollection | None = None

    def handle_call(self, call: support.GatherSupport, reply: ReplyCallback) -> None:
        """Request diagnostics from all other nodes and reply when the collection ends."""
        if self._collection is not None:
            text = "another operator is collecting the same data; try again in a minute"
            reply(Failure(code="support-busy", text=text))
            return
        self._collection = _DiagnosticsCollection(next(self._ids), self._get_participant().session)
        self._tasks.create_task(self._collect_diagnostics(self._collection, call.past_s, reply))

    def receive_chunk(self, sender: NodeId, page: SupportPage) -> None:
        """Accept a response chunk if it belongs to the current request."""
        if self._collection is not None and page.id == self._collection.id:
            self._collection.add_chunk(sender, page)

    def drop_lost_nodes(self) -> None:
        """Stop waiting for nodes that have left the view."""
        view = self._get_participant().session.view
        if self._collection is not None and view is not None:
            self._collection.mark_lost(set(self._collection.waiting) - set(view.members))

    async def _collect_diagnostics(
        self, asked: _DiagnosticsCollection, past_s: int, reply: ReplyCallback
    ) -> None:
        try:
            if asked.waiting:
                bytes_max = support.compute_bytes_per_node(len(asked.waiting), _ANSWER_BYTES_MAX)
                self._send(SupportRequested(id=asked.id, past_s=max(0, past_s), bytes_max=bytes_max))
            deadline = asyncio.get_running_loop().time() + ALL_S_MAX
            asked.report_progress(reply)
            while asked.waiting:
                left_s = min(SILENCE_S_MAX, deadline - asyncio.get_running_loop().time())
                try:
                    async with asyncio.timeout(left_s):
                        await asked.changed.wait()
                except TimeoutError:
                    asked.fail_pending(f"it did not answer within {SILENCE_S_MAX:.0f} s")
                asked.changed.clear()
                asked.report_progress(reply)
            reply(asked.build_answer())
        finally:
            self._collection = None


class _DiagnosticsCollection:
    """The progress of one collection: the pending nodes and the responses received."""

    def __init__(self, name: str, session: Session) -> None:
        self.id = name
        self.changed = asyncio.Event()
        self.waiting: dict[NodeId, list[str]] = {}  # the chunks received from each unfinished node
        self._names = {node.nodeid: node.name for node in session.config.nodes}
        self._parts: dict[NodeId, support.NodeSupportData] = {}
        self._unreported: list[str] = []
        here = () if session.view is None else session.view.members
        for nodeid in sorted({*self._names, *here} - {session.me.nodeid}):
            if nodeid not in here:
                self._finish_node(nodeid, error="its daemon is unreachable from this node")
            else:
                self.waiting[nodeid] = []

    def add_chunk(self, sender: NodeId, page: SupportPage) -> None:
        """Store a chunk. A response that exceeds the size limit is discarded."""
        pieces = self.waiting.get(sender)
        if pieces is None:
            return
        pieces.append(page.piece)
        if sum(map(len, pieces)) > support.WORD_CHARS_MAX:
            self._finish_node(sender, error="it sent more data than requested")
        elif page.is_last:
            self._finish_node(sender, "".join(pieces), page.trouble)
        self.changed.set()

    def mark_lost(self, gone: set[NodeId]) -> None:
        """Mark the nodes in `gone` as lost before they answered."""
        for nodeid in gone:
            self._finish_node(nodeid, error="it was lost before it answered")
            self.changed.set()

    def fail_pending(self, error: str) -> None:
        """Mark all pending nodes as failed, with the reason `error`."""
        for nodeid in tuple(self.waiting):
            self._finish_node(nodeid, error=error)

    def report_progress(self, reply: ReplyCallback) -> None:
        """Send a Progress message for each node that has finished since the last call."""
        unreported, self._unreported = self._unreported, []
        for text in unreported:
            reply(Progress(text))

    def build_answer(self) -> support.ClusterSupportData:
        """Return the results of all nodes, ordered by node ID."""
        return support.ClusterSupportData(tuple(part for _, part in sorted(self._parts.items())))

    def _finish_node(self, nodeid: NodeId, packed: str = "", error: str = "") -> None:
        self.waiting.pop(nodeid, None)
        name = self._names.get(nodeid, f"node{nodeid}")
        self._parts[nodeid] = support.NodeSupportData(name, packed, error)
        self._unreported.append(f"{name}: {error}" if error else f"{name} has answered")
