"""Stops all services of a node in reverse dependency order when the daemon exits without the cluster."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection

from standfast.ids import ServiceName
from standfast.services.dependencies import UNPLANNED_WAIT_MS, WAIT_EXPIRED, DependencyGraph, is_own_primary

logger = logging.getLogger(__name__)


async def stop_in_order(
    services: Collection[ServiceName],
    graph: DependencyGraph,
    stop: Callable[[ServiceName], Awaitable[None]],
    wait_s: float = UNPLANNED_WAIT_MS / 1000,
) -> None:
    """Stop each service as soon as the stops of its dependents have ended, or after `wait_s`."""

    async def stop_after_dependents(name: ServiceName) -> None:
        awaited = {other: stops[other] for other, _ in graph.dependents.get(name, ()) if other in stops}
        if awaited and (await asyncio.wait(awaited.values(), timeout=wait_s))[1]:
            logger.warning("service.order-expired", extra={"service": name, "text": WAIT_EXPIRED})
            await asyncio.gather(*(task for other, task in awaited.items() if is_own_primary(name, other)))
        await stop(name)

    async with asyncio.TaskGroup() as tasks:
        stops = {name: tasks.create_task(stop_after_dependents(name)) for name in services}
