"""The part of the observer that answers the HTTP health checks of load balancers, on Patroni's paths.

Source: the Patroni documentation, "Health check endpoints".
"""

import io
import math
import re
import socket
import socketserver
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any, override
from urllib.parse import parse_qs

from msgspec import Struct, json

from standfast.agents.contract import OperationError, parameter, read_integer_parameter
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.conditions import (
    DROPPED_MARK,
    NOREAD_MARK,
)
from standfast.agents.postgresql.deposed_primary import may_be_replaced
from standfast.agents.postgresql.health_documents import (
    SERVER_QUERY,
    Topology,
    describe_member,
    describe_replication,
    fetch_topology,
)
from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.standby import describe_unknown_data
from standfast.decoding import UnreadableError

CACHE_S = 1.0  # requests cause each query at most once in this time
REQUEST_BYTES_MAX = 8192
REQUEST_S_MAX = 5.0
CONNECTIONS_MAX = 512
CONNECTIONS_PER_ADDRESS_MAX = 32  # so that one faulty client cannot lock out the load balancers

_PRIMARY, _SYNC, _ASYNC, _STOPPED = "primary", "sync", "async", "stopped"
_ACCEPTED = {
    **{path: {_PRIMARY} for path in ("", "primary", "master", "leader", "read-write")},
    **{path: {_SYNC} for path in ("sync", "synchronous", "quorum")},
    **{path: {_ASYNC} for path in ("async", "asynchronous")},
    **{path: {_PRIMARY, _SYNC} for path in ("read-only-sync", "read-only-synchronous", "read-only-quorum")},
    **{path: {_PRIMARY, _SYNC, _ASYNC} for path in ("read-only", "health", "readiness")},
    "replica": {_SYNC, _ASYNC},
    **{path: set() for path in ("standby-leader", "standby_leader")},
    **{path: {_PRIMARY, _SYNC, _ASYNC, _STOPPED} for path in ("liveness", "patroni", "cluster")},
}
_FOR_READS = frozenset({"replica", "read-only", "async", "asynchronous"})
_UNITS = {"": 1, "B": 1, "kB": 2**10, "MB": 2**20, "GB": 2**30, "TB": 2**40}


class Link(Struct, frozen=True):
    """A standby as the primary sees it. The lag is in bytes not yet replayed, and infinite if it is unknown."""

    is_synchronous: bool = False
    lag: float = math.inf


def choose_status(
    target: str,
    role: str,
    read_link: Callable[[], Link],
    *,
    is_dropped: bool = False,
    refuses_reads: bool = False,
) -> HTTPStatus:
    """Return the status for a request target. `role` is primary, replica or stopped."""
    path, _, query = target.partition("?")
    if (accepted := _ACCEPTED.get(path.strip("/"))) is None:
        return HTTPStatus.NOT_FOUND
    options = parse_qs(query)
    if (
        role == "replica"
        and refuses_reads
        and path.strip("/") not in {"health", "liveness", "readiness", "patroni", "cluster"}
    ):
        return HTTPStatus.SERVICE_UNAVAILABLE
    if role == "replica" and is_dropped and path.strip("/") in _FOR_READS and "lag" not in options:
        return HTTPStatus.SERVICE_UNAVAILABLE
    if role == "replica" and "replication_state" in options:
        is_streaming = read_link().lag < math.inf
        if options["replication_state"][0] != "streaming" or not is_streaming:
            return HTTPStatus.SERVICE_UNAVAILABLE
    if lags := options.get("lag"):
        size = re.fullmatch(r"([0-9]{1,19}) *([kMGT]?B|)", lags[0])
        if size is None:
            return HTTPStatus.BAD_REQUEST
        if role == "replica" and read_link().lag > int(size[1]) * _UNITS[size[2]]:
            return HTTPStatus.SERVICE_UNAVAILABLE
    if role == "replica":
        needs_link = (_SYNC in accepted) != (_ASYNC in accepted)
        role = _SYNC if needs_link and read_link().is_synchronous else _ASYNC
    return HTTPStatus.OK if role in accepted else HTTPStatus.SERVICE_UNAVAILABLE


def receive_request(connection: socket.socket, limit_s: float) -> bytes:
    """Return a request with all its headers, or b"" if it is incomplete, too long or too slow."""
    request, deadline = b"", time.monotonic() + limit_s
    with suppress(TimeoutError):
        while len(request) < REQUEST_BYTES_MAX and (left_s := deadline - time.monotonic()) > 0:
            connection.settimeout(left_s)
            if not (piece := connection.recv(REQUEST_BYTES_MAX - len(request))):
                break
            request += piece
            if b"\n\r\n" in request or b"\n\n" in request:
                return request
    return b""


