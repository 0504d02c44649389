"""The connection between two copiers, and the messages on it. TLS authenticates both with the cluster's key.

A frame is a 4-byte length and one message in MessagePack. A sender writes `Hello`, and then repeats `Pass`. Unless the
pass is empty or refused, any number of rsync transfers and a `Commit` follow. Each of the three gets a `Reply`.
"""

import asyncio
import hmac
import socket
import ssl
from collections.abc import Callable, Iterable
from pathlib import Path

import msgspec
from msgspec import Struct

from standfast.decoding import UnreadableError, from_msgpack
from standfast.linux.files import read_file
from standfast.node.directories.confinement import CopyError
from standfast.wire.directories import CopierAnswer, CopierCall

FRAME_BYTES_MAX = 128 * 1024 * 1024
BUFFER_BYTES = 1024 * 1024
CONNECT_S_MAX = 5.0
_DEAD_PEER_MS = 30_000


class Hello(Struct, frozen=True, tag=True, kw_only=True):
    """Offers the files of a directory."""

    path: str
    node: str
    term: int
    run: str
    history: dict[str, int]


class Pass(Struct, frozen=True, tag=True, kw_only=True):
    """Announces the changes up to batch `number`. A full pass lists only the databases."""

    number: int
    changed_ms: int  # Unix time
    synced_s: int  # as in Identity
    is_full: bool = False
    paths: tuple[bytes, ...] = ()
    databases: tuple[bytes, ...] = ()
    deletions: tuple[bytes, ...] = ()
    size: int = 0
    users: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()

    @property
    def is_empty(self) -> bool:
        """Whether it only confirms that nothing has changed."""
        return not (self.is_full or self.paths or self.databases or self.deletions)


class Transfer(Struct, frozen=True, tag=True):
    """Starts rsync with the options that its client has chosen. Both sides then send `Data` until their `End`."""

    options: tuple[str, ...]


class Data(Struct, frozen=True, tag=True):
    """Bytes of rsync's protocol."""

    data: bytes


class End(Struct, frozen=True, tag=True):
    """One side's rsync has exited."""

    error: str = ""


class Commit(Struct, frozen=True, tag=True, kw_only=True):
    """Ends a pass. No file that it has read is newer than batch `latest`."""

    is_successful: bool
    latest: int


class Reply(Struct, frozen=True, tag=True, kw_only=True):
    """The receiver's answer. `is_damaged`: its files were changed locally. `size` is what it expects to receive."""

    error: str = ""
    is_damaged: bool = False
    needs_checksums: bool = False
    size: int = 0


class Restore(Struct, frozen=True, tag=True, kw_only=True):
    """Offers files that were set aside to the owner. A `Reply`, a transfer and a `CopierAnswer` follow."""

    path: str
    id: str


Message = Hello | Pass | Transfer | Data | End | Commit | Reply | Restore | CopierCall | CopierAnswer
_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)


class Channel:
    """An authenticated connection. Methods raise OSError, which includes its loss and an invalid message."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self.sent_bytes = 0
        connection = writer.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 5)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 5)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _DEAD_PEER_MS)

    async def send(self, message: Message) -> None:
        """Send a message."""
        data = msgspec.msgpack.encode(message)
        self.sent_bytes += len(data)
        self._writer.write(len(data).to_bytes(4) + data)
        await self._writer.drain()

    async def receive(self) -> Message:
        """Return the next message."""
        return await read_message(self._reader)

    async def expect[Kind](self, kind: type[Kind]) -> Kind:
        """Return the next message, which must be of this type."""
        if not isinstance(message := await self.receive(), kind):
            raise ConnectionError(0, f"the other node has sent an unexpected {type(message).__name__}")
        return message

    def close(self) -> None:
        """Close the connection, after what has been sent."""
        self._writer.close()


async def read_message(reader: asyncio.StreamReader) -> Message:
    """Return the message in the next frame. Raises OSError."""
    try:
        length = int.from_bytes(await reader.readexactly(4))
        if length > FRAME_BYTES_MAX:
            raise ConnectionError(0, "the other node has sent an oversized message")
        return from_msgpack(await reader.readexactly(length), _decoder, bytes_max=FRAME_BYTES_MAX)
    except EOFError as error:
        raise ConnectionError(0, "the other node has closed the connection") from error
    except UnreadableError as error:
        raise ConnectionError(0, f"the other node has sent an invalid message: {error}") from error


def create_tls_context(get_key_file: Callable[[], str], *, is_server: bool) -> ssl.SSLContext:
    """Return a context without certificates. The key is read for each connection, so that it can be replaced."""

    def derive_key() -> bytes:
        return hmac.digest(read_file(Path(get_key_file())), b"standfast directories 1", "sha256")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    # With TLS 1.3, a client would also accept any server that answers with a certificate.
    context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-PSK-CHACHA20-POLY1305:ECDHE-PSK-AES128-CBC-SHA256")
    if is_server:
        context.set_psk_server_callback(lambda _identity: derive_key())
    else:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_psk_client_callback(lambda _hint: ("standfast", derive_key()))
    return context


async def connect(node: str, addresses: Iterable[str], port: int, context: ssl.SSLContext) -> Channel:
    """Connect to the first address of a node that answers. Raises CopyError."""
    cause = "its address is not known"
    for address in addresses:
        try:
            async with asyncio.timeout(CONNECT_S_MAX):
                return Channel(*await asyncio.open_connection(address, port, ssl=context, limit=BUFFER_BYTES))
        except OSError as error:
            cause = "its key differs" if isinstance(error, ssl.SSLError) else "it does not answer"
    raise CopyError(
        f"{node} cannot be reached on TCP port {port}: {cause}; check the ports of: standfast cluster ports"
    )
