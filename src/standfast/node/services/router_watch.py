"""Finds out whether this node reaches its default router, which decides between an owner and its only observer."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable

from standfast.wire.client_reachability import Surroundings

INTERVAL_S = 4.0
PROBES_NEEDED = 3  # so that a router that fails or returns for both nodes never seems to favour one


class RouterWatch:
    """Probes the router while `is_needed` is set."""

    def __init__(self) -> None:
        self.is_needed = asyncio.Event()
        self._answers: deque[bool | None] = deque(maxlen=PROBES_NEEDED)

    @property
    def reaches_router(self) -> bool | None:
        """The result of the last probes; None if they disagree or are too few, or if there is no router."""
        is_confirmed = len(self._answers) == PROBES_NEEDED and len(set(self._answers)) == 1
        return self._answers[0] if is_confirmed else None

    def record_probe(self, probe: Surroundings) -> None:
        """Add the result of one probe."""
        self._answers.append(probe.router_answers if probe.router and probe.has_link else None)

    async def run(self, probe: Callable[[], Awaitable[Surroundings]], on_probe: Callable[[], None]) -> None:
        """Probe whenever it is needed, until cancelled."""
        while await self.is_needed.wait():
            self.record_probe(await probe())
            on_probe()
            await asyncio.sleep(INTERVAL_S)
            if not self.is_needed.is_set():
                self._answers.clear()
