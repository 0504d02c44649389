import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path

from msgspec.structs import replace

from standfast.ids import NodeId
from standfast.node.files.node_paths import build_node_paths
from standfast.ricci.watch import NodeStatusWatcher
from standfast.steps.local_node import LocalNode
from standfast.steps.node_files import remove_files
from standfast.wire.control.protocol import (
    Answer,
    AwaitStatus,
    Call,
    Status,
    StatusUpdate,
    decode_call,
    encode_answer,
)
from standfast.wire.management.ricci import Daemon, NodeReport

STATUS = Status(
    cluster="c",
    cluster_id=1,
    config_version=7,
    view_id=1,
    quorate=True,
    synced=True,
    local=NodeId(1),
    nodes=(),
    services=(),
)


@asynccontextmanager
async def daemon(path: Path, answer: Callable[[Call], Answer | None]) -> AsyncIterator[None]:
    """A daemon that says what the test wants; None: nothing, until the other end goes."""

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError):
            said = answer(decode_call(await reader.readuntil()))
            if said is not None:
                writer.write(encode_answer(said))
            await reader.read()
        writer.close()

    async with await asyncio.start_unix_server(talk, path):
        yield


@asynccontextmanager
async def following(
    path: Path, own: Callable[[], LocalNode] = lambda: LocalNode("a", "c", 6)
) -> AsyncIterator[AsyncIterator[NodeReport]]:
    watch = NodeStatusWatcher(path, path.parent / "conf" / "cluster.conf", own, str(path.parent))
    runs = asyncio.get_running_loop().create_task(watch.run())
    try:
        async with aclosing(watch.reports()) as reports:
            yield reports
    finally:
        runs.cancel()


def test_report_follows_the_alert_receivers(tmp_path: Path) -> None:
    settings = tmp_path / "etc/cluster/alerts.toml"
    settings.parent.mkdir(parents=True)

    async def story() -> None:
        async with following(tmp_path / "socket") as reports, asyncio.timeout(30):
            assert (await anext(reports)).alert_receivers == ()
            settings.write_text('[[hook]]\nurl = "https://chat.example.com/secret"\n')
            while not (receivers := (await anext(reports)).alert_receivers):
                pass
            assert [receiver.name for receiver in receivers] == ["chat.example.com"]

    asyncio.run(story())


def test_report_has_a_new_departure_id_after_each_removal(tmp_path: Path) -> None:
    paths = build_node_paths(str(tmp_path))
    paths.departure_id.parent.mkdir(parents=True)
    paths.cluster_conf.parent.mkdir(parents=True)

    async def story() -> None:
        async with following(tmp_path / "socket") as reports, asyncio.timeout(30):
            seen = [(await anext(reports)).departure_id]
            assert seen == [""]
            for _ in range(2):
                paths.cluster_conf.write_text("<cluster/>")
                remove_files(paths)
                while (current := (await anext(reports)).departure_id) in seen:
                    pass
                seen.append(current)

    asyncio.run(story())


def test_report_distinguishes_a_requested_stop_from_a_crash(tmp_path: Path) -> None:
    marker = build_node_paths(str(tmp_path)).planned_stop
    marker.parent.mkdir(parents=True)

    async def story() -> None:
        async with following(tmp_path / "socket") as reports, asyncio.timeout(30):
            assert not (await anext(reports)).is_planned_stop
            marker.touch()
            while not (await anext(reports)).is_planned_stop:
                pass

    asyncio.run(story())


def test_daemon_is_asked_again_only_after_it_has_answered(tmp_path: Path) -> None:
    asked: list[Call] = []

    def answer(call: Call) -> Answer | None:
        asked.append(call)
        number = len(asked)
        return StatusUpdate(replace(STATUS, view_id=number), str(number)) if number < 3 else None

    async def story() -> None:
        async with daemon(tmp_path / "socket", answer), following(tmp_path / "socket") as reports:
            first, second = await anext(reports), await anext(reports)
            assert first.status != second.status
            await anext(reports)  # the heartbeat
            assert [call.known for call in asked if isinstance(call, AwaitStatus)] == ["", "1", "2"]

    asyncio.run(story())


def test_node_whose_daemon_comes_is_reported_at_once(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("standfast.ricci.watch.BEAT_S", 60)

    async def story() -> None:
        async with following(tmp_path / "socket") as reports:
            down = await anext(reports)
            assert (down.daemon, down.config_version, down.because) == (
                Daemon.DOWN,
                6,
                "the daemon is not running",
            )
            async with daemon(tmp_path / "socket", lambda _: StatusUpdate(STATUS, "1")):
                assert (await anext(reports)).daemon is Daemon.RUNNING

    asyncio.run(story())


def test_node_whose_daemon_dies_is_reported_at_once_and_not_as_silent(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("standfast.ricci.watch.BEAT_S", 60)

    async def story() -> None:
        waiting: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()

        async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if decode_call(await reader.readuntil()).known:
                waiting.put_nowait(writer)
            else:
                writer.write(encode_answer(StatusUpdate(STATUS, "1")))
                writer.close()

        server = await asyncio.start_unix_server(talk, tmp_path / "socket")
        async with asyncio.timeout(30), following(tmp_path / "socket") as reports:
            assert (await anext(reports)).daemon is Daemon.RUNNING
            last = await waiting.get()
            server.close()
            last.close()
            assert (await anext(reports)).daemon is Daemon.DOWN

    asyncio.run(story())


def test_cluster_conf_that_comes_is_reported_at_once(tmp_path: Path, monkeypatch) -> None:
    for name in ("PAUSE_S", "BEAT_S"):
        monkeypatch.setattr(f"standfast.ricci.watch.{name}", 60)
    conf = tmp_path / "conf" / "cluster.conf"
    conf.parent.mkdir()

    def own() -> LocalNode:
        return LocalNode("a", "c", 1) if conf.exists() else LocalNode("a")

    async def story() -> None:
        async with following(tmp_path / "socket", own) as reports:
            assert (await anext(reports)).because == "this node does not belong to a cluster"
            await asyncio.sleep(0.1)  # it begins to wait after it has told
            conf.touch()
            async with asyncio.timeout(20):
                assert (await anext(reports)).cluster == "c"

    asyncio.run(story())
