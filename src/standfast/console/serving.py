"""Starts the console: its files, its certificates, its server, and the address that is printed."""

import asyncio
import os
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path
from time import time_ns
from typing import Any, TextIO, cast, override
from urllib.parse import urlsplit

import uvicorn
from msgspec import Struct
from uvicorn.protocols.http.h11_impl import H11Protocol, RequestResponseCycle

from standfast.console.api.endpoints import API
from standfast.console.api.openapi import add_documentation_endpoints
from standfast.console.certificate import (
    check_key_pair,
    export_certificates,
    make_certificate,
    read_fingerprint,
)
from standfast.console.console import Console
from standfast.console.data_directory import DataDirectory
from standfast.console.host_socket import serve_requests
from standfast.console.nodes.connection import ClientIdentity
from standfast.console.pages.routes import ENDPOINTS as PAGES
from standfast.console.store.database import Database
from standfast.console.web.server import build_application
from standfast.errors import StandfastError

GOODBYE_S = 3  # grace period for open requests at shutdown
CONNECTIONS_MAX = 500
FIRST_REQUEST_S = 20.0
THREADS_MAX = 64  # mostly blocked in DNS lookups

ROUTES = (*PAGES, *add_documentation_endpoints(API, version("standfast")))
"""Every route of the console."""


class ServerOptions(Struct, frozen=True, kw_only=True):
    """How clients reach the console. Without `public_url`, they use the listening address."""

    public_url: str = ""
    trusted_proxies: tuple[IPv4Network | IPv6Network, ...] = ()
    certificate: Path | None = None  # None: the one in the data directory
    key: Path | None = None  # None: it is in the certificate's file


def serve(
    directory: DataDirectory,
    listener: socket.socket,
    options: ServerOptions,
    out: TextIO,
    *,
    is_journal: bool = False,
) -> int:
    """Serve browsers on `listener` until shutdown. `is_journal` is set if `out` goes to the systemd journal."""
    lock = directory.create_and_lock()
    try:
        name = socket.gethostname()
        certificate, key = _prepare_certificates(directory, options, name)
        identity = ClientIdentity(directory.client_certificate, name)
        host, port, *_ = listener.getsockname()
        address = options.public_url or f"https://{_format_url_host(host, name)}:{port}"
        console = Console(Database(directory.database), identity, get_time_ms, address)
        config = uvicorn.Config(
            build_application(console, ROUTES, Path(__file__).with_name("pages")),
            ssl_certfile=certificate,
            ssl_keyfile=key,
            http=cast("type[asyncio.Protocol]", _create_http_protocol),
            log_config=None,
            access_log=False,
            server_header=False,
            proxy_headers=bool(options.trusted_proxies),
            forwarded_allow_ips=_list_proxy_networks(options.trusted_proxies),
            ws="none",
            lifespan="off",
            limit_concurrency=CONNECTIONS_MAX,
            timeout_graceful_shutdown=GOODBYE_S,
        )
        server = uvicorn.Server(config)
        _handle_shutdown_signals(server)
        directory.address.write_text(address, encoding="utf-8")
        if is_journal:  # keep the login code out of the journal
            out.write(f"{address}\nTo sign in, as root: standfast console --login\n")
            out.write(_describe_certificate(certificate))
        else:
            out.write(
                describe_login(f"{address}/login?code={console.sessions.issue_login_code()}", certificate)
            )
        out.flush()
        asyncio.run(_serve_until_shutdown(console, directory, server, listener))
    finally:
        os.close(lock)
    return 0


def describe_login(url: str, certificate: Path) -> str:
    """Return the lines that present a one-time login URL for admin. Raises StandfastError."""
    return (
        f"{url}\nThis one-time login for admin expires in an hour. For a new one: standfast console --login\n"
        + _describe_certificate(certificate)
    )


def _describe_certificate(certificate: Path) -> str:
    return f"Certificate fingerprint to verify in the browser: {read_fingerprint(certificate)}\n"


