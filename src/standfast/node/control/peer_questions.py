"""Answers questions that only one node can answer: locally, or by asking that node through the log."""

import asyncio
from collections.abc import Awaitable, Callable
from itertools import count

from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.participant_events import EntryDelivered, Event
from standfast.cluster.replicas.availability import list_replica_objections
from standfast.cluster.replication.query_entries import PeerAnswer, PeerAnswered, PeerAsked, PeerQuestion
from standfast.cluster.replication.releases import get_min_protocol_for_type
from standfast.cluster.services.copy_checks import list_switchover_objections
from standfast.ids import NodeId
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.storage_inspector import StorageInspector
from standfast.node.services.objections import collect_promotion_blockers
from standfast.wire.control.objections import NODE_S_MAX, GetObjections, Objection, Objections
from standfast.wire.control.readiness import (
    ANSWER_MARGIN_S,
    CheckReadiness,
    ReadinessAnswer,
    ReadinessQuestion,
)
from standfast.wire.control.reload import (
    RELOAD_NODE_S_MAX,
    RESTART_NODE_S_MAX,
    ReloadServers,
    RestartPrimary,
    RestartResource,
    ServersReloaded,
)
from standfast.wire.control.service_logs import LOGS_NODE_S_MAX, GetLogs, NodeLogs
from standfast.wire.storage_inspection import GROWTH_NODE_S_MAX, GrowStorage, StorageFacts


class PeerQuestionHandler:
    """Serves objections, storage questions, reloads, logs and readiness checks, for local commands and other nodes."""

    def __init__(
        self,
        get_participant: Callable[[], Participant],
        send: Callable[[Entry], object],
        collect_objections: Callable[[], Awaitable[tuple[Objection, ...]]],
        check_readiness: Callable[[ReadinessQuestion], Awaitable[ReadinessAnswer]],
        reload_servers: Callable[[ReloadServers | RestartPrimary], Awaitable[ServersReloaded]],
        *,
        read_logs: Callable[[GetLogs], Awaitable[NodeLogs]],
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._get_participant = get_participant
        self._send = send
        self._collect_objections = collect_objections
        self._check_readiness = check_readiness
        self._reload_servers = reload_servers
        self._read_logs = read_logs
        self._inspector = StorageInspector()
        self._tasks = tasks
        self._numbers = count(1)
        self._waiting: dict[str, ReplyCallback] = {}

    def ask_node(self, question: PeerQuestion, nodeid: NodeId, name: str, reply: ReplyCallback) -> None:
        """Reply with a node's answer, or with a substitute if it cannot be asked or does not respond."""
        session = self._get_participant().session
        me, view = session.me, session.view
        unreachable, silent = _build_substitute_answers(question, name)
        # The results of a readiness check travel through the log, and even a local answer must not overtake them.
        if nodeid == me.nodeid and not isinstance(question, CheckReadiness):
            self._tasks.create_task(self._answer_locally(question, reply))
        elif view is None or nodeid not in view.members or not self._can_all_nodes_read(question):
            reply(unreachable)
        else:
            number = f"{me.nodeid}.{me.incarnation}.{next(self._numbers)}"
            self._waiting[number] = reply
            wait_s = RELOAD_NODE_S_MAX if isinstance(question, ReloadServers) else NODE_S_MAX
            if isinstance(question, ReadinessQuestion):
                wait_s = question.timeout_s + ANSWER_MARGIN_S
            elif isinstance(question, RestartPrimary | RestartResource):
                wait_s = RESTART_NODE_S_MAX
            elif isinstance(question, GrowStorage):
                wait_s = GROWTH_NODE_S_MAX
            elif isinstance(question, GetLogs):
                wait_s = LOGS_NODE_S_MAX
            asyncio.get_running_loop().call_later(wait_s, self._deliver_answer, number, silent)
            self._send(PeerAsked(id=number, nodeid=nodeid, question=question))

    def handle_event(self, _before: Participant, event: Event, after: Participant) -> None:
        """Act on a question or an answer that the log has delivered."""
        if not isinstance(event, EntryDelivered):
            return
        entry = event.entry
        if isinstance(entry, PeerAsked) and entry.nodeid == after.session.me.nodeid:
            self._tasks.create_task(
                self._answer_locally(entry.question, lambda answer: self._send_answer(entry.id, answer))
            )
        elif isinstance(entry, PeerAnswered):
            self._deliver_answer(entry.id, entry.answer)

    async def _answer_locally(self, question: PeerQuestion, reply: Callable[[PeerAnswer], None]) -> None:
        if isinstance(question, GetObjections) and question.promotes:
            session = self._get_participant().session
            reply(
                Objections(
                    await collect_promotion_blockers(session.state, session.me.nodeid, question.promotes)
                )
            )
        elif isinstance(question, GetObjections):
            objections, session = await self._collect_objections(), self._get_participant().session
            if session.state is not None:
                objections += tuple(list_replica_objections(session.state, session.me.nodeid))
                objections += tuple(list_switchover_objections(session.state, session.me.nodeid))
            reply(Objections(objections))
        elif isinstance(question, ReadinessQuestion):
            reply(await self._check_readiness(question))
        elif isinstance(question, GetLogs):
            reply(await self._read_logs(question))
        elif isinstance(question, ReloadServers | RestartPrimary):
            reply(await self._reload_servers(question))
        else:
            reply(await self._inspector.inspect(question))

    def _send_answer(self, number: str, answer: PeerAnswer) -> None:
        if self._can_all_nodes_read(answer):
            self._send(PeerAnswered(id=number, answer=answer))

    def _deliver_answer(self, number: str, answer: PeerAnswer) -> None:
        if reply := self._waiting.pop(number, None):
            reply(answer)

    def _can_all_nodes_read(self, record: PeerQuestion | PeerAnswer) -> bool:
        return compute_permission(self._get_participant()).view_protocol >= get_min_protocol_for_type(record)


def _build_substitute_answers(question: PeerQuestion, name: str) -> tuple[PeerAnswer, PeerAnswer]:
    """Return the answers for a node that cannot be asked, and for one that does not respond."""
    if isinstance(question, ReadinessQuestion):
        silent = ReadinessAnswer(silent_nodes=(name,))
        return silent, silent
    if isinstance(question, GetObjections) and question.promotes:
        unchecked = Objections((Objection("", f"{name} did not answer"),))
        return unchecked, unchecked
    if isinstance(question, GetObjections):
        text = f"{name} did not report within {NODE_S_MAX:.0f} s whether it can be taken down safely"
        return Objections(), Objections((Objection("", text),))
    if isinstance(question, ReloadServers | RestartPrimary):
        return (
            ServersReloaded(
                error="the node is offline, or another is not upgraded yet; see: standfast cluster version"
            ),
            ServersReloaded(
                error="the node did not respond, so the outcome is unknown; see: standfast status"
            ),
        )
    if isinstance(question, GetLogs):
        return (
            NodeLogs(error="it is offline, or a member is not upgraded yet; see: standfast status"),
            NodeLogs(error=f"it did not respond within {LOGS_NODE_S_MAX:.0f} s; see: standfast status"),
        )
    wait_s = GROWTH_NODE_S_MAX if isinstance(question, GrowStorage) else NODE_S_MAX
    return (
        StorageFacts(
            problems=("it is offline, or a member is not upgraded yet; see: standfast cluster version",)
        ),
        StorageFacts(problems=(f"it did not respond within {wait_s:.0f} s; see: standfast status",)),
    )
