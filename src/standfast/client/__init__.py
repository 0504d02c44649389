"""The Standfast API for applications: cluster-wide locks, membership and events. See docs/operate/automation.md.

    from standfast.client import Client

    with Client().lock("reports", timeout=30) as lock:
        write_reports(fencing_token=lock.token)

This package needs only the standard library, so that any Python on a node can import it.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import closing
from typing import Any, NamedTuple

from standfast.client._connection import (
    ClientError,
    Connection,
    DaemonUnavailableError,
    LockLostError,
    LockTimeoutError,
)
from standfast.client._lock import Lock

__all__ = [
    "Client",
    "ClientError",
    "DaemonUnavailableError",
    "Event",
    "EventStream",
    "Lock",
    "LockInfo",
    "LockLostError",
    "LockTimeoutError",
    "Membership",
    "Node",
]


class Node(NamedTuple):
    """A configured node. `unfenced` means that it was lost and may still be running."""

    name: str
    nodeid: int
    member: bool
    unfenced: bool
    local: bool


class Membership(NamedTuple):
    """The cluster as this node sees it. `view_id` increases with each membership change."""

    cluster: str
    quorate: bool
    view_id: int
    nodes: tuple[Node, ...]


class LockInfo(NamedTuple):
    """A holder of a lock or, if `token` is 0, a waiter."""

    name: str
    shared: bool
    node: str
    pid: int
    token: int


class Event(NamedTuple):
    """An event such as member.lost or service.started. `at_ms` is Unix time in milliseconds."""

    at_ms: int
    event: str
    subject: str
    text: str


class EventStream:
    """An iterator over events. It never skips one: if the connection ends, it raises DaemonUnavailableError."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def read(self, timeout: float | None = None) -> Event | None:
        """Return the next event, or None if none arrives within `timeout` seconds."""
        answer = self._connection.receive(timeout)
        return None if answer is None else Event(*(answer[key] for key in Event._fields))

    def close(self) -> None:
        """End the subscription."""
        self._connection.close()

    def __iter__(self) -> EventStream:
        return self

    def __next__(self) -> Event:
        event = self.read()
        assert event is not None
        return event

    def __enter__(self) -> EventStream:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Client:
    """Access to this node's daemon. It is thread-safe, and all methods raise ClientError."""

    def __init__(self, socket_path: str | os.PathLike[str] | None = None) -> None:
        default = f"{os.environ.get('STANDFAST_PREFIX', '').rstrip('/')}/run/standfast/control.sock"
        self.socket_path = os.fspath(socket_path or default)

    def lock(
        self,
        name: str,
        *,
        shared: bool = False,
        timeout: float | None = None,
        on_lost: Callable[[str], object] | None = None,
    ) -> Lock:
        """Acquire a lock, or raise LockTimeoutError after `timeout` seconds; 0 does not wait for other holders.

        If the lock is lost, `on_lost` is called with the reason, in another thread. The process must then release the
        lock within 10 seconds, or the daemon kills it.
        """
        return Lock(self.socket_path, name, shared=shared, timeout=timeout, on_lost=on_lost)

    def locks(self) -> list[LockInfo]:
        """Return the holders and waiters of all nodes, by name and in queue order."""
        return [LockInfo(*(row[key] for key in LockInfo._fields)) for row in self._call("locks")["locks"]]

    def membership(self) -> Membership:
        """Return the nodes and the quorum state."""
        status = self._call("status")
        nodes = (Node(n["name"], n["nodeid"], n["online"], n["victim"], n["local"]) for n in status["nodes"])
        return Membership(status["cluster"], status["quorate"], status["view_id"], tuple(nodes))

    def events(self) -> EventStream:
        """Subscribe to all events from now on."""
        connection = Connection(self.socket_path)
        try:
            connection.call("events")
        except BaseException:
            connection.close()
            raise
        return EventStream(connection)

    def _call(self, kind: str) -> dict[str, Any]:
        with closing(Connection(self.socket_path)) as connection:
            return connection.call(kind)
