"""The owner of this node's participant: every event goes through here, and its effects begin before the next is taken."""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable

from standfast.cluster import participant as core
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect
from standfast.cluster.participant_events import Event, TimePassed, Woke
from standfast.node.event_loop_yielding import Breath
from standfast.node.files.recorder import Record, Told
from standfast.node.services.gate import Gate

Folded = Callable[[Participant, Event, Participant], None]
"""Hears what became of the participant by an event."""

logger = logging.getLogger(__name__)


class Owner:
    """Takes events, from callbacks and tasks of one event loop, and never waits.

    Where many are told at once, as when hundreds of services have stopped, the rest is taken in after the loop has looked
    at everything else.
    """

    def __init__(
        self,
        participant: Participant,
        gate: Gate,
        look: Callable[[], None],
        changed: Callable[[], None],
        record: Record,
    ) -> None:
        """`look` notices a standstill of the daemon; it is called before each event and may tell one itself.

        `changed` is called when the participant may be another than before, `record` with each event and what came of it.
        """
        self.participant = participant
        self.steps = 0  # how many events were taken in
        self._changed = changed
        self.folded: list[Folded] = []  # the ledger, and others to whom nodes tell something
        self._gate = gate
        self._look = look
        self._record = record
        self._perform: Callable[[Effect], None] | None = None
        self._loop = asyncio.get_running_loop()
        self._events: deque[Event] = deque()
        self._is_stepping = False
        self._is_closed = False
        self._breath = Breath()
        self._is_resting = False  # the rest is taken in after everything else that the loop has to do
        self._is_urgent = False  # no event may wait
        self._timer: asyncio.TimerHandle | None = None
        self._wake_ms: int | None = None

    def begin(self, perform: Callable[[Effect], None]) -> None:
        """Begin to take events; `perform` begins to do what an effect asks for, and does not wait."""
        self._perform = perform

    def take(self, event: Event) -> None:
        """Take one event in, after those that are there already; that the daemon stood still is taken in at once."""
        if self._is_closed:
            return
        self._look()
        self._events.append(event)
        self._is_urgent |= isinstance(event, Woke)
        if not self._is_stepping:
            self._go_on()

    async def caught_up(self) -> None:
        """Return when everything that was told has been taken in."""
        while self._events and not self._is_stepping:
            await asyncio.sleep(0)

    def close(self) -> None:
        """Take nothing any more; agents may still stop resources, and none may start one."""
        self._is_closed = True
        self._events.clear()
        self._gate.restrict_starts(lambda _: False)
        self._gate.open()
        if self._timer is not None:
            self._timer.cancel()

    def _go_on(self) -> None:
        steps, self._is_stepping = self.steps, True
        while self._events and (self._is_urgent or not self._breath.is_over):
            self._step(self._events.popleft())
        self._is_stepping = self._is_urgent = False
        if self._events and not self._is_resting:
            self._is_resting = True
            self._loop.call_soon(self._resume)
        if self.steps != steps:
            self._arm()
            self._changed()

    def _resume(self) -> None:
        self._is_resting = False
        if not self._is_closed:
            self._go_on()

    def _step(self, event: Event) -> None:
        assert self._perform is not None, "begin comes first"
        before = self.participant
        effects = self._take_in(event)
        for hear in self.folded:
            hear(before, event, self.participant)
        if logger.isEnabledFor(logging.DEBUG):
            done = ",".join(type(effect).__name__ for effect in effects)
            logger.debug("core.step", extra={"event": type(event).__name__, "effects": done})
        if self.participant.held:
            self._gate.close()
        else:
            self._gate.open()
        for effect in effects:
            self._perform(effect)
        self.steps += 1

    def _take_in(self, event: Event) -> tuple[Effect, ...]:
        before, local_ms, wall_ms = self.participant, self._now_ms(), time.time_ns() // 1_000_000
        effects: tuple[Effect, ...] | None = None
        try:
            self.participant, effects = core.step(before, event, local_ms, wall_ms // 1000)
        finally:  # what a defect came of is recorded, too
            self._record(Told(before, self.participant, event, local_ms, wall_ms), effects)
        return effects

    def _arm(self) -> None:
        wake_ms = core.next_wake_ms(self.participant, self._now_ms())
        if wake_ms == self._wake_ms:
            return
        self._wake_ms = wake_ms
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if wake_ms is not None:
            self._timer = self._loop.call_at((wake_ms + 0.5) / 1000, self._wake)

    def _wake(self) -> None:
        self._wake_ms = None
        self._timer = None
        self.take(TimePassed())

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1000)
