"""The console's connection to a node's agent: mutual TLS and sequential calls with timeouts."""

import asyncio
import os
import shlex
import ssl
from collections.abc import AsyncIterator
from contextlib import suppress
from io import StringIO
from pathlib import Path

from msgspec import Struct

from standfast.console.http_errors import NodeError
from standfast.console.store.records import pin_released_name
from standfast.decoding import UnreadableError, collapse_to_line
from standfast.wire.control.protocol import Acknowledged, Failure
from standfast.wire.management import ricci
from standfast.wire.management.pairing import compute_fingerprint, format_fingerprint

CONNECT_S = 5.0
ANSWER_BYTES_MAX = 8 * 1024 * 1024  # a cluster.conf, with room for its escapes
OUTPUT_CHARS_MAX = 4 * 1024 * 1024  # of a command whose output the console reads itself
_GOODBYE_S = 2.0
_TEXT_CHARS_MAX = 500  # limit for a node's error messages


@pin_released_name("Address")
class AgentAddress(Struct, frozen=True):
    """Where a node's agent listens."""

    host: str
    port: int

    @property
    def shown(self) -> str:
        """The address formatted for display."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class ClientIdentity:
    """The certificate by which nodes know this console."""

    def __init__(self, path: Path, name: str) -> None:
        """Load the key and certificate from `path`. `name` is the console's display name on the nodes."""
        self.name = name
        pem = path.read_text(encoding="ascii")
        begin = pem.index("-----BEGIN CERTIFICATE-----")
        self.fingerprint = compute_fingerprint(ssl.PEM_cert_to_DER_cert(pem[begin:]))
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE  # a node is known by its fingerprint
        self.context.load_cert_chain(path)
        self.context.set_alpn_protocols([ricci.PROTOCOL_NAME])


class NodeConnection:
    """An open connection to a node's agent, with the node's fingerprint and greeting."""

    def __init__(
        self,
        address: AgentAddress,
        streams: tuple[asyncio.StreamReader, asyncio.StreamWriter],
        fingerprint: str,
        greeting: ricci.Greeting,
    ) -> None:
        """Wrap established streams. Use `connect` to open a connection."""
        self.address = address
        self.fingerprint = fingerprint
        self.greeting = greeting
        self._reader, self._writer = streams

    async def send(self, call: ricci.Call) -> None:
        """Begin a call; raises NodeError."""
        try:
            async with asyncio.timeout(CONNECT_S):
                self._writer.write(ricci.encode_call(call))
                await self._writer.drain()
        except (OSError, TimeoutError) as failure:
            raise _build_connection_error(self.address, failure) from failure

    async def read_response(self, within_s: float) -> ricci.Answer:
        """Return the next line of an answer; raises NodeError."""
        return await _read_response(self.address, self._reader, within_s)

    async def stream_responses(self, call: ricci.Call, within_s: float) -> AsyncIterator[ricci.Answer]:
        """Send a call and yield all its responses. `within_s` is the idle timeout. Raises NodeError."""
        await self.send(call)
        while True:
            answer = await self.read_response(within_s)
            if isinstance(answer, Failure):
                text = collapse_to_line(answer.text, _TEXT_CHARS_MAX)
                raise NodeError(
                    f"{self.greeting.nodename}: {text}",
                    code=collapse_to_line(answer.code, 60) or "node-failed",
                )
            yield answer
            if isinstance(answer, ricci.CommandExited | Acknowledged | ricci.Paired | ricci.ClusterFiles):
                return

    async def request[A](self, call: ricci.Call, kind: type[A], within_s: float) -> A:
        """Return the one answer of a call; raises NodeError where it is of another kind."""
        async for answer in self.stream_responses(call, within_s):
            if isinstance(answer, kind):
                return answer
        raise NodeError(
            f"{self.address.shown}: unexpected response; {_OTHER_RELEASE}",
            code="node-unreadable",
        )

    async def close(self) -> None:
        """Close the connection."""
        await _close(self._writer)