class _CachedQuery[Result]:
    """Shares the result of a query between the requests of CACHE_S."""

    def __init__(self, fetch: Callable[[], Result], default: Result) -> None:
        self._fetch, self._default, self._lock = fetch, default, threading.Lock()
        self._result, self._expires_at = default, 0.0

    def read(self) -> Result:
        """Return the result, or the default if the query has failed."""
        with self._lock:
            if time.monotonic() >= self._expires_at:
                self._result = self._default
                with suppress(OperationError, UnreadableError):
                    self._result = self._fetch()
                self._expires_at = time.monotonic() + CACHE_S
            return self._result


class HealthServer(socketserver.ThreadingTCPServer):
    """Answers each connection in a thread, and closes connections beyond the limits."""

    request_queue_size = CONNECTIONS_MAX
    allow_reuse_address = daemon_threads = True

    def __init__(self, instance: Instance, host: str = "") -> None:
        self.address_family = socket.AF_INET6 if not host and socket.has_dualstack_ipv6() else socket.AF_INET
        super().__init__((host, read_integer_parameter(instance.env, "health_port")), _RequestHandler)
        self._instance = instance
        self.refuses_logins = False  # set by the observer
        self._topology = _CachedQuery(lambda: fetch_topology(instance), Topology())
        self._server = _CachedQuery[dict[str, object]](
            lambda: sql.query_row(instance, SERVER_QUERY, dict[str, object]), {}
        )
        self._addresses: dict[object, str] = {}  # of the open connections

    @override
    def verify_request(self, request: object, client_address: Any) -> bool:
        """Count a new connection, and return whether it is within the limits."""
        others = list(self._addresses.copy().values())
        self._addresses[request] = client_address[0]
        return len(others) < CONNECTIONS_MAX and others.count(client_address[0]) < CONNECTIONS_PER_ADDRESS_MAX

    @override
    def shutdown_request(self, request: Any) -> None:
        """Stop counting a connection, and close it."""
        self._addresses.pop(request, None)
        super().shutdown_request(request)

    def read_role(self) -> str:
        """Return primary, replica or stopped."""
        instance = self._instance
        instance.load_state()
        server = instance.find_postmaster()
        is_usable = not instance.state.is_rewound and not describe_unknown_data(instance)
        if server is None or server.status != "ready" or not is_usable or self.refuses_logins:
            return _STOPPED
        if instance.is_standby():
            return "replica"
        return _STOPPED if may_be_replaced(instance, self._topology.read) else _PRIMARY

    def refuses_reads(self) -> bool:
        """Return whether this node is in the clone's `noread`."""
        return (self._instance.work / NOREAD_MARK).exists()

    def is_dropped(self) -> bool:
        """Return whether the primary has continued without this standby."""
        return (self._instance.work / DROPPED_MARK).exists()

    def read_link(self) -> Link:
        """Return this standby as the primary sees it."""
        own = self._topology.read().followers.get(self._instance.derive_receiver_name())
        return Link(own.sync_priority > 0, own.lag) if own else Link()

    def build_body(self, target: str, role: str) -> dict[str, object]:
        """Return the document for a request target. Only those for monitoring need a query."""
        instance, path = self._instance, target.partition("?")[0].strip("/")
        scope = parameter(instance.env, "name")
        if path == "cluster":
            topology = self._topology.read()
            return {
                "scope": scope,
                "members": [describe_member(instance, topology, node) for node in instance.order.nodes],
            }
        body: dict[str, object] = {"state": role} if role == _STOPPED else {"state": "running", "role": role}
        if path == "patroni":
            body["patroni"] = {"scope": scope, "name": instance.order.node}
            if role != _STOPPED:
                body |= self._server.read() | describe_replication(instance, self._topology.read())
        return body


class _RequestHandler(BaseHTTPRequestHandler):
    server: HealthServer

    @override
    def handle(self) -> None:
        with suppress(ConnectionError):  # HAProxy resets the connection once it has the status
            self.rfile.close()
            self.rfile = io.BytesIO(receive_request(self.connection, REQUEST_S_MAX))
            super().handle()

    def do_GET(self) -> None:
        role = self.server.read_role()
        body = json.encode(self.server.build_body(self.path, role))
        self.send_response_only(
            choose_status(
                self.path,
                role,
                self.server.read_link,
                is_dropped=self.server.is_dropped(),
                refuses_reads=self.server.refuses_reads(),
            )
        )
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    do_HEAD = do_OPTIONS = do_GET  # noqa: N815 - http.server's names

    @override
    def log_message(self, *_: object) -> None:
        """Log nothing, since any client could fill the log."""
