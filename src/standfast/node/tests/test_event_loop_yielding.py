"""Hundreds of things that come at once: the event loop does its other work between them."""

import asyncio
from collections.abc import Callable, Coroutine
from itertools import count

from standfast.cluster import participant as core
from standfast.cluster.participant_events import StallEnded, TimePassed
from standfast.cluster.replication.replica import Identity
from standfast.conf.load import load
from standfast.ids import BootId, Incarnation, NodeId
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.event_loop_yielding import TIME_SLICE_S, TimeSlice, compute_aligned_delay_s
from standfast.node.services.gate import AgentCallGate

MANY = 100
CONF = b'<cluster name="c" config_version="1"><clusternodes><clusternode name="n" nodeid="1"/></clusternodes></cluster>'


class SlowLoop(asyncio.SelectorEventLoop):
    """An event loop on a machine so slow that each look at its clock takes a tenth of a breath."""

    def __init__(self) -> None:
        super().__init__()
        self._looks = count()

    def time(self) -> float:
        """The time."""
        return next(self._looks) * TIME_SLICE_S / 10


def run(work: Callable[[], Coroutine[None, None, None]]) -> None:
    with asyncio.Runner(loop_factory=SlowLoop) as runner:
        runner.run(work())


def new_owner() -> EventDispatcher:
    config = load("c", CONF).cluster
    assert config is not None
    me = Identity(cluster="c", nodeid=NodeId(1), name="n", incarnation=Incarnation("i"), boot_id=BootId("b"))
    owner = EventDispatcher(
        core.create(me, config, ""), AgentCallGate(lambda: None), lambda: None, lambda: None, lambda *_: None
    )
    owner.start(lambda _: None)
    return owner


def test_other_work_is_done_between_hundreds_of_tasks() -> None:
    async def work() -> None:
        breath, done, seen = TimeSlice(), [], []

        async def task(number: int) -> None:
            await breath.acquire()
            done.append(number)

        async with asyncio.TaskGroup() as tasks:
            for number in range(MANY):
                tasks.create_task(task(number))
            await asyncio.sleep(0)
            seen.append(len(done))
        assert 0 < seen[0] < MANY
        assert sorted(done) == list(range(MANY))

    run(work)


def test_other_work_is_done_between_hundreds_of_events() -> None:
    async def work() -> None:
        owner = new_owner()
        for _ in range(MANY):
            owner.dispatch(TimePassed())
        assert 0 < owner.steps < MANY
        await owner.wait_until_idle()
        assert owner.steps == MANY

    run(work)


def test_standstill_is_taken_in_at_once_with_all_that_came_before() -> None:
    async def work() -> None:
        owner = new_owner()
        for _ in range(MANY):
            owner.dispatch(TimePassed())
        owner.dispatch(StallEnded(1000))
        assert owner.steps == MANY + 1

    run(work)


def test_periodic_checks_coincide() -> None:
    async def wait() -> tuple[float, float, float]:
        now_s = asyncio.get_running_loop().time()
        return now_s, compute_aligned_delay_s(1.0), compute_aligned_delay_s(2.0)

    now_s, short_s, long_s = asyncio.run(wait())
    assert 0 < short_s <= 1
    assert 0 < long_s <= 2
    assert abs((now_s + short_s) % 1 - 1) < 0.01 or (now_s + short_s) % 1 < 0.01
    assert round(long_s - short_s, 1) in {0, 1}
