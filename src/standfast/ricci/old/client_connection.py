"""A legacy client's connection, which executes the effects that `session` returns.

This module exchanges ricci's XML documents. The agent handles TLS, pairing and rate limiting.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Protocol, assert_never

from msgspec import Struct

from standfast.decoding import UnreadableError
from standfast.ricci.old import session
from standfast.ricci.old.batches import BatchQueueFullError, BatchRunner
from standfast.ricci.old.document import HostInfo, Tag, build_response, serialize_document
from standfast.ricci.old.machine import Machine
from standfast.ricci.old.xml_reader import BYTES_MAX, DocumentStream

SILENCE_S = 120.0  # for one document, from the end of the last answer on
STRANGER_BYTES_MAX = 1024 * 1024  # `ccs` sends a whole cluster.conf before it asks for a password
NO_CERTIFICATE = "Clients_SSL_certificate_required"
NOTHING_VALID = "Timeout_reached_without_valid_XML_request"


class Transport(Protocol):
    """The byte stream to a legacy client."""

    async def receive(self, within_s: float | None) -> bytes:
        """Return the next bytes, or b"" at the end of the stream."""
        ...

    async def send(self, data: bytes) -> None:
        """Send all of `data`."""
        ...


class Client(Protocol):
    """The peer of a legacy connection."""

    certificate: bytes | None
    name: str  # display name

    @property
    def is_paired(self) -> bool:
        """Whether the client is currently paired. A pairing can be revoked at any time."""
        ...

    def unpair(self) -> None:
        """Revoke the client's pairing. Raises OSError."""
        ...

    async def pair_with_code(self, code: str) -> bool:
        """Pair the client if `code` is the active pairing code. Raises OSError."""
        ...


class NodeContext(Struct, frozen=True, kw_only=True):
    """The state shared by all connections."""

    host: Callable[[], HostInfo]
    batches: BatchRunner
    machine: Machine


class LegacyConnection:
    """Serves one legacy connection, from the greeting until it closes."""

    def __init__(
        self,
        node: NodeContext,
        client: Client,
        line: Transport,
        begun: bytes,
        *,
        silence_s: float = SILENCE_S,
    ) -> None:
        """`begun` holds the bytes already received, and `silence_s` is the timeout for receiving a document."""
        self._silence_s = silence_s
        self._node = node
        self._client = client
        self._line = line
        self._stream = DocumentStream()
        self._begun = begun
        self._documents: deque[Tag] = deque()
        self._session = session.Session(client.is_paired)
        self._is_over = False

    async def run(self) -> None:
        """Greet, and answer until one side closes. Raises what the connection raises."""
        if self._client.certificate is None:
            await self._line.send(serialize_document(Tag(NO_CERTIFICATE)))
            return
        await self._line.send(
            serialize_document(
                build_response(self._node.host(), is_authenticated=self._session.is_authenticated)
            )
        )
        while not self._is_over:
            try:
                async with asyncio.timeout(self._silence_s):
                    document = await self._receive()
            except TimeoutError, UnreadableError:
                await self._line.send(serialize_document(Tag(NOTHING_VALID)))
                return
            if document is None:
                return
            # The pairing may have been revoked since the last request.
            self._session = session.Session(self._client.is_paired, self._session.wrong_codes)
            await self._handle_event(session.DocumentReceived(document))

    async def _receive(self) -> Tag | None:
        """Return the next document, None where nothing more comes. Raises UnreadableError."""
        data, self._begun = self._begun, b""
        while True:
            self._stream.bytes_max = BYTES_MAX if self._client.is_paired else STRANGER_BYTES_MAX
            self._documents.extend(self._stream.feed(data))
            if self._documents:
                return self._documents.popleft()
            data = await self._line.receive(None)
            if not data:
                return None

    async def _handle_event(self, event: session.Event) -> None:
        self._session, effects = session.step(self._session, event)
        for effect in effects:
            await self._execute_effect(effect)

    async def _execute_effect(self, effect: session.Effect) -> None:
        node = self._node
        match effect:
            case session.Answer(success, payload):
                is_authenticated = self._session.is_authenticated
                answer = build_response(
                    node.host(), is_authenticated=is_authenticated, success=success, payload=payload
                )
                await self._line.send(serialize_document(answer))
            case session.SendProtocolError(name):
                await self._line.send(serialize_document(Tag(name)))
            case session.Close():
                self._is_over = True
                await self._line.send(serialize_document(Tag("bye")))
            case session.CheckPairingCode(code):
                await self._handle_event(await self._check_pairing_code(code))
            case session.UnpairClient():
                self._client.unpair()
            case session.ListModules():
                names = tuple(Tag("module", {"name": name}) for name in sorted(node.batches.modules))
                await self._execute_effect(session.Answer(session.ResultCode.DONE, names))
            case session.BeginBatch(batch, waits):
                await self._start_batch(batch, waits=waits)
            case session.ReportBatch(batch_id):
                await self._report_batch(batch_id)
            case session.ResetMachine():
                done = await node.machine.run(("systemctl", "reboot", "--force", "--force"))
                await self._execute_effect(
                    session.Answer(
                        session.ResultCode.INTERNAL_ERROR if done.status else session.ResultCode.DONE
                    )
                )
            case _:
                assert_never(effect)

    async def _check_pairing_code(self, code: str) -> session.Event:
        try:
            return session.PairingCodeChecked(await self._client.pair_with_code(code))
        except OSError:
            return session.EffectFailed()

    async def _start_batch(self, batch: Tag, *, waits: bool) -> None:
        batches = self._node.batches
        try:
            batch_id = batches.start_batch(batch, self._client.name)
        except BatchQueueFullError, OSError:
            await self._handle_event(session.EffectFailed())
            return
        if not waits:
            await self._handle_event(session.BatchReported(batches.report(batch_id)))
            return
        await batches.await_batch(batch_id)
        try:
            await self._handle_event(session.BatchReported(batches.report(batch_id)))
        finally:
            batches.forget(batch_id)  # even if the client has disconnected: it never received the id

    async def _report_batch(self, batch_id: int) -> None:
        batches = self._node.batches
        is_over = batches.is_over(batch_id)  # read first: the batch may finish while the report is sent
        await self._handle_event(session.BatchReported(batches.report(batch_id)))
        if is_over:
            batches.forget(batch_id)
