import asyncio

from msgspec.structs import replace

from standfast.ids import NodeId
from standfast.node.control.status_watch import VIEW_CHANGE_S_MAX, WAITING_MAX, StatusLongPollHandler
from standfast.wire.control.protocol import Answer, AwaitStatus, GetStatus, Status, StatusUpdate

STATUS = Status(
    cluster="c",
    cluster_id=1,
    config_version=1,
    view_id=1,
    quorate=True,
    synced=True,
    local=NodeId(1),
    nodes=(),
    services=(),
)
INCOMPLETE = replace(STATUS, synced=False, services=None)


class World:
    """A cluster whose status a test changes, and the answers that somebody got."""

    def __init__(self) -> None:
        self.status = STATUS
        self.view_change_start_ms: int | None = None
        self.watch = StatusLongPollHandler(lambda: self.status, lambda: self.view_change_start_ms)
        self.said: asyncio.Queue[Answer] = asyncio.Queue()

    def ask(self, known: str, within_s: float) -> None:
        self.watch.handle_call(AwaitStatus(known, within_s), self.said.put_nowait)

    def begin_view_change(self, ago_s: float) -> None:
        self.status = INCOMPLETE
        self.view_change_start_ms = int((asyncio.get_running_loop().time() - ago_s) * 1000)

    async def news(self) -> StatusUpdate:
        answer = await self.said.get()
        assert isinstance(answer, StatusUpdate)
        return answer


def test_answer_waits_for_the_next_change_and_for_nothing_else(monkeypatch) -> None:
    monkeypatch.setattr("standfast.node.control.status_watch.POLL_S", 60)

    async def story() -> None:
        world = World()
        world.ask("", 20)
        first = await world.news()
        world.ask(first.mark, 20)
        world.status = replace(STATUS, time_s=5)
        world.watch.handle_state_change()
        await asyncio.sleep(0.1)  # several looks
        assert world.said.empty()
        world.status = replace(STATUS, quorate=False)
        world.watch.handle_state_change()
        second = await asyncio.wait_for(world.news(), 10)  # before the look that is due anyway
        assert (second.status.quorate, second.mark != first.mark) == (False, True)

    asyncio.run(story())


def test_change_without_an_event_is_noticed() -> None:
    async def story() -> None:
        world = World()
        world.ask("", 20)
        world.ask((await world.news()).mark, 20)
        world.status = replace(STATUS, worries=("the disk is almost full",))
        assert (await world.news()).status.worries

    asyncio.run(story())


def test_expired_wait_returns_the_unchanged_status() -> None:
    async def story() -> None:
        world = World()
        world.ask("", 0)
        first = await world.news()
        world.ask(first.mark, 0.05)
        assert await world.news() == first

    asyncio.run(story())


def test_of_too_many_the_first_one_is_answered() -> None:
    async def story() -> None:
        world = World()
        world.ask("", 0)
        mark = (await world.news()).mark
        for _ in range(WAITING_MAX + 1):
            world.ask(mark, 20)
        assert world.said.qsize() == 1

    asyncio.run(story())


def test_status_is_answered_when_the_membership_change_ends() -> None:
    async def story() -> None:
        world = World()
        world.begin_view_change(ago_s=-60)
        world.watch.handle_status_call(GetStatus(), world.said.put_nowait)
        world.ask("", 20)
        world.watch.handle_state_change()
        assert world.said.empty()
        world.status, world.view_change_start_ms = STATUS, None
        world.watch.handle_state_change()
        assert (world.said.get_nowait(), (await world.news()).status) == (STATUS, STATUS)

    asyncio.run(story())


def test_long_membership_change_is_reported_as_it_is() -> None:
    async def story() -> None:
        world = World()
        world.begin_view_change(ago_s=VIEW_CHANGE_S_MAX - 0.05)
        world.watch.handle_status_call(GetStatus(), world.said.put_nowait)
        assert await world.said.get() == INCOMPLETE

    asyncio.run(story())


def test_local_status_does_not_wait_for_a_membership_change() -> None:
    async def story() -> None:
        world = World()
        world.begin_view_change(ago_s=-60)
        world.watch.handle_status_call(GetStatus(local=True), world.said.put_nowait)
        assert world.said.get_nowait() == INCOMPLETE

    asyncio.run(story())
