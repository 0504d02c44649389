"""The order in which an exiting daemon stops its services."""

import asyncio

from standfast.node.services.ordered_stop import stop_in_order
from standfast.services.dependencies import Dependency, DependencyGraph

COPY, PRIMARY, VIP = "copy:db@n1", "primary:db", "service:vip"
DB = Dependency("service:db")
GRAPH = DependencyGraph(dependents={COPY: [(PRIMARY, DB)], PRIMARY: [(VIP, DB), ("service:elsewhere", DB)]})


async def list_finished_stops(*, vip_hangs: bool) -> list[str]:
    finished: list[str] = []
    copy_stopped = asyncio.Event()

    async def stop(name: str) -> None:
        for _ in range(10 * (COPY, PRIMARY, VIP).index(name)):  # without an order, the copy finishes first
            await asyncio.sleep(0)
        if name == VIP and vip_hangs:
            await copy_stopped.wait()
        finished.append(name)
        if name == COPY:
            copy_stopped.set()

    await stop_in_order((COPY, PRIMARY, VIP), GRAPH, stop, 0 if vip_hangs else 600)
    return finished


def test_dependents_stop_first():
    assert asyncio.run(list_finished_stops(vip_hangs=False)) == [VIP, PRIMARY, COPY]


def test_hung_dependent_is_overtaken_but_a_demotion_is_not():
    assert asyncio.run(list_finished_stops(vip_hangs=True)) == [PRIMARY, COPY, VIP]
