"""What a node that was away is told of the nodes, and by whom it lets itself be told."""

import asyncio
import gc
import selectors
import socket
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest

from standfast.conf.corosync.corosync_conf import render_corosync_conf
from standfast.conf.load import load
from standfast.conf.model import Cluster, ClusterNode
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.node.corosync.knet_links import REPLY_S_MAX
from standfast.node.corosync.node_list_server import NodeListServer, serve_node_list
from standfast.node.corosync.node_list_sharing import (
    ASK_BYTES_MAX,
    PeerCorosyncConf,
    adopt_peer_conf,
    check_node_is_listed,
    query_node_lists,
)
from standfast.node.daemon.program import THREADS, PrestartedExecutorLoop
from standfast.node.files.event_history import NodeHistory

pytestmark = pytest.mark.system

ADDRESS = "127.0.0.1"
KEY = bytes(range(256))


def test_daemon_has_threads_left_when_corosync_hangs(tmp_path: Path) -> None:
    (tmp_path / "corosync.conf").write_text("x")
    (tmp_path / "key").write_bytes(KEY)
    asked, hangs = threading.Semaphore(0), threading.Event()

    def joined(_: object) -> tuple[int, ...]:
        asked.release()
        hangs.wait()
        return ()

    async def run() -> str:
        teller = NodeListServer(tmp_path / "corosync.conf", tmp_path / "key", "c", joined)
        with socket.socket() as probe:
            probe.bind((ADDRESS, 0))
            port: int = probe.getsockname()[1]
        await teller.listen(ADDRESS, port)
        nodes = [(f"n{number}", ADDRESS) for number in range(THREADS)]
        try:
            async with asyncio.timeout(20), asyncio.TaskGroup() as tasks:
                ask = call_in_thread_with_timeout(
                    lambda: query_node_lists(nodes, port, "c", tmp_path / "key"), 20
                )
                tasks.create_task(ask)
                for _ in nodes:
                    await call_in_thread_with_timeout(asked.acquire, 20)
                return await asyncio.to_thread(lambda: "goes on")
        finally:
            hangs.set()
            teller.close()

    with asyncio.Runner(loop_factory=lambda: PrestartedExecutorLoop(selectors.DefaultSelector())) as runner:
        assert runner.run(run()) == "goes on"


def test_ring_is_reported_while_corosync_does_not_answer_for_its_map(tmp_path: Path) -> None:
    (tmp_path / "key").write_bytes(KEY)
    synchronized = threading.Event()

    def read_addresses(_nodes: int, _links: int) -> dict[int, dict[int, str]]:
        synchronized.wait()
        return {}

    async def run() -> list[tuple[int, ...]]:
        server = NodeListServer(conf(1, 1, 2, 3), tmp_path / "key", "c", lambda _: (1, 2), read_addresses)
        with socket.socket() as probe:
            probe.bind((ADDRESS, 0))
            port: int = probe.getsockname()[1]
        await server.listen(ADDRESS, port)
        ask = partial(query_node_lists, [("n1", ADDRESS)], port, "c", tmp_path / "key", REPLY_S_MAX)
        try:
            return [reply.ring for _ in range(2) for reply in (await asyncio.to_thread(ask)).peer_confs]
        finally:
            synchronized.set()
            server.close()

    assert asyncio.run(run()) == [(1, 2), (1, 2)]


@pytest.mark.parametrize(("suspect", "is_reached"), [(1, True), (2, False), (0, False)])
def test_server_vouches_only_for_a_listed_node_that_answers_its_probes(tmp_path: Path, suspect, is_reached):
    (tmp_path / "key").write_bytes(KEY)
    with a_teller(tmp_path, conf(1, 1).replace("10.0.0.1", ADDRESS)) as port:
        answers = query_node_lists([("n1", ADDRESS)], port, "c", tmp_path / "key", 20, suspect=suspect)
    assert [answer.reaches_suspect for answer in answers.peer_confs] == [is_reached]


def conf(version: int, *nodes: int, fallback: bool = False) -> str:
    """The corosync.conf of a cluster of these nodes."""
    cluster = Cluster(
        name="c",
        config_version=version,
        nodes=tuple(ClusterNode(name=f"n{n}", nodeid=NodeId(n)) for n in nodes),
    )
    addresses = {NodeId(n): (f"10.0.0.{n}",) for n in nodes}
    return render_corosync_conf(cluster, addresses, keyfile="/k", allow_knet_handle_fallback=fallback)


