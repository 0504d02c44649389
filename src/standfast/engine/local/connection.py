"""Client connections to the sequencer. While a machine's own connection answers, the machine counts as alive."""

import asyncio
from collections.abc import Callable
from typing import override

from standfast.engine.local import frames
from standfast.errors import EngineError, RefusedError, StandfastError
from standfast.ids import NodeId

CONNECT_S_MAX = 10.0  # longest wait for a sequencer that accepts and does not answer

RETRY_S = 0.1  # between two tries to reach a sequencer that is not there


class Connection(asyncio.Protocol):
    """A sequencer connection. It answers pings in the event loop, so a hung loop counts as a silent node."""

    def __init__(
        self,
        socket_path: str,
        *,
        received: Callable[[frames.FromSequencer], None],
        lost: Callable[[StandfastError], None],
    ) -> None:
        """`received` gets each frame but pings; `lost` is called once, unless `close` comes first."""
        self._socket_path = socket_path
        self._received = received
        self._lost = lost
        self._reader = frames.Reader(frames.from_sequencer)
        self._transport: asyncio.Transport | None = None
        self._refusal: RefusedError | None = None

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by the event loop."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    @override
    def data_received(self, data: bytes) -> None:
        """Called by the event loop."""
        try:
            for frame in self._reader.feed(data):
                match frame:
                    case frames.Ping(number):
                        self.write(frames.Pong(number))
                    case frames.Refusal(text, code):
                        self._refusal = RefusedError(text, code=code)
                    case _:
                        self._received(frame)
        except frames.FrameError as failure:
            self._refusal = RefusedError(
                f"{self._socket_path}: the server is not a sequencer of this version ({failure}); restart "
                "the sequencer",
                code="engine-version",
            )
            if self._transport is not None:
                self._transport.abort()

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        """Called by the event loop."""
        if self._transport is not None:
            self._transport = None
            self._lost(self._make_disconnect_error(exc))

    def write(self, frame: frames.ToSequencer) -> None:
        """Send one frame; nothing happens when the connection is gone."""
        if self._transport is not None:
            self._transport.write(frames.encode(frame))

    def close(self) -> None:
        """Disconnect without calling `lost`."""
        if self._transport is not None:
            transport, self._transport = self._transport, None
            transport.abort()

    def _make_disconnect_error(self, cause: Exception | None) -> StandfastError:
        if self._refusal is not None:
            return self._refusal
        detail = f" ({cause})" if cause is not None else ""
        return EngineError(
            f"{self._socket_path}: lost the connection to the sequencer{detail}",
            remedy="restart it, then this daemon",
            code="engine-gone",
        )


async def connect(socket_path: str, connection: Connection) -> None:
    """Connect to the sequencer at the path; raises EngineError when none answers."""
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(CONNECT_S_MAX):
            await loop.create_unix_connection(lambda: connection, socket_path)
    except OSError as failure:  # TimeoutError is one
        reason = failure.strerror or str(failure) or f"timed out after {CONNECT_S_MAX:g} s"
        raise EngineError(
            f"{socket_path}: cannot connect to the sequencer ({reason}); start it with: python3 -m "
            f"standfast.engine.local.sequencer {socket_path}",
            code="engine-unreachable",
        ) from failure


def make_sequencer_timeout_error(socket_path: str) -> EngineError:
    """Return the error for a sequencer that accepts a connection but does not respond."""
    return EngineError(
        f"{socket_path}: the sequencer did not respond within {CONNECT_S_MAX:g} s; check its log, and "
        "restart it",
        code="engine-unreachable",
    )


async def keep_host_alive(socket_path: str, nodeid: NodeId) -> None:
    """Keep this machine registered until cancelled, reconnecting as needed.

    Raises RefusedError if another machine has this node id.
    """
    while True:
        try:
            await _register_until_disconnected(socket_path, nodeid)
        except EngineError:
            await asyncio.sleep(RETRY_S)


async def _register_until_disconnected(socket_path: str, nodeid: NodeId) -> None:
    """Register the machine, and raise when the connection closes."""
    ended: asyncio.Future[StandfastError] = asyncio.get_running_loop().create_future()
    connection = Connection(socket_path, received=lambda _frame: None, lost=ended.set_result)
    await connect(socket_path, connection)
    try:
        connection.write(frames.RegisterHost(nodeid))
        end = await ended
    finally:
        connection.close()
    if isinstance(end, RefusedError):
        raise end
    raise EngineError(str(end), code=end.code)
