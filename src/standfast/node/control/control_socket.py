"""The control socket server. Local clients send one call per line and receive one answer per line.

A client that is slow, broken, idle or uses too much memory is disconnected without affecting other clients.
"""

import asyncio
import logging
import select
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Protocol, override

from standfast.decoding import UnreadableError
from standfast.disclosure.public_answers import make_answer_public
from standfast.errors import RefusedError
from standfast.node.control import peer_credentials
from standfast.node.control.call_gate import Caller, CallGate
from standfast.node.control.caller_identity import identify_caller, watch_caller
from standfast.node.control.defect_answers import compute_answer
from standfast.node.descriptor_reserve import DescriptorReserve
from standfast.node.files.log import FailureStreak
from standfast.node.listener import BackoffListener
from standfast.node.stall_detection import read_boottime_ms
from standfast.wire.attributes import AttributeCall
from standfast.wire.control import protocol as control
from standfast.wire.control.locks import ApplicationCall
from standfast.wire.ledger import Requester

CLIENTS_MAX = 256  # concurrent connections, not counting streams, which have their own limits
READ_ONLY_CLIENTS_MAX = 192  # concurrent connections of read-only users
READ_ONLY_LINE_BYTES_MAX = 64 * 1024  # maximum length of a read-only user's call
# The limit on buffered calls and answers of all operators together. Read-only users share a second, equal limit.
BUFFERED_BYTES_MAX = 2 * control.LINE_BYTES_MAX
SMALL_BYTES = 64 * 1024  # a client with a smaller buffer does not trigger the check of the total
SHORT_CLIENTS_MAX = 8  # connections per client class while file descriptors are scarce
SILENCE_S_MAX = 30.0  # timeout for a client that sends no call or does not read its answer
HANGUP_POLL_S = 0.1  # how often a connection is checked while a request depends on it
BACKLOG = 512  # listen backlog; the kernel may limit it further
_MODE = 0o666  # any user may connect; each call is authorized by the peer's credentials

logger = logging.getLogger(__name__)


class ReplyCallback(Protocol):
    """The callback that sends the answer to one call, optionally preceded by Progress messages."""

    def __call__(self, answer: control.Answer, /) -> None:
        """Send `answer` if the client is still connected."""


HandleCall = Callable[[control.OperatorCall, peer_credentials.AccessLevel, ReplyCallback], None]
"""Handles an authorized call. The access level only selects how much the answer reveals."""


def open_control_socket(path: Path) -> socket.socket:
    """Return a socket that listens at `path`, replacing a stale one. Raises RefusedError."""
    listener = BackoffListener(socket.AF_UNIX, socket.SOCK_STREAM)
    temporary = path.with_name(f".{path.name}.new")
    try:
        temporary.unlink(missing_ok=True)
        listener.bind(str(temporary))
        temporary.chmod(_MODE)
        listener.listen(BACKLOG)
        temporary.rename(path)
    except OSError as failure:
        listener.close()
        raise RefusedError(
            f"{path}: cannot create the control socket: {failure.strerror or failure}; it needs a writable "
            "directory and a path of less than 100 bytes",
            code="control-socket",
        ) from failure
    return listener


class ControlServer:
    """Serves the control socket."""

    def __init__(
        self,
        path: Path,
        listener: socket.socket,
        gate: CallGate,
        *,
        handle_call: HandleCall,
        reserve: DescriptorReserve,
        handle_application_call: Callable[
            [ApplicationCall | AttributeCall, ClientConnection, ReplyCallback], None
        ],
    ) -> None:
        self._path = path
        self._listener = listener
        self.handle_call = handle_call
        self.handle_application_call = handle_application_call
        self._reserve = reserve
        self.gate = gate
        self._server: asyncio.Server | None = None
        self._clients: set[ClientConnection] = set()
        self._overloads = FailureStreak()  # limits log messages about dropped clients

    async def start(self) -> None:
        """Start accepting connections."""
        loop = asyncio.get_running_loop()
        self._server = await loop.create_unix_server(
            lambda: ClientConnection(self), sock=self._listener, backlog=BACKLOG
        )

    async def close(self, grace_s: float) -> None:
        """Stop listening, remove the socket, and give clients up to `grace_s` to read their answers."""
        if self._server is not None:
            self._server.close()
            self._path.unlink(missing_ok=True)
        deadline = asyncio.get_running_loop().time() + grace_s
        while any(client.has_unsent for client in self._clients):
            if asyncio.get_running_loop().time() > deadline:
                break
            await asyncio.sleep(0.005)
        for client in tuple(self._clients):
            client.abort()

    def admit_client(self, client: ClientConnection) -> control.Failure | None:
        """Register a client, or return the reason why it is refused."""
        counted = [other for other in self._clients if not other.is_streaming]
        same_class = sum(other.is_operator is client.is_operator for other in counted)
        if len(counted) >= CLIENTS_MAX or (not client.is_operator and same_class >= READ_ONLY_CLIENTS_MAX):
            return control.build_failure(
                "too many clients are connected", remedy="try again later", code="daemon-busy"
            )
        if self._reserve.is_in_use and same_class >= SHORT_CLIENTS_MAX:
            return control.build_failure(
                "the daemon is running out of file descriptors",
                remedy="see its log, and try again in a moment",
                code="daemon-busy",
            )
        self._clients.add(client)
        return None

    def remove_client(self, client: ClientConnection) -> None:
        """Unregister a client."""
        self._clients.discard(client)

    def enforce_buffer_limit(self, client: ClientConnection) -> None:
        """Disconnect the clients with the largest buffers until the class of `client` is within its memory limit."""
        if client.buffered_bytes <= SMALL_BYTES:
            return
        same_class = [other for other in self._clients if other.is_operator is client.is_operator]
        same_class.sort(key=lambda other: other.buffered_bytes)
        while same_class and sum(other.buffered_bytes for other in same_class) > BUFFERED_BYTES_MAX:
            largest = same_class.pop()
            self._overloads = self._overloads.add_attempt(
                "too much client data is pending", read_boottime_ms()
            )
            if message := self._overloads.log_message:
                logger.warning("control.too-much", extra={"text": message, "bytes": largest.buffered_bytes})
            largest.evict()

    @property
    def client_count(self) -> int:
        """The number of open connections."""
        return len(self._clients)


