"""A protocol-independent client connection: the peer's identity, and I/O with timeouts.

A protocol is a function (`server.Converse`) that is called after the handshake with the `Client`, the `Connection`
and the bytes already received. The connection is closed when the function returns.
"""

import asyncio
import socket
from contextlib import suppress

from msgspec import Struct

from standfast.ricci.consoles import TrustedConsoles
from standfast.ricci.tls import NotTlsError, TlsServer
from standfast.wire.management.pairing import compute_fingerprint

READ_BYTES = 64 * 1024
HANDSHAKE_S = 10.0  # from the first byte on
SEND_S = 30.0  # timeout for a client that stops reading
LOST_MS = 20_000  # unacknowledged data closes the connection after this time


class Client:
    """The peer of a connection."""

    def __init__(self, address: str, certificate: bytes | None, consoles: TrustedConsoles) -> None:
        self.address = address
        self.certificate = certificate  # DER; None if the client presented none
        self.fingerprint = "" if certificate is None else compute_fingerprint(certificate)
        self._consoles = consoles

    @property
    def is_paired(self) -> bool:
        """Whether the client is currently paired. A pairing can be revoked at any time."""
        return self._consoles.trusts(self.fingerprint)

    def pair(self, name: str) -> None:
        """Pair the client under the display name `name`. Raises OSError."""
        assert self.fingerprint, "pairing requires a client certificate"
        self._consoles.add(self.fingerprint, name, self.address)

    def unpair(self) -> None:
        """Revoke the client's pairing. Raises OSError."""
        self._consoles.remove(self.fingerprint)


class Connection(Struct, eq=False):
    """A TLS byte stream, which is unusable after any error."""

    _tls: TlsServer
    _reader: asyncio.StreamReader
    _writer: asyncio.StreamWriter

    async def handshake(self, first: bytes) -> bytes:
        """Complete the TLS handshake and return any data received with it. Raises NotTlsError, OSError, TimeoutError."""
        async with asyncio.timeout(HANDSHAKE_S):
            said = self._decrypt(first)
            while not self._tls.is_open:
                await self._writer.drain()
                data = await self._reader.read(READ_BYTES)
                if not data:
                    raise NotTlsError("the client disconnected during the TLS handshake", code="ricci-no-tls")
                said += self._decrypt(data)
            return said

    async def receive(self, within_s: float | None) -> bytes:
        """Return the next bytes, or b"" at the end of the stream. Raises NotTlsError, OSError, TimeoutError."""
        async with asyncio.timeout(within_s):
            while not self._tls.has_ended:
                data = await self._reader.read(READ_BYTES)
                if not data:
                    break
                if said := self._decrypt(data):
                    return said
        return b""

    async def send(self, data: bytes) -> None:
        """Send data, waiting while the client is not reading. Raises NotTlsError, OSError, TimeoutError."""
        self._tls.encrypt(data)
        self._writer.write(self._tls.read_outgoing())
        async with asyncio.timeout(SEND_S):
            await self._writer.drain()

    async def close(self) -> None:
        """Close the connection, cleanly if the client is still reading."""
        self._tls.shut_down()
        with suppress(OSError, TimeoutError):
            self._writer.write(self._tls.read_outgoing())
            self._writer.close()
            async with asyncio.timeout(SEND_S):
                await self._writer.wait_closed()
        self._writer.transport.abort()

    def _decrypt(self, data: bytes) -> bytes:
        try:
            return self._tls.decrypt(data)
        finally:
            self._writer.write(self._tls.read_outgoing())  # also on failure, to deliver the TLS alert


def enable_keepalive(writer: asyncio.StreamWriter) -> None:
    """Enable TCP keepalive, so that the kernel drops a connection whose peer has disappeared."""
    found = writer.get_extra_info("socket")
    found.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, LOST_MS)
    found.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    found.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, LOST_MS // 1000)
