"""The listener on port 11111, which admits connections and selects their protocol."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable

from msgspec import Struct, field
from OpenSSL import SSL

from standfast.ricci.connection import READ_BYTES, Client, Connection, enable_keepalive
from standfast.ricci.consoles import TrustedConsoles
from standfast.ricci.old.document import Tag, serialize_document
from standfast.ricci.rate_limit import get_rate_limit_key
from standfast.ricci.session import ClientDisconnectedError
from standfast.ricci.tls import HANDSHAKE_RECORD, NotTlsError, TlsServer
from standfast.wire.management.ricci import PROTOCOL_NAME

CONNECTIONS_MAX = 256
FROM_ONE_ADDRESS_MAX = 64
STRANGERS_MAX = 16  # connections from one address that were not paired at the handshake
FIRST_BYTE_S = 10.0
NOT_TLS = serialize_document(Tag("SSL_required"))  # the legacy protocol's response to a client without TLS

ProtocolHandler = Callable[[Client, Connection, bytes], Awaitable[None]]
"""Serves one protocol on a connection. The bytes are those already received."""

logger = logging.getLogger(__name__)


class Server(Struct, eq=False):
    """Accepts client connections."""

    context: SSL.Context
    consoles: TrustedConsoles
    tasks: asyncio.TaskGroup
    ours: ProtocolHandler
    old: ProtocolHandler
    _by_origin: Counter[str] = field(default_factory=Counter)
    _strangers: Counter[str] = field(default_factory=Counter)

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Called by asyncio for each new connection."""
        address = str(writer.get_extra_info("peername", ("?",))[0])
        place = get_rate_limit_key(address)
        is_full = self._by_origin.total() >= CONNECTIONS_MAX
        if (
            is_full
            or self._by_origin[place] >= FROM_ONE_ADDRESS_MAX
            or self._strangers[place] >= STRANGERS_MAX
        ):
            writer.transport.abort()
            return
        self._by_origin[place] += 1
        self._strangers[place] += 1
        self.tasks.create_task(self._serve(address, place, reader, writer))

    async def _serve(
        self, address: str, place: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        is_stranger = True
        try:
            enable_keepalive(writer)
            async with asyncio.timeout(FIRST_BYTE_S):
                first = await reader.read(READ_BYTES)
            if not first:
                return
            if first[0] != HANDSHAKE_RECORD:
                writer.write(NOT_TLS)
                async with asyncio.timeout(FIRST_BYTE_S):
                    await writer.drain()
                return
            tls = TlsServer(self.context)
            connection = Connection(tls, reader, writer)
            said = await connection.handshake(first)
            client = Client(address, tls.certificate, self.consoles)
            if client.is_paired:
                _decrement_count(self._strangers, place)
                is_stranger = False
            converse = self.ours if tls.protocol == PROTOCOL_NAME else self.old
            await converse(client, connection, said)
            await connection.close()
        except (NotTlsError, ClientDisconnectedError, OSError, TimeoutError) as failure:
            logger.debug("connection.broken", extra={"address": address, "reason": str(failure)})
        finally:
            writer.close()
            if is_stranger:
                _decrement_count(self._strangers, place)
            _decrement_count(self._by_origin, place)


def _decrement_count(counted: Counter[str], place: str) -> None:
    counted[place] -= 1
    if not counted[place]:
        del counted[place]
