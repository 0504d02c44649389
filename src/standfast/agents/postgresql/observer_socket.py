"""The messages between the agent and a copy's observer, and the agent's end of their socket.

A connection carries a greeting, one request and one answer, each as a line. Closing it cancels the request.
The socket is in the run directory, so that it works while the database's disk hangs, and only root can reach it.
"""

import os
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec import Struct, json

from standfast.agents.contract import locate_resource_run_file
from standfast.decoding import UnreadableError, from_json

VERSION = "3"  # the agent replaces an observer of another version
GREETING = f"observer {VERSION}\n".encode()
GREETING_S_MAX = 2.0
MESSAGE_BYTES_MAX = 16 * 2**20


class Query(Struct, frozen=True, tag=True):
    """Statements to run in order, up to the first error."""

    conninfo: str
    statements: tuple[str, ...]
    limit_s: float
    is_local: bool  # only then does the connection stay open


class QueryResult(Struct, frozen=True):
    """The rows of a query in psql's unaligned format, or its error."""

    output: str = ""
    error: str = ""
    is_refused: bool = False  # there was no connection, so no statement has run


class GetFindings(Struct, frozen=True, tag=True):
    """Ask for the findings, and pass on the nodes and the role in the current order."""

    nodes: tuple[str, ...]
    is_primary: bool = False


class Findings(Struct, frozen=True):
    """For how long a server has had work to do without making progress, and whether health checks are answered."""

    write_stall_s: int = 0
    replay_stall_s: int = 0
    is_replay_suspended: bool = False  # by a signal
    port_error: str = ""
    login_error: str = ""  # why every login has failed for `login_failure_s`
    login_failure_s: int = 0


@contextmanager
def open_socket_path(directory: Path) -> Iterator[str]:
    """Yield a path to the socket in a directory that fits into a socket address, however long the real one is."""
    descriptor = os.open(directory, os.O_PATH)
    try:
        yield f"/proc/self/fd/{descriptor}/socket"
    finally:
        os.close(descriptor)


class ObserverClient:
    """Sends the requests of one agent call. Each returns None if the observer is absent, hangs or exits."""

    def __init__(self, env: Mapping[str, str]) -> None:
        self.directory = locate_resource_run_file(env, "observers")
        self.has_timed_out = False  # further requests are then not attempted

    def run_query(self, query: Query) -> QueryResult | None:
        """Run a query. After None, any of its statements may have run."""
        return self._exchange(query, QueryResult, query.limit_s + GREETING_S_MAX)

    def fetch_findings(self, nodes: tuple[str, ...], *, is_primary: bool = False) -> Findings | None:
        """Return what the observer has found. That needs neither the server nor its disk."""
        return self._exchange(GetFindings(nodes, is_primary), Findings, GREETING_S_MAX)

    def _exchange[Answer](self, request: Struct, kind: type[Answer], limit_s: float) -> Answer | None:
        if self.has_timed_out:
            return None
        with (
            suppress(OSError, UnreadableError),
            socket.socket(socket.AF_UNIX) as peer,
            peer.makefile("rb") as lines,
        ):
            try:
                self._connect(peer)
                if lines.readline(len(GREETING)) == GREETING:
                    peer.settimeout(limit_s)
                    peer.sendall(json.encode(request) + b"\n", socket.MSG_NOSIGNAL)
                    return from_json(lines.readline(MESSAGE_BYTES_MAX), kind, bytes_max=MESSAGE_BYTES_MAX)
            except TimeoutError, BlockingIOError:  # the latter: its queue of connections is full
                self.has_timed_out = True
        return None

    def _connect(self, peer: socket.socket) -> None:
        peer.settimeout(GREETING_S_MAX)
        user = os.geteuid()
        os.seteuid(os.getuid())
        try:
            with open_socket_path(self.directory) as path:
                peer.connect(path)
        finally:
            os.seteuid(user)