def _prepare_certificates(directory: DataDirectory, options: ServerOptions, name: str) -> tuple[Path, Path]:
    """Create missing certificates, check them, and return the server's certificate and key files."""
    certificate = options.certificate or directory.server_certificate
    key = options.key or certificate
    try:
        if options.certificate is None:
            public_name = urlsplit(options.public_url).hostname or "localhost"
            make_certificate(
                certificate, name, tuple(dict.fromkeys((public_name, "localhost", "127.0.0.1", "::1")))
            )
        make_certificate(directory.client_certificate, f"standfast console on {name}")
        check_key_pair(certificate, key)
        check_key_pair(directory.client_certificate, directory.client_certificate)
        if directory.public_certificate.resolve() not in {certificate.resolve(), key.resolve()}:
            export_certificates(certificate, directory.public_certificate)
    except OSError as failure:
        raise StandfastError(
            f"{directory.path}: cannot use the data directory ({failure.strerror or failure}); specify another "
            "with --data",
            code="console-folder",
        ) from failure
    return certificate, key


def _list_proxy_networks(networks: tuple[IPv4Network | IPv6Network, ...]) -> list[str]:
    """Return the networks, and each IPv4 network also in the form that a dual-stack socket reports."""
    mapped = (
        f"::ffff:{network.network_address}/{96 + network.prefixlen}"
        for network in networks
        if network.version == 4
    )
    return [*map(str, networks), *mapped]


class _HttpProtocol(H11Protocol):
    """Disconnects event streams at shutdown. Uvicorn would wait for them, and then log a traceback for each."""

    @override
    def shutdown(self) -> None:
        cycle = cast("RequestResponseCycle | None", self.cycle)  # None before the first request
        if cycle is not None and cycle.response_started and not cycle.response_complete:
            self.transport.abort()
        else:
            super().shutdown()


def _create_http_protocol(**arguments: Any) -> H11Protocol:
    """Create the HTTP protocol for one connection, which is closed if the client sends no request."""
    connection = _HttpProtocol(**arguments)

    def look() -> None:
        if connection.cycle is None and connection.transport is not None:
            connection.transport.close()

    asyncio.get_running_loop().call_later(FIRST_REQUEST_S, look)
    return connection


def _handle_shutdown_signals(server: uvicorn.Server) -> None:
    """Make SIGTERM and SIGINT stop the server even before it runs.

    Uvicorn installs its own handlers while it serves, and raises the signal again when it has stopped.
    """

    def request_shutdown(*_: object) -> None:
        server.should_exit = True

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, request_shutdown)


async def _serve_until_shutdown(
    console: Console, directory: DataDirectory, server: uvicorn.Server, listener: socket.socket
) -> None:
    """Serve until a signal arrives or a background task fails."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS_MAX))
    try:
        async with asyncio.TaskGroup() as tasks:
            console.start_background_tasks(tasks)
            async with serve_requests(console, directory):
                await server.serve([listener])
            raise _ShutdownRequestedError
    except* _ShutdownRequestedError:
        pass


class _ShutdownRequestedError(Exception):
    """Raised to cancel all tasks at shutdown."""


def adopt_listening_socket(descriptor: int) -> socket.socket:
    """Return the listening socket that this process was started with."""
    return socket.socket(fileno=descriptor)


def listen(host: str, port: int) -> socket.socket:
    """Return a socket that listens on `host` ("" for all addresses) and `port`. Raises StandfastError."""
    family = socket.AF_INET if host and ":" not in host else socket.AF_INET6
    try:
        return socket.create_server(
            (host, port), family=family, dualstack_ipv6=not host and socket.has_dualstack_ipv6(), backlog=512
        )
    except OSError as failure:
        if not host and family == socket.AF_INET6:
            return listen("0.0.0.0", port)  # a machine without IPv6
        raise StandfastError(
            f"cannot listen on {host}:{port} ({failure.strerror or failure}); specify another address with "
            "--listen ADDRESS:PORT",
            code="console-listen",
        ) from failure


def _format_url_host(host: str, name: str) -> str:
    return name if host in {"", "0.0.0.0", "::"} else f"[{host}]" if ":" in host else host


def get_time_ms() -> int:
    """Return the Unix time in milliseconds."""
    return time_ns() // 1_000_000