@contextmanager
def a_teller(folder: Path, text: str, *, key: bytes = KEY, busy_s: float = 0) -> Iterator[int]:
    """A daemon that tells this corosync.conf, after `busy_s`; yields its port."""
    (folder / "corosync.conf").write_text(text)
    (folder / "its-key").write_bytes(key)
    with socket.socket() as probe:
        probe.bind((ADDRESS, 0))
        port: int = probe.getsockname()[1]
    loop = asyncio.new_event_loop()
    defects: list[object] = []  # the daemon would end of them
    loop.set_exception_handler(lambda _, context: defects.append(context))
    ready = threading.Event()

    def joined(nodeids: Iterable[int]) -> set[int]:
        threading.Event().wait(busy_s)
        return {*nodeids} - {3}

    teller = NodeListServer(
        folder / "corosync.conf",
        folder / "its-key",
        "c",
        joined=joined,
        known=lambda nodes, links: {},
    )

    async def listen() -> None:
        await teller.listen(ADDRESS, port)
        ready.set()

    begun = loop.create_task(listen())
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    assert ready.wait(10)
    try:
        yield port
    finally:
        loop.call_soon_threadsafe(teller.close)
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        assert begun.done()
        loop.close()
        gc.collect()  # a task that nobody waits for tells its exception then
        assert defects == []


@pytest.fixture(name="key")
def _key(tmp_path: Path) -> Path:
    path = tmp_path / "key"
    path.write_bytes(KEY)
    return path


def test_node_with_the_key_gets_an_answer(tmp_path: Path, key: Path) -> None:
    text = conf(7, 1, 2)
    with a_teller(tmp_path, text) as port:
        assert query_node_lists([("n1", ADDRESS)], port, "c", key).newest == PeerCorosyncConf(
            sender="n1", version=7, text=text, ring=(1, 2)
        )


def test_newest_of_several_counts(tmp_path: Path, key: Path) -> None:
    with a_teller(tmp_path, conf(7, 1, 2)) as port:
        found = query_node_lists(
            [("n1", ADDRESS), ("n2", ADDRESS), ("away", "127.9.9.9")], port, "c", key
        ).newest
    assert found is not None
    assert (found.sender, found.version) == ("n2", 7)


@contextmanager
def unreachable_node(address: str, port: int = 0) -> Iterator[int]:
    """A listener with a full backlog, which answers no connection, as behind a broken link; yields its port."""
    with socket.create_server((address, port), backlog=0) as full, ExitStack() as callers:
        for _ in range(3):
            caller = callers.enter_context(socket.socket())
            caller.setblocking(False)
            caller.connect_ex(full.getsockname())
        yield full.getsockname()[1]


def test_nodes_without_a_way_to_them_are_distinguished_from_those_that_refuse(key: Path) -> None:
    with unreachable_node(ADDRESS) as port:
        found = query_node_lists([("apart", ADDRESS), ("off", "127.9.9.9")], port, "c", key, limit_s=3.0)
    assert found.unreachable == {"apart"}


def test_busy_node_is_awaited_while_another_is_unreachable(tmp_path: Path, key: Path) -> None:
    with a_teller(tmp_path, conf(7, 1, 2, 3), busy_s=2.0) as port, unreachable_node("127.9.9.8", port):
        peers = [("n1", ADDRESS), ("n2", "127.9.9.8")]
        found = query_node_lists(peers, port, "c", key, limit_s=1.5, extension_s=60)
    assert ([reply.ring for reply in found.peer_confs], found.unreachable) == ([(1, 2)], {"n2"})


def test_hung_node_gets_no_extension_if_all_nodes_are_reachable(key: Path) -> None:
    with socket.create_server((ADDRESS, 0)) as hung:
        port = hung.getsockname()[1]
        assert (
            query_node_lists([("n1", ADDRESS)], port, "c", key, limit_s=1.5, extension_s=3600).newest is None
        )


def test_node_with_another_key_gets_no_answer(tmp_path: Path, key: Path) -> None:
    with a_teller(tmp_path, conf(7, 1, 2), key=bytes(256)) as port:
        assert query_node_lists([("n1", ADDRESS)], port, "c", key).newest is None


def test_node_of_another_cluster_gets_no_answer(tmp_path: Path, key: Path) -> None:
    with a_teller(tmp_path, conf(7, 1, 2)) as port:
        assert query_node_lists([("n1", ADDRESS)], port, "other", key).newest is None


def test_file_that_is_not_ours_is_not_taken(tmp_path: Path, key: Path) -> None:
    with a_teller(tmp_path, "totem {\n}\n") as port:
        assert query_node_lists([("n1", ADDRESS)], port, "c", key).newest is None


