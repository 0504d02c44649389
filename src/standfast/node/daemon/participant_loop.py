"""Feeds all events to this node's state machine. An event's effects start before the next event is processed."""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable

from standfast.cluster import participant as core
from standfast.cluster.invariants import check_invariants
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect, Send
from standfast.cluster.participant_events import (
    EntryDelivered,
    Event,
    QuorumReported,
    StallEnded,
    TimePassed,
    ViewChanged,
    WatchdogArmed,
)
from standfast.cluster.replication.releases import get_record_name
from standfast.node.event_loop_yielding import TimeSlice
from standfast.node.files.recorder import ProcessedEvent, Record
from standfast.node.services.gate import AgentCallGate
from standfast.services.defects import IN_CORE, DefectBoundary

StepListener = Callable[[Participant, Event, Participant], None]
"""Called after each step with the previous state, the event and the new state."""

_MembershipEvent = EntryDelivered | ViewChanged | QuorumReported | StallEnded | TimePassed | WatchdogArmed

logger = logging.getLogger(__name__)


class EventDispatcher:
    """Dispatches events from the callbacks and tasks of one event loop, without blocking.

    During a burst, such as when hundreds of services have stopped, the dispatcher yields to the event loop between
    batches.
    """

    def __init__(
        self,
        participant: Participant,
        gate: AgentCallGate,
        detect_stall: Callable[[], None],
        on_change: Callable[[], None],
        record: Record,
    ) -> None:
        """`detect_stall` detects a stall of the daemon. It is called before each event and may submit an event itself.

        `on_change` is called when the state may have changed. `record` is called with each event and its result.
        """
        self.participant = participant
        self.steps = 0  # number of events processed
        self._on_change = on_change
        self._checked_state = participant.session.state
        self.step_listeners: list[
            StepListener
        ] = []  # the event log and other receivers of messages between nodes
        self._gate = gate
        self._detect_stall = detect_stall
        self._record = record
        self._perform: Callable[[Effect], None] | None = None
        self._loop = asyncio.get_running_loop()
        self._events: deque[Event] = deque()
        self._is_stepping = False
        self.is_closed = False
        self._is_member_only = False
        self._time_slice = TimeSlice()
        self._is_resume_scheduled = False  # processing resumes in the next iteration of the event loop
        self._is_urgent = False  # drain the queue without yielding
        self._timer: asyncio.TimerHandle | None = None
        self._wake_ms: int | None = None

    def start(self, perform: Callable[[Effect], None]) -> None:
        """Enable event processing. `perform` must start an effect without waiting for it."""
        self._perform = perform

    def dispatch(self, event: Event) -> None:
        """Queue an event and process the queue in order. A stall event drains the queue without yielding."""
        if self.is_closed or (self._is_member_only and not isinstance(event, _MembershipEvent)):
            return
        self._detect_stall()
        self._events.append(event)
        self._is_urgent |= isinstance(event, StallEnded)
        if not self._is_stepping:
            try:
                self._process_queue()
            except Exception as failure:
                failure.add_note(IN_CORE)  # the caller may be within a DefectBoundary
                raise

    async def wait_until_idle(self) -> None:
        """Wait until all queued events have been processed."""
        while self._events and not self._is_stepping:
            await asyncio.sleep(0)

    def restrict_to_membership(self) -> None:
        """Keep following the log and sending to it, but begin no task. Agents may stop resources, but not start any."""
        self._is_member_only = True
        self._gate.set_start_permission_check(lambda _: False)
        self._gate.open()

    def close(self) -> None:
        """Stop processing events. Agents may still stop resources, but may not start any."""
        self.is_closed = True
        self._events.clear()
        self._gate.set_start_permission_check(lambda _: False)
        self._gate.open()
        if self._timer is not None:
            self._timer.cancel()

    def _process_queue(self) -> None:
        steps, self._is_stepping = self.steps, True
        while self._events and (self._is_urgent or not self._time_slice.is_exhausted):
            self._process_event(self._events.popleft())
        self._is_stepping = self._is_urgent = False
        if self._events and not self._is_resume_scheduled:
            self._is_resume_scheduled = True
            self._loop.call_soon(self._resume_queue_processing)
        if self.steps != steps:
            self._schedule_wakeup()
            self._on_change()
            self._check_state()

    def _check_state(self) -> None:
        checked, state = self._checked_state, self.participant.session.state
        self._checked_state = state
        if state is not None and state is not checked:
            with DefectBoundary("checking the cluster's state"):
                check_invariants(state, checked)

    def _resume_queue_processing(self) -> None:
        self._is_resume_scheduled = False
        if not self.is_closed:
            self._process_queue()

    def _process_event(self, event: Event) -> None:
        assert self._perform is not None, "the participant has not been started"
        before = self.participant
        effects = self._apply_and_record(event)
        for listener in self.step_listeners:
            listener(before, event, self.participant)
        if logger.isEnabledFor(logging.DEBUG):
            done = ",".join(get_record_name(type(effect)) for effect in effects)
            logger.debug("core.step", extra={"event": get_record_name(type(event)), "effects": done})
        if self._is_member_only:
            effects = tuple(effect for effect in effects if isinstance(effect, Send))
            if self.participant.ended:  # its state no longer follows the log
                self.close()
        elif self.participant.held:
            self._gate.close()
        else:
            self._gate.open()
        for effect in effects:
            self._perform(effect)
        self.steps += 1

    def _apply_and_record(self, event: Event) -> tuple[Effect, ...]:
        before, local_ms, wall_ms = self.participant, self._now_ms(), time.time_ns() // 1_000_000
        effects: tuple[Effect, ...] | None = None
        try:
            self.participant, effects = core.step(before, event, local_ms, wall_ms // 1000)
        finally:  # also record an event that triggers a bug
            self._record(ProcessedEvent(before, self.participant, event, local_ms, wall_ms), effects)
        return effects

    def _schedule_wakeup(self) -> None:
        wake_ms = core.next_wake_ms(self.participant, self._now_ms())
        if wake_ms == self._wake_ms:
            return
        self._wake_ms = wake_ms
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if wake_ms is not None:
            self._timer = self._loop.call_at((wake_ms + 0.5) / 1000, self._dispatch_timer_event)

    def _dispatch_timer_event(self) -> None:
        self._wake_ms = None
        self._timer = None
        self.dispatch(TimePassed())

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1000)
