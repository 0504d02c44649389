"""Forwards the engine's events to the state machine and keeps the engine's latest warning."""

import logging
from typing import assert_never

from standfast.cluster.locks.table import LockMessage
from standfast.cluster.participant_events import EntryDelivered, QuorumReported, ViewChanged
from standfast.cluster.replication.packed_entries import unpack_entry
from standfast.decoding import UnreadableError
from standfast.engine.contract import Engine, EngineEvent, Message, Notice, Quorum
from standfast.engine.corosync.corosync import CorosyncEngine
from standfast.membership.view import View
from standfast.node.daemon.locks.lock_subsystem import LockSubsystem
from standfast.node.daemon.runtime import DaemonRuntime

logger = logging.getLogger(__name__)


class EngineReceiver:
    """Receives views, quorum changes, messages and notices from the engine."""

    def __init__(
        self, runtime: DaemonRuntime, engine: Engine, locks: LockSubsystem, corosync: CorosyncEngine | None
    ) -> None:
        """`corosync` is the same engine, if it is that one."""
        self._corosync = corosync
        self._locks = locks
        self._runtime = runtime
        self._engine = engine
        self._dispatch = runtime.dispatcher.dispatch
        self.warning = ""  # the engine's latest notice; cleared by any other event

    async def run(self) -> None:
        """Forward events until the engine closes. Raises StandfastError if the engine is lost."""
        async for event in self._engine.events():
            self._handle_event(event)
            # Any backlog stays in the engine, which can measure it.
            await self._runtime.dispatcher.wait_until_idle()

    def _handle_event(self, event: EngineEvent) -> None:
        self.warning = event.text if isinstance(event, Notice) else ""
        match event:
            case View():
                self._dispatch(ViewChanged(event))
            case Quorum(view_id=view_id, quorate=quorate, attainable=attainable):
                count = None if self._corosync is None else self._corosync.vote_count
                expected_votes = 0 if count is None else count.expected_votes
                self._dispatch(QuorumReported(view_id, quorate, attainable, expected_votes))
            case Message(sender=sender, payload=payload):
                try:
                    entry = unpack_entry(payload)
                except UnreadableError as failure:
                    # Either no node can decode the entry, or the states diverge, which is detected later.
                    logger.error("log.unreadable", extra={"sender": sender, "reason": str(failure)})
                    return
                if isinstance(entry, LockMessage):
                    self._locks.deliver(sender, entry)
                else:
                    self._dispatch(EntryDelivered(sender, entry))
            case Notice(text=text):
                self._runtime.record_event("engine.notice", text)
            case _:
                assert_never(event)
