"""The management agent of a node: `python3 -m standfast.ricci`, or standfast-ricci.service."""

import asyncio
import os
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from importlib.metadata import version

from standfast.command_line.declaration import Command, Invocation, Option
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import RefusedError, StandfastError
from standfast.node.daemon.sd_notify import SystemdNotifier, read_notify_settings
from standfast.node.files.log import configure_logging
from standfast.ricci.commands import CommandRunner
from standfast.ricci.connection import Client, Connection
from standfast.ricci.consoles import TrustedConsoles
from standfast.ricci.identity import load_or_create_identity
from standfast.ricci.old.protocols import LegacyProtocols
from standfast.ricci.pairing_code import PairingVerifier
from standfast.ricci.paths import build_ricci_paths
from standfast.ricci.server import Server
from standfast.ricci.session import AgentContext, Session
from standfast.ricci.tls import server_context
from standfast.ricci.watch import NodeStatusWatcher
from standfast.steps.local_node import LocalNodeReader
from standfast.this_machine.node_settings import (
    find_name_override,
)
from standfast.wire.management.ricci import PORT, PROTOCOL_NAME, STATUS_PORT
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast-ricci"
REFUSED = 3  # needs an administrator; same status as the daemon's


def _parse_port(text: str) -> int:
    with suppress(ValueError):
        if 0 <= int(text) < 65536:
            return int(text)
    raise ValueError("expected a number up to 65535, or 0 for any free port")


@Command(
    PROGRAM,
    Option("--address <address>", "Address to listen on (default: all)"),
    Option("--port <port>", f"Port to listen on (default: {PORT})", convert=_parse_port, default=PORT),
    Option(
        "--status-port <port>",
        f"Status port for RHCS clients (default: {STATUS_PORT}, or any free port if --port is changed)",
        convert=_parse_port,
    ),
    Option("--hide-cluster", "Reveal the cluster's name only to paired clients"),
)
def main(options: Invocation) -> int:
    """Run the agent until a signal arrives, and return the exit status."""
    configure_logging(sys.stderr)
    try:
        asyncio.run(serve(options, options.environ))
    except StandfastError as failure:
        sys.stderr.write(f"{PROGRAM}: {failure}\n")
        return REFUSED if isinstance(failure, RefusedError) else 1
    return 0


async def serve(options: Invocation, environ: Mapping[str, str]) -> None:
    """Listen for connections and serve them. Raises RefusedError."""
    status_port = options.status_port
    if status_port is None:
        status_port = STATUS_PORT if options.port == PORT else 0
    place = build_ricci_paths(environ.get(PREFIX_VARIABLE, ""))
    own = LocalNodeReader(place.node.cluster_conf, find_name_override(environ), os.uname().nodename)
    identity = load_or_create_identity(place.identity, own.read_current().nodename)
    consoles = TrustedConsoles(place.consoles)
    notifier = SystemdNotifier(read_notify_settings(environ, os.getpid()).address)
    try:
        async with asyncio.TaskGroup() as tasks:
            agent = AgentContext(
                place=place.node,
                own=own.read_current,
                release=version("standfast"),
                consoles=consoles,
                code=place.code,
                guesses=PairingVerifier(),
                watch=NodeStatusWatcher(
                    place.node.control_socket,
                    place.node.cluster_conf,
                    own.read_current,
                    environ.get(PREFIX_VARIABLE, ""),
                ),
                commands=CommandRunner(tasks, environ, place.given),
            )
            old = LegacyProtocols(
                agent, identity.fingerprint, environ, tasks, tells_cluster=not options.hide_cluster
            )
            old.resume()
            context = server_context(identity, [PROTOCOL_NAME])
            server = Server(
                context, consoles, tasks, ours=partial(_serve_console, agent), old=old.serve_ricci
            )
            teller = Server(context, consoles, tasks, ours=old.serve_modclusterd, old=old.serve_modclusterd)
            listeners = [
                await _listen(server, options.address, options.port),
                await _listen(teller, options.address, status_port),
            ]
            tasks.create_task(agent.watch.run())
            notifier.send_ready()
            port, status_port = (listener.sockets[0].getsockname()[1] for listener in listeners)
            sys.stderr.write(f"{PROGRAM}: status for legacy clients on port {status_port}\n")
            sys.stderr.write(f"{PROGRAM}: listening on port {port}\n")
            await _await_stop_signal()
            notifier.send_stopping()
            for listener in listeners:
                listener.close()
            await agent.commands.await_running_commands()
            raise _ShutdownError
    except* _ShutdownError:
        pass


class _ShutdownError(Exception):
    """Raised to cancel all tasks at shutdown."""


async def _serve_console(agent: AgentContext, client: Client, connection: Connection, said: bytes) -> None:
    await Session(agent, client, connection, said).run()


async def _listen(server: Server, address: str | None, port: int) -> asyncio.Server:
    try:
        return await asyncio.start_server(server.accept, address, port)
    except OSError as failure:
        where = f"{address or 'every address'}, port {port}"
        text = f"cannot listen on {where}: {failure.strerror or failure}; is another agent running?"
        raise RefusedError(text, code="ricci-port") from failure


async def _await_stop_signal() -> None:
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, ended.set)
    await ended.wait()


def run() -> None:
    """Run the agent as a program."""
    with suppress(KeyboardInterrupt):
        sys.exit(dispatch_command(PROGRAM, sys.argv[1:], sys.stdout, sys.stderr))
