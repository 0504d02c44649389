"""The resident process of a copy: it runs the agent's queries, tracks the server's progress and answers health checks.

Its only action is to stop a primary that has been replaced. It may be killed at any point.
Source: docs/dev/decisions/postgresql-observer.md.
"""

import os
import socket
import socketserver
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, override

from msgspec import json
from msgspec.structs import replace

from standfast.agents.contract import OperationError, log_line, read_integer_parameter
from standfast.agents.postgresql import progress
from standfast.agents.postgresql.conditions import REJECTING_S
from standfast.agents.postgresql.deposed_primary import stop_if_replaced
from standfast.agents.postgresql.health import HealthServer
from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.login import attempt_login, end_abandoned_logins
from standfast.agents.postgresql.observer_socket import (
    GREETING,
    MESSAGE_BYTES_MAX,
    GetFindings,
    Query,
    open_socket_path,
)
from standfast.agents.postgresql.sql import QUERY_S_MAX
from standfast.decoding import UnreadableError, from_json
from standfast.linux.waiting import pause

EXPIRY_POLL_S = 0.25

_REQUESTS: json.Decoder[Query | GetFindings] = json.Decoder(Query | GetFindings)


class Observer(socketserver.ThreadingUnixStreamServer):
    """Answers each request of the agent in a thread."""

    daemon_threads = True

    def __init__(self, instance: Instance, directory: Path, port_error: str) -> None:
        self._instance, self._port_error, self._progress = instance, port_error, progress.Progress()
        self._login_error, self._login_failure_s = "", 0
        self._pool = None
        try:
            from standfast.agents.postgresql.sessions import SessionPool
        except ImportError as error:
            log_line(sys.stdout, f"queries use psql, because the driver cannot be loaded: {error}")
        else:
            self._pool = SessionPool()
            instance.run_query = self._pool.run_query
        with open_socket_path(directory) as path:
            super().__init__(path, socketserver.BaseRequestHandler)

    @override
    def finish_request(self, request: Any, _address: object) -> None:
        """Serve one connection, unless the agent has given up on it."""
        with suppress(OSError, UnreadableError):
            self._answer_request(request)

    @override
    def service_actions(self) -> None:
        """Close the expired connections to the server."""
        if self._pool:
            self._pool.close_expired_sessions()

    def watch_progress(self, health: HealthServer | None) -> None:
        """Sample the server forever. Whatever can hang with the disk runs in another thread or process."""
        sampler, probe = ThreadPoolExecutor(1), None
        sampling = sampler.submit(self._take_sample)
        while True:
            pause(progress.ROUND_S)
            sample = None
            if sampling.done():
                (sample, self._login_error), sampling = sampling.result(), sampler.submit(self._take_sample)
            self._login_failure_s = self._login_failure_s + progress.ROUND_S if self._login_error else 0
            if health:
                health.refuses_logins = self._login_failure_s >= REJECTING_S
            is_probing = probe is not None and probe.poll() is None
            self._progress = progress.track_progress(
                self._progress, sample, is_probing=is_probing, is_primary=self._instance.order.is_primary
            )
            if self._progress.needs_probe and not is_probing:
                with suppress(OSError):
                    probe = progress.start_disk_probe(self._instance)

    def _take_sample(self) -> tuple[progress.Sample | None, str]:
        """Return a sample of the server, or else None and any system or internal error that ends a login."""
        sample = progress.take_sample(self._instance)
        if sample is None:
            with suppress(OSError):
                end_abandoned_logins(self._instance)
                return None, attempt_login(self._instance, QUERY_S_MAX).error
        return sample, ""

    def _answer_request(self, agent: socket.socket) -> None:
        agent.sendall(GREETING)
        with agent.makefile("rb") as lines:
            request = from_json(lines.readline(MESSAGE_BYTES_MAX), _REQUESTS, bytes_max=MESSAGE_BYTES_MAX)
        if isinstance(request, GetFindings):
            order = self._instance.order
            self._instance.order = replace(
                order, nodes=request.nodes or order.nodes, is_primary=request.is_primary
            )
            findings = replace(
                progress.summarize_progress(self._progress),
                port_error=self._port_error,
                login_error=self._login_error,
                login_failure_s=self._login_failure_s,
            )
            agent.sendall(json.encode(findings) + b"\n")
        elif self._pool:
            agent.sendall(json.encode(self._pool.run_query(request, agent.fileno())) + b"\n")


def _watch_for_successor(instance: Instance) -> None:
    while True:
        pause(progress.ROUND_S)
        with suppress(OperationError, OSError, UnreadableError):
            if node := stop_if_replaced(instance):
                log_line(
                    sys.stdout, f"stopping PostgreSQL, because {node} shows that another copy was promoted"
                )


def main() -> None:
    """Observe the copy that the environment describes, as the database's user. The argument is the socket's directory."""
    for name in [name for name in os.environ if name.startswith("PG")]:  # libpq would read them
        del os.environ[name]
    instance, health, port_error = Instance(os.environ), None, ""
    if read_integer_parameter(instance.env, "health_port"):
        try:
            health = HealthServer(instance)
        except OSError as error:
            port_error = error.strerror or str(error)
    observer, account = Observer(instance, Path(sys.argv[1]), port_error), instance.account
    os.environ["HOME"] = account.pw_dir
    if os.getuid() == 0:
        os.initgroups(account.pw_name, account.pw_gid)
        os.setgid(account.pw_gid)
        os.setuid(account.pw_uid)
    if health:
        threading.Thread(target=health.serve_forever, args=(3600,), daemon=True).start()
    threading.Thread(target=observer.serve_forever, args=(EXPIRY_POLL_S,), daemon=True).start()
    threading.Thread(target=_watch_for_successor, args=(instance,), daemon=True).start()
    observer.watch_progress(health)


if __name__ == "__main__":
    main()