def test_unreachable_node_gives_no_list(key: Path) -> None:
    with socket.socket() as probe:
        probe.bind((ADDRESS, 0))
        assert query_node_lists([("n1", ADDRESS)], probe.getsockname()[1], "c", key).newest is None


def test_malformed_answer_is_ignored(key: Path) -> None:
    with socket.create_server((ADDRESS, 0)) as server:

        def answer() -> None:
            with server.accept()[0] as connection:
                connection.recv(4096)
                connection.sendall(
                    b'{"v":1,"text":"# Written by Standfast from version 9 of cluster.conf","mac":"00"}\n'
                )

        thread = threading.Thread(target=answer)
        thread.start()
        assert query_node_lists([("n1", ADDRESS)], server.getsockname()[1], "c", key).newest is None
        thread.join()


def test_wait_for_a_silent_peer_is_bounded(key: Path) -> None:
    with socket.create_server((ADDRESS, 0)) as server:
        assert (
            query_node_lists([("n1", ADDRESS)], server.getsockname()[1], "c", key, limit_s=0.2).newest is None
        )


@pytest.mark.parametrize(
    "line",
    [b"hello\n", b"{}\n", b"x" * (4 * ASK_BYTES_MAX) + b"\n", b"\xff\n", b'{"a":' + b"[" * 1012 + b"\n"],
    ids=["words", "empty", "endless", "bytes", "nested"],
)
def test_stranger_is_sent_away_without_an_answer(tmp_path: Path, line: bytes) -> None:
    with a_teller(tmp_path, conf(7, 1, 2)) as port, socket.create_connection((ADDRESS, port), 10) as stranger:
        stranger.sendall(line)
        with suppress(ConnectionResetError):
            assert stranger.recv(1) == b""


def test_told_file_is_taken_but_for_what_depends_on_the_machine() -> None:
    bulletin = PeerCorosyncConf(sender="n1", version=7, text=conf(7, 1, 2, 3))
    assert adopt_peer_conf(bulletin, conf(5, 1, 2)) == conf(7, 1, 2, 3)
    assert adopt_peer_conf(bulletin, conf(5, 1, 2, fallback=True)) == conf(7, 1, 2, 3, fallback=True)
    bulletin = PeerCorosyncConf(sender="n1", version=7, text=conf(7, 1, 2, 3, fallback=True))
    assert adopt_peer_conf(bulletin, conf(5, 1, 2)) == conf(7, 1, 2, 3)


@pytest.mark.parametrize(("nodeid", "name"), [(4, "n4"), (2, "n3"), (3, "other")])
def test_node_that_is_not_in_the_told_file_is_refused(nodeid: int, name: str) -> None:
    bulletin = PeerCorosyncConf(sender="n1", version=7, text=conf(7, 1, 2, 3))
    with pytest.raises(
        RefusedError, match=r"is not in version 7 of cluster\.conf, which is active on n1"
    ) as caught:
        check_node_is_listed(bulletin, nodeid, name)
    assert caught.value.code == "node-removed"


def test_daemon_tells_from_its_first_moment_until_its_end(tmp_path: Path, key: Path) -> None:
    with socket.socket() as probe:
        probe.bind((ADDRESS, 0))
        port: int = probe.getsockname()[1]
    text = (
        f'<cluster name="c" config_version="7"><cman port="{port}" keyfile="{key}"/><clusternodes>'
        '<clusternode name="localhost" nodeid="1"/></clusternodes></cluster>'
    )
    cluster = load("cluster.conf", text.encode()).cluster
    assert cluster is not None
    (tmp_path / "corosync.conf").write_text(conf(7, 1, 2))
    history = NodeHistory(tmp_path / "history")

    async def ask() -> PeerCorosyncConf | None:
        return (await asyncio.to_thread(query_node_lists, [("n1", ADDRESS)], port, "c", key)).newest

    async def live() -> None:
        async with serve_node_list(
            tmp_path / "corosync.conf", tmp_path / "cluster.conf", cluster, NodeId(1), history
        ):
            found = await ask()
            assert found is not None
            assert (found.version, found.ring) == (7, ())  # no corosync runs here that knows of a ring
            async with serve_node_list(tmp_path / "corosync.conf", tmp_path, cluster, NodeId(1), history):
                assert [line.event for line in history.list_last(9)] == ["bulletin.not-told"]
        assert await ask() is None

    asyncio.run(live())