class ClientConnection(asyncio.Protocol):
    """One client connection. Each call is answered before the next one is read."""

    def __init__(self, server: ControlServer) -> None:
        self.caller = Caller(peer_credentials.AccessLevel.READ_ONLY, Requester)
        self.peer: peer_credentials.PeerCredentials
        self._on_stream_end: Callable[[bool], None] | None = None
        self._server = server
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self._is_busy = False  # a call waits for its answer
        self._is_write_paused = False  # the client is not reading its answers
        self._timer: asyncio.TimerHandle | None = None
        self._hangup_timer: asyncio.TimerHandle | None = None

    @property
    def is_operator(self) -> bool:
        """Whether the user may operate services and read the configuration. Other users have lower limits."""
        return self.caller.level >= peer_credentials.AccessLevel.SERVICES

    @property
    def is_streaming(self) -> bool:
        """Whether the connection carries a lock or an event subscription, and so has no idle timeout."""
        return self._on_stream_end is not None

    @property
    def has_unsent(self) -> bool:
        """Whether the write buffer contains unsent data."""
        return self._transport is not None and self._transport.get_write_buffer_size() > 0

    @property
    def buffered_bytes(self) -> int:
        """The total size of this connection's read and write buffers."""
        unsent = 0 if self._transport is None else self._transport.get_write_buffer_size()
        return len(self._buffer) + unsent

    @override
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Identify the peer, then admit or refuse the connection."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        try:
            self.peer = peer = peer_credentials.read_peer_credentials(transport.get_extra_info("socket"))
        except OSError as failure:
            logger.warning("control.unknown-peer", extra={"reason": failure.strerror})
            transport.abort()
            return
        level = peer_credentials.get_access_level(peer, self._server.gate.groups)
        self.caller = Caller(level, partial(identify_caller, peer))
        if refusal := self._server.admit_client(self):
            self._send_failure_and_close(refusal)
            return
        self._restart_idle_timer()

    @override
    def data_received(self, data: bytes) -> None:
        """Buffer received data and handle the next complete call."""
        self._buffer += data
        self._server.enforce_buffer_limit(self)
        self._process_buffer()

    @override
    def eof_received(self) -> bool:
        """Keep a half-closed connection open while an answer is pending."""
        self._report_stream_end(by_client=True)
        return self._is_busy

    @override
    def pause_writing(self) -> None:
        """Stop handling calls and start the idle timeout, because the write buffer is full."""
        self._is_write_paused = True
        self._restart_idle_timer()

    @override
    def resume_writing(self) -> None:
        """Resume handling calls, because the write buffer has drained."""
        self._is_write_paused = False
        self._process_buffer()

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        """Unregister the client and cancel its timeout."""
        self._transport = None
        self._report_stream_end(by_client=isinstance(exc, ConnectionError))
        self._server.remove_client(self)
        self._cancel_idle_timer()

    def begin_stream(self, on_end: Callable[[bool], None]) -> None:
        """Answer the current call with `push` from now on. `on_end` is told whether the client closed the connection."""
        self._on_stream_end, self._is_busy = on_end, False
        if self._buffer:
            self._loop.call_soon(self._process_buffer)

    def push(self, answer: control.Answer) -> None:
        """Send one answer of the stream. The caller must limit the unsent data."""
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(self._encode(answer))

    def end_stream(self) -> None:
        """Return to ordinary calls and answers."""
        self._on_stream_end = None
        if not self._is_busy:
            self._restart_idle_timer()

    def _report_stream_end(self, *, by_client: bool) -> None:
        if (on_end := self._on_stream_end) is not None:
            self.end_stream()
            on_end(by_client)

    def reply(self, answer: control.Answer) -> None:
        """Send an answer; the next call is read after one that is not Progress."""
        if self._transport is None:
            return
        line = self._encode(answer)
        if len(line) > control.LINE_BYTES_MAX:
            text = f"the response exceeds the limit of {control.LINE_BYTES_MAX} bytes"
            line = control.encode_answer(
                control.build_failure(text, remedy="request less data", code="answer-too-long")
            )
        self._transport.write(line)
        if not isinstance(answer, control.Progress):
            self._is_busy = False
            if self._hangup_timer is not None:
                self._hangup_timer.cancel()
            self._restart_idle_timer()
            self._loop.call_soon(self._process_buffer)
        self._server.enforce_buffer_limit(self)

    def _encode(self, answer: control.Answer) -> bytes:
        """Encode an answer for this client. Only those who may read the configuration get its private texts."""
        if not self.is_operator:
            answer = compute_answer(make_answer_public, answer)
        return control.encode_answer(answer)

    def evict(self) -> None:
        """Disconnect the client to free memory, with an error message if one can be sent."""
        self._buffer.clear()
        if self.has_unsent:
            self.abort()
        elif self._transport is not None:
            text = "too much client data is pending"
            self._send_failure_and_close(
                control.build_failure(text, remedy="try again in a moment", code="daemon-busy")
            )

    def abort(self) -> None:
        """Abort the connection."""
        if self._transport is not None:
            self._transport.abort()

    def _process_buffer(self) -> None:
        """Handle the next buffered call, and pause reading while no further call can be handled."""
        if self._transport is None or self._transport.is_closing():
            return
        if not self._is_busy and not self._is_write_paused:
            end = self._buffer.find(b"\n")
            longest = control.LINE_BYTES_MAX if self.is_operator else READ_ONLY_LINE_BYTES_MAX
            if max(end, len(self._buffer) if end < 0 else 0) > longest:
                text = f"the request exceeds the limit of {longest} bytes"
                self._send_failure_and_close(
                    control.build_failure(text, remedy="send less data", code="call-too-long")
                )
                return
            if end >= 0:
                with memoryview(self._buffer) as held:
                    line = bytes(held[:end])
                del self._buffer[: end + 1]
                self._handle_line(line)
        if self._is_busy or self._is_write_paused:
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()

    def _handle_line(self, line: bytes) -> None:
        try:
            version = control.read_protocol_version(line)
            call = control.decode_call(line) if version == control.PROTOCOL_VERSION else None
        except UnreadableError as failure:
            self._send_failure_and_close(
                control.build_failure(f"malformed request: {failure}", code="call-unreadable")
            )
            return
        if call is None:
            text = (
                f"the request uses protocol version {version}, but the daemon uses {control.PROTOCOL_VERSION}"
            )
            self._send_failure_and_close(
                control.build_failure(
                    text, remedy="use commands from the same release as the daemon", code="not-our-protocol"
                )
            )
            return
        self._is_busy = True
        self._cancel_idle_timer()
        watched = watch_caller.set(self._watch_for_hangup)
        try:
            self._server.gate.pass_call(call, self.caller, self.reply, partial(self._dispatch_call, call))
        finally:
            watch_caller.reset(watched)

    def _dispatch_call(self, call: control.Call, reply: ReplyCallback) -> None:
        if isinstance(call, ApplicationCall | AttributeCall):
            self._server.handle_application_call(call, self, reply)
        else:
            self._server.handle_call(call, self.caller.level, reply)

    def _watch_for_hangup(self, on_hangup: Callable[[], None]) -> None:
        """Call `on_hangup` if the client closes the connection before the current call is answered.

        The transport does not read during a call, and could not tell a half-closed connection from a closed one.
        """
        self._hangup_timer = self._loop.call_later(HANGUP_POLL_S, self._check_for_hangup, on_hangup)

    def _check_for_hangup(self, on_hangup: Callable[[], None]) -> None:
        if self._transport is not None and not self._transport.is_closing():
            poller = select.poll()
            poller.register(
                self._transport.get_extra_info("socket"), 0
            )  # hangups and errors are always reported
            if not poller.poll(0):
                self._watch_for_hangup(on_hangup)
                return
        self.abort()
        on_hangup()

    def _send_failure_and_close(self, failure: control.Failure) -> None:
        """Send `failure` and close the connection."""
        assert self._transport is not None
        self._transport.write(control.encode_answer(failure))
        self._transport.close()
        self._restart_idle_timer()

    def _restart_idle_timer(self) -> None:
        """Restart the timeout after which an inactive client is disconnected."""
        self._cancel_idle_timer()
        if not self.is_streaming:
            self._timer = self._loop.call_later(SILENCE_S_MAX, self.abort)

    def _cancel_idle_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
