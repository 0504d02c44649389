"""Dispatches the control socket calls of applications, and serves their event subscriptions."""

from msgspec.structs import asdict

from standfast.node.control.control_socket import ClientConnection, ReplyCallback
from standfast.node.daemon.attribute_subsystem import AttributeSubsystem
from standfast.node.daemon.locks.lock_subsystem import LockSubsystem
from standfast.node.files.event_history import NodeHistory
from standfast.wire.attributes import AttributeCall
from standfast.wire.control.locks import ApplicationCall, ClusterEvent, GetLocks, ReleaseLock, SubscribeEvents
from standfast.wire.control.protocol import Acknowledged, Failure, HistoryLine

SUBSCRIBERS_MAX = 32  # for operators, and as many for other users
BACKLOG_BYTES_MAX = 1024 * 1024  # a subscriber with more unread events is disconnected


class ApplicationApi:
    """Handles the calls of docs/operate/automation.md, except for the status, and routes those about attributes."""

    def __init__(self, locks: LockSubsystem, attributes: AttributeSubsystem, history: NodeHistory) -> None:
        self._attributes = attributes
        self._locks = locks
        self._subscribers: set[ClientConnection] = set()
        history.listeners.append(self._publish)

    def handle_call(
        self, call: ApplicationCall | AttributeCall, client: ClientConnection, reply: ReplyCallback
    ) -> None:
        """Answer a call, or turn its connection into a stream."""
        if isinstance(call, GetLocks):
            reply(self._locks.list_locks())
        elif client.is_streaming and not isinstance(call, ReleaseLock):
            text = "this connection already has a lock or a subscription; open another one"
            reply(Failure(code="value-refused", text=text))
        elif isinstance(call, AttributeCall):
            self._attributes.handle_call(call, client.caller, reply)
        elif isinstance(call, SubscribeEvents):
            self._subscribe(client)
        else:
            self._locks.handle_call(call, client)

    def _subscribe(self, client: ClientConnection) -> None:
        if sum(other.is_operator is client.is_operator for other in self._subscribers) >= SUBSCRIBERS_MAX:
            client.reply(Failure(code="daemon-busy", text="too many event subscriptions; try again later"))
            return
        self._subscribers.add(client)
        client.begin_stream(lambda _: self._subscribers.discard(client))
        client.push(Acknowledged())

    def _publish(self, line: HistoryLine) -> None:
        for client in self._subscribers:
            if client.buffered_bytes > BACKLOG_BYTES_MAX:
                client.abort()
            else:
                client.push(ClusterEvent(**asdict(line)))
