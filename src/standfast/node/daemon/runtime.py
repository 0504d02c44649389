"""The components that all subsystems of a running daemon share."""

import asyncio
from collections.abc import Callable

from msgspec import Struct

from standfast.cluster.entry import Entry, encode
from standfast.cluster.participant import Participant
from standfast.node.daemon.exit_reason import (
    ExitReason,
)
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.sender import EngineSender
from standfast.node.daemon.startup_inputs import StartupInputs
from standfast.node.files.event_history import NodeHistory


class DaemonRuntime(Struct, frozen=True):
    """Gives a subsystem access to the state machine, the replicated log and the node's history."""

    setup: StartupInputs
    dispatcher: EventDispatcher
    sender: EngineSender
    history: NodeHistory
    tasks: asyncio.TaskGroup
    request_exit: Callable[[ExitReason], None]

    def get_participant(self) -> Participant:
        """Return the current state of the state machine."""
        return self.dispatcher.participant

    def send(self, entry: Entry) -> None:
        """Queue an entry for the replicated log."""
        self.sender.enqueue(encode(entry))

    def record_event(self, event: str, text: str, *, detail: str = "") -> None:
        """Add an event about this node to the history. `detail` is as in LedgerLine."""
        self.history.add(event, self.setup.me.name, text, detail=detail)