async def connect(
    identity: ClientIdentity,
    address: AgentAddress,
    fingerprint: str = "",
    *,
    bytes_max: int = ANSWER_BYTES_MAX,
) -> NodeConnection:
    """Connect to a node and verify its fingerprint ("" while pairing). Raises NodeError."""
    try:
        async with asyncio.timeout(CONNECT_S):
            reader, writer = await asyncio.open_connection(
                address.host, address.port, ssl=identity.context, limit=bytes_max, server_hostname=""
            )
    except (OSError, TimeoutError, ValueError) as failure:  # ValueError: an invalid host name
        raise _build_connection_error(address, failure) from failure
    try:
        certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        found = compute_fingerprint(certificate or b"")
        if fingerprint and found != fingerprint:
            raise NodeError(
                f"{address.shown}: the certificate has changed to {format_fingerprint(found)}; if the "
                "node was reinstalled, pair it again",
                code="node-certificate",
            )
        greeting = await _read_response(address, reader, CONNECT_S)
        if not isinstance(greeting, ricci.Greeting):
            raise NodeError(f"{address.shown}: unexpected greeting; {_OTHER_RELEASE}", code="node-unreadable")
    except BaseException:
        await _close(writer)
        raise
    return NodeConnection(address, (reader, writer), found, greeting)


async def collect_command_output(
    connection: NodeConnection, call: ricci.RunCommand, within_s: float, chars_max: int = OUTPUT_CHARS_MAX
) -> tuple[str, str, int]:
    """Run a command, close the connection and return stdout, stderr and the exit status. Raises NodeError."""
    texts = {False: StringIO(), True: StringIO()}
    try:
        async for answer in connection.stream_responses(call, within_s):
            if isinstance(answer, ricci.Output):
                texts[answer.is_error].write(answer.text)
                if texts[answer.is_error].tell() > chars_max:
                    break
            elif isinstance(answer, ricci.CommandExited):
                return texts[False].getvalue(), texts[True].getvalue(), answer.status
    finally:
        await connection.close()
    raise NodeError(
        f"{connection.greeting.nodename}: too much output from {shlex.join(call.arguments)}; run it on the "
        "node",
        code="node-unreadable",
    )


async def _read_response(
    address: AgentAddress, reader: asyncio.StreamReader, within_s: float
) -> ricci.Answer:
    try:
        async with asyncio.timeout(within_s):
            return ricci.decode_answer(await reader.readuntil(b"\n"))
    except (OSError, TimeoutError, EOFError) as failure:
        raise _build_connection_error(address, failure) from failure
    except (asyncio.LimitOverrunError, UnreadableError) as failure:
        raise NodeError(
            f"{address.shown}: invalid response ({collapse_to_line(str(failure), 100)}); {_OTHER_RELEASE}",
            code="node-unreadable",
        ) from failure


_OTHER_RELEASE = "install the same release on node and console"


def _build_connection_error(address: AgentAddress, failure: Exception) -> NodeError:
    match failure:
        case TimeoutError():
            return NodeError(f"{address.shown}: timed out; check that the node is up", code="node-silent")
        case EOFError():
            return NodeError(
                f"{address.shown}: connection closed; check that standfast-ricci is running there",
                code="node-silent",
            )
        case _:
            text = getattr(failure, "strerror", None) or str(failure)
            if isinstance(failure, OSError) and failure.errno and text.startswith("Connect call"):
                text = os.strerror(failure.errno)  # asyncio omits the cause
            return NodeError(
                f"{address.shown}: cannot connect ({collapse_to_line(text, 100)}); check that standfast-ricci is "
                "running there and that no firewall blocks it",
                code="node-unreachable",
            )


async def _close(writer: asyncio.StreamWriter) -> None:
    writer.close()
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(_GOODBYE_S):
            await writer.wait_closed()
