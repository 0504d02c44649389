"""Who is asked for `standfast report --bundle`, who is not, and what becomes of those that do not answer."""

import asyncio
from collections.abc import Callable

from msgspec.structs import replace

from standfast.cluster import participant as core
from standfast.cluster.entry import Entry
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import ViewChanged
from standfast.cluster.replication.query_entries import SupportPage, SupportRequested
from standfast.cluster.replication.replica import Identity, build_hello
from standfast.conf.load import load
from standfast.ids import BootId, Incarnation, NodeId
from standfast.membership.view import View
from standfast.node.control.support_handler import SupportHandler
from standfast.wire.control.protocol import Answer, Failure, Progress
from standfast.wire.control.support import WORD_CHARS_MAX, ClusterSupportData, GatherSupport, NodeSupportData

NODES = "".join(f'<clusternode name="{name}" nodeid="{n}"/>' for n, name in enumerate("abcd", 1))
CONF = f'<cluster name="c" config_version="1"><clusternodes>{NODES}</clusternodes></cluster>'


def node_in(members: tuple[int, ...]) -> Participant:
    """Node a, which hears these."""
    config = load("cluster.conf", CONF.encode()).cluster
    assert config is not None
    me = Identity(cluster="c", nodeid=NodeId(1), name="a", incarnation=Incarnation("i"), boot_id=BootId("b"))
    node = core.create(me, config, CONF)
    nodeids = tuple(map(NodeId, members))
    view = View(view_id=1, members=nodeids, joined=nodeids, left=(), hosts=nodeids)
    node, _ = core.step(node, ViewChanged(view), 0, 0)
    hello = build_hello(node.session)
    hellos = tuple(replace(hello, nodeid=n) for n in nodeids)
    return replace(node, session=replace(node.session, hellos=hellos))


def asked(node: Participant, answer: Callable[[SupportHandler, SupportRequested], None]) -> list[Answer]:
    """What an operator is told; `answer` is what the others do with the question."""
    said: list[Answer] = []

    async def run() -> None:
        async with asyncio.timeout(30), asyncio.TaskGroup() as tasks:

            def send(entry: Entry) -> None:
                assert isinstance(entry, SupportRequested)
                answer(desk, entry)

            desk = SupportHandler("i", get_participant=lambda: node, send=send, tasks=tasks)
            desk.handle_call(GatherSupport(60), said.append)
            desk.handle_call(GatherSupport(60), said.append)

    asyncio.run(run())
    busy, *rest = said
    assert isinstance(busy, Failure)
    assert busy.code == "support-busy"
    return rest


def test_pieces_become_parts_and_who_is_away_is_named() -> None:
    def answer(desk: SupportHandler, question: SupportRequested) -> None:
        assert question.past_s == 60
        desk.receive_chunk(NodeId(2), SupportPage(id=question.id, piece="one ", is_last=False))
        desk.receive_chunk(NodeId(3), SupportPage(id="another", piece="x", is_last=True))
        desk.receive_chunk(NodeId(3), SupportPage(id=question.id, piece="", is_last=True, trouble="no room"))
        desk.receive_chunk(NodeId(2), SupportPage(id=question.id, piece="two", is_last=True))
        desk.receive_chunk(NodeId(2), SupportPage(id=question.id, piece="three", is_last=True))

    *progress, parts = asked(node_in((1, 2, 3)), answer)
    away = "its daemon is unreachable from this node"
    assert progress == [Progress(f"d: {away}"), Progress("c: no room"), Progress("b has answered")]
    assert parts == ClusterSupportData(
        (NodeSupportData("b", "one two"), NodeSupportData("c", "", "no room"), NodeSupportData("d", "", away))
    )


def test_oversized_answer_is_not_kept() -> None:
    def answer(desk: SupportHandler, question: SupportRequested) -> None:
        desk.receive_chunk(
            NodeId(2), SupportPage(id=question.id, piece="x" * (WORD_CHARS_MAX + 1), is_last=True)
        )

    parts = asked(node_in((1, 2)), answer)[-1]
    assert isinstance(parts, ClusterSupportData)
    assert parts.parts[0] == NodeSupportData("b", "", "it sent more data than requested")
