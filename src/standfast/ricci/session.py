"""Handles one console's requests, using the protocol of `wire.management.ricci`."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from pathlib import Path
from typing import assert_never

from msgspec import Struct

from standfast.decoding import UnreadableError
from standfast.errors import StandfastError
from standfast.node.files.node_paths import NodePaths
from standfast.ricci.cluster_files import read_files
from standfast.ricci.commands import CommandRunner, Requester
from standfast.ricci.connection import Client, Connection
from standfast.ricci.consoles import TrustedConsoles
from standfast.ricci.pairing_code import ActivePairingCode, PairingVerifier
from standfast.ricci.tls import NotTlsError
from standfast.ricci.watch import NodeStatusWatcher
from standfast.steps.local_node import LocalNode
from standfast.wire.control.protocol import Acknowledged, Failure
from standfast.wire.management import ricci
from standfast.wire.management.pairing import compute_console_proof, compute_node_proof, is_valid_proof

STRANGER_LINE_BYTES_MAX = 4096  # before it is paired
STRANGER_SILENCE_S = 60.0
SILENCE_S = 600.0  # of a console that is paired, between two calls

logger = logging.getLogger(__name__)


class AgentContext(Struct, frozen=True, kw_only=True):
    """The state shared by all connections."""

    place: NodePaths
    own: Callable[[], LocalNode]
    release: str
    consoles: TrustedConsoles
    code: Path
    guesses: PairingVerifier
    watch: NodeStatusWatcher
    commands: CommandRunner


class ClientDisconnectedError(Exception):
    """The client disconnected or exceeded the input limit."""


class Session:
    """One console's connection."""

    def __init__(self, agent: AgentContext, client: Client, connection: Connection, begun: bytes) -> None:
        """`begun` holds the bytes already received from the client."""
        self._agent = agent
        self._client = client
        self._connection = connection
        self._buffer = bytearray(begun)

    async def run(self) -> None:
        """Greet, and answer calls until the client goes away or has to go. Raises what `Connection` does."""
        if not self._client.fingerprint:
            text = "a console must present a client certificate, which may be self-signed"
            await self._send_answer(Failure(code="ricci-no-certificate", text=text))
            return
        await self._greet()
        while (line := await self._next_line()) is not None:
            try:
                call = ricci.decode_call(line)
            except UnreadableError as failure:
                await self._send_answer(
                    Failure(code="call-unreadable", text=f"the call cannot be read: {failure}")
                )
                return
            if not await self._handle_call(call):
                return

    async def _greet(self) -> None:
        own, is_paired = self._agent.own(), self._client.is_paired
        if is_paired:
            self._agent.consoles.record_use(self._client.fingerprint)
            greeting = ricci.Greeting(
                nodename=own.nodename, paired=True, release=self._agent.release, cluster=own.cluster
            )
        else:
            greeting = ricci.Greeting(nodename=own.nodename, paired=False)
        await self._send_answer(greeting)

    async def _handle_call(self, call: ricci.Call) -> bool:
        """Execute one call and return whether the connection may stay open."""
        if isinstance(call, ricci.Pair):
            return await self._pair(call)
        if not self._client.is_paired:
            text = 'this node does not trust this console; pair them with the code that "standfast node pair" prints there'
            await self._send_answer(Failure(code="ricci-not-paired", text=text))
            return False
        match call:
            case ricci.Unpair():
                self._client.unpair()
                logger.info("console.unpaired", extra={"address": self._client.address})
                await self._send_answer(Acknowledged())
                return False
            case ricci.SubscribeToReports():
                await self._run_while_connected(self._stream_reports)
                return False
            case ricci.RunCommand():
                await self._run_command(call)
            case ricci.InterruptCommand():
                pass  # its command has ended meanwhile
            case ricci.ReadFiles():
                await self._send_answer(await asyncio.to_thread(self._read_cluster_files, call))
            case _:
                assert_never(call)
        return True

    async def _pair(self, call: ricci.Pair) -> bool:
        agent, client = self._agent, self._client

        def is_known(code: ActivePairingCode) -> bool:
            return is_valid_proof(call.proof, compute_console_proof(code.key, client.fingerprint))

        try:
            found = await agent.guesses.pair(client, call.console, is_known, agent.code, agent.consoles)
        except OSError as failure:
            text = (
                f"{failure.filename}: {failure.strerror or failure}; free disk space on the node, then use "
                "the code again"
            )
            found = Failure(code="ricci-files", text=text)
        if isinstance(found, Failure):
            await self._send_answer(found)
            return not agent.guesses.is_blocked(client)
        await self._send_answer(
            ricci.Paired(agent.own().nodename, compute_node_proof(found.key, client.fingerprint))
        )
        return True

    async def _stream_reports(self) -> None:
        async with aclosing(self._agent.watch.reports()) as reports:
            async for report in reports:
                if not self._client.is_paired:
                    return
                await self._send_answer(report)

    async def _run_command(self, call: ricci.RunCommand) -> None:
        asker = Requester(call.user, call.host, self._client.address)
        try:
            running = await self._agent.commands.start_command(call, asker)
        except StandfastError as failure:
            await self._send_answer(Failure(code=failure.code, text=str(failure)))
            return
        except OSError as failure:
            text = f"the command cannot be started: {failure.strerror or failure}"
            await self._send_answer(Failure(code="ricci-command", text=text))
            return
        fields = {"command": " ".join(call.arguments[:2]), "user": call.user, "console": self._client.address}
        logger.info("command.begun", extra=fields)

        async def tell() -> None:
            async for piece in running.stream_output():
                await self._send_answer(piece)

        try:
            await self._run_while_connected(tell, running.interrupt)
        finally:
            running.detach_client()

    def _read_cluster_files(self, call: ricci.ReadFiles) -> ricci.Answer:
        try:
            found = read_files(self._agent.place, call.rights, call.version)
        except StandfastError as failure:
            return Failure(code=failure.code, text=str(failure))
        except OSError as failure:
            return Failure(code="ricci-files", text=f"{failure.filename}: {failure.strerror or failure}")
        fields = {"call": "ReadFiles", "user": call.user, "host": call.host, "console": self._client.address}
        logger.info("files.read", extra=fields)
        return found

    async def _run_while_connected(
        self, work: Callable[[], Awaitable[None]], interrupt: Callable[[], None] = lambda: None
    ) -> None:
        """Run `work`. If the client disconnects, cancel it and raise ClientDisconnectedError."""
        is_gone = False
        try:
            async with asyncio.TaskGroup() as tasks:
                watcher = tasks.create_task(self._await_disconnect(interrupt))
                await work()
                watcher.cancel()
        except* (
            ClientDisconnectedError,
            NotTlsError,
            OSError,
        ):  # raising here would wrap the error in a group
            is_gone = True
        if is_gone:
            raise ClientDisconnectedError

    async def _await_disconnect(self, interrupt: Callable[[], None]) -> None:
        line = ricci.encode_call(ricci.InterruptCommand())
        while len(self._buffer) <= ricci.LINE_BYTES_MAX:
            if self._buffer.startswith(line):
                self._buffer = self._buffer[len(line) :]
                interrupt()
            elif data := await self._connection.receive(None):
                self._buffer += data
            else:
                break
        raise ClientDisconnectedError

    async def _next_line(self) -> bytes | None:
        """Return the next line, None where none comes."""
        while True:
            is_paired = self._client.is_paired
            longest = ricci.LINE_BYTES_MAX if is_paired else STRANGER_LINE_BYTES_MAX
            end = self._buffer.find(b"\n")
            if (len(self._buffer) if end < 0 else end) > longest:
                text = f"the call is longer than {longest} bytes; send less"
                await self._send_answer(Failure(code="call-too-long", text=text))
                return None
            if end >= 0:
                line = bytes(self._buffer[:end])
                del self._buffer[: end + 1]
                return line
            data = await self._connection.receive(SILENCE_S if is_paired else STRANGER_SILENCE_S)
            if not data:
                return None
            self._buffer += data

    async def _send_answer(self, answer: ricci.Answer) -> None:
        await self._connection.send(ricci.encode_answer(answer))
