"""Checks endpoints from this machine, as a client would.

One thread can run any number of probes on non-blocking sockets. Each probe is a generator that yields what it waits for.
Name look-ups, certificate files and commands can block, so they use further threads.
ssl and http.client are imported on first use, because they load OpenSSL, which a daemon without endpoints does not need.
"""

import _thread
import errno
import os
import pwd
import re
import select
import shlex
import socket
import subprocess
import time
from base64 import b64encode
from collections.abc import Callable, Generator, Hashable
from contextlib import ExitStack, suppress
from functools import lru_cache, partial
from io import BytesIO
from ipaddress import ip_address
from typing import Any, cast
from urllib.parse import unquote_to_bytes

from msgspec import Struct

from standfast.conf.redact import find_embedded_secrets
from standfast.conf.redact_output import make_redactor
from standfast.decoding import collapse_to_line
from standfast.linux.programs import FULL_PATH, OutputLimitError, RunOptions, run_binary_program
from standfast.resources.endpoint import Address, Endpoint
from standfast.this_machine.mysql_handshake import (
    MYSQL_PORT,
    build_final_packet,
    build_login_packet,
    is_mysql_greeting,
)
from standfast.this_machine.replication_checks import ReplicationError, check_replication
from standfast.wire.endpoints import INVALID_CERTIFICATE, CheckOutcome

REPLY_BYTES_MAX = 1024 * 1024
TEXT_CHARS_MAX = 160
CACHE_S = 30.0  # for resolved names and trusted certificates

_THREAD_POLL_S = 0.02
_GREETING_WAIT_S = 0.05  # for a MySQL server on an unusual port to reveal itself
_MYSQL_WAIT_S = 1.0  # for a packet that the result does not depend on
_LOCAL_SHORTAGES = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS})
_INTERIM_RESPONSES = re.compile(rb"(?:HTTP/1\.1 1\d\d.*?\r\n\r\n){0,8}", re.DOTALL)

type _Steps[Value] = Generator[tuple[int, int, float], bool, Value]
"""Yields a descriptor (-1 for none), poll events and a deadline; receives whether the descriptor became ready."""


class ProbeResult(Struct, frozen=True):
    """The result of one check. `text` says why it did not pass, and contains no secret."""

    outcome: CheckOutcome
    text: str = ""
    has_replied: bool = False  # the check has failed, but a working server has sent the wrong reply

    @property
    def has_passed(self) -> bool:
        """Whether the endpoint answered as expected."""
        return self.outcome is CheckOutcome.PASSED


_PASSED = ProbeResult(CheckOutcome.PASSED)


class ProbeError(Exception):
    """Ends a probe with a result other than PASSED."""

    def __init__(self, outcome: CheckOutcome, text: str, *, has_replied: bool = False) -> None:
        super().__init__(text)
        self.result = ProbeResult(outcome, collapse_to_line(text, TEXT_CHARS_MAX), has_replied)


class _BackgroundCall:
    """A blocking call in a thread of its own."""

    def __init__(self, call: Callable[[], object], cache_s: float) -> None:
        self.value: object = None
        self.error: ProbeError | None = ProbeError(CheckOutcome.UNKNOWN, "the check ended unexpectedly")
        self.expires_s: float | None = None  # None while the call runs
        _thread.start_new_thread(self._run, (call, cache_s))

    def _run(self, call: Callable[[], object], cache_s: float) -> None:
        try:
            self.value, self.error = call(), None
        except ProbeError as error:
            self.error = error
        finally:
            self.expires_s = time.monotonic() + (0 if self.error else cache_s)


class _ReceivedReply(Struct):
    """Presents received bytes to http.client as a socket."""

    data: bytes

    def makefile(self, _mode: str) -> BytesIO:
        return BytesIO(self.data)


def probe_endpoint(endpoint: Endpoint) -> ProbeResult:
    """Check an endpoint once, within about its timeout. Call `Endpoint.bind_to_node` first."""
    prober: EndpointProber[None] = EndpointProber()
    prober.start(None, endpoint)
    while not (finished := prober.collect(endpoint.timeout_s)):
        pass
    return finished[0][1]


def matches_pattern(pattern: str, reply: bytes) -> bool:
    """Return True if the reply contains the pattern, in which * matches any text. It never backtracks."""
    position = 0
    for part in pattern.encode().split(b"*"):
        if (found := reply.find(part, position)) < 0:
            return False
        position = found + len(part)
    return True


class EndpointProber[Key]:
    """Runs probes concurrently. Only one thread may use it."""

    def __init__(self) -> None:
        self._poll = select.poll()
        self._waiting: dict[Key, tuple[_Steps[None], int, float]] = {}
        self._finished: list[tuple[Key, ProbeResult]] = []
        self._calls: dict[Hashable, _BackgroundCall] = {}
        self._mysql_servers: set[Address] = set()

    @property
    def running(self) -> int:
        """The number of unfinished probes."""
        return len(self._waiting)

    def start(self, key: Key, endpoint: Endpoint) -> None:
        """Begin a probe. No unfinished probe may have the same key."""
        self._advance(key, self._probe(endpoint), None)

    def collect(self, wait_s: float) -> list[tuple[Key, ProbeResult]]:
        """Wait at most `wait_s` for any progress, and return the probes that have finished since the last call."""
        now_s = time.monotonic()
        until_s = min((now_s + wait_s, *(deadline_s for _, _, deadline_s in self._waiting.values())))
        ready = dict(self._poll.poll(0 if self._finished else max(0.0, until_s - now_s) * 1000))
        # The time from before the poll, so that a stall of this thread does not expire a probe whose reply has arrived.
        for key in [key for key, (_, fd, due_s) in self._waiting.items() if fd in ready or due_s <= now_s]:
            steps, fd, _ = self._waiting.pop(key)
            if fd >= 0:
                self._poll.unregister(fd)
            self._advance(key, steps, fd in ready)
        finished, self._finished = self._finished, []
        return finished

    def _advance(self, key: Key, steps: _Steps[None], is_ready: bool | None) -> None:
        try:
            fd, events, deadline_s = next(steps) if is_ready is None else steps.send(is_ready)
        except StopIteration:
            self._finished.append((key, _PASSED))
        except ProbeError as error:
            self._finished.append((key, error.result))
        except OSError as error:
            self._finished.append((key, _convert_os_error(error, CheckOutcome.FAILED).result))
        else:
            self._waiting[key] = steps, fd, deadline_s
            if fd >= 0:
                self._poll.register(fd, events)

    def _probe(self, endpoint: Endpoint) -> _Steps[None]:
        if endpoint.error:
            raise ProbeError(CheckOutcome.UNKNOWN, endpoint.error)
        if (address := endpoint.address) is None:
            run, subject = (_run_command, "the command") if endpoint.command else (_check_server, "the check")
            yield from self._call(run, (endpoint,), subject, endpoint.timeout_s + 2, cache_s=0)
            return
        hosts, context = [address.host], None
        if not _is_ip_address(address.host):
            hosts = yield from self._call(
                _resolve_name, (address.host,), "the name look-up", endpoint.timeout_s
            )
        if address.scheme == "https":
            trusted = endpoint.ca_file if endpoint.verify else None
            context = yield from self._call(
                _create_tls_context, (trusted,), "reading certificates", endpoint.timeout_s
            )
        deadline_s = time.monotonic() + endpoint.timeout_s
        with ExitStack() as stack:
            peer = yield from _connect(
                stack, hosts, address.port, time.monotonic() + endpoint.connect_timeout_s
            )
            if context is not None:
                name = endpoint.server_name or address.host.removesuffix(".")
                secured = context.wrap_socket(peer, server_hostname=name, do_handshake_on_connect=False)
                peer = stack.enter_context(secured)
                yield from _retry_when_ready(peer, secured.do_handshake, select.POLLIN, deadline_s)
            if address.scheme != "tcp":
                yield from _request_page(peer, endpoint, address, deadline_s)
            else:
                yield from self._check_port(peer, address, endpoint.pattern, deadline_s)

    def _check_port(
        self, peer: socket.socket, address: Address, pattern: str, deadline_s: float
    ) -> _Steps[None]:
        """Require the pattern, if any, in the server's greeting, and leave no MySQL handshake unfinished."""
        expects_mysql = address.port == MYSQL_PORT or address in self._mysql_servers
        until_s = time.monotonic() + (_MYSQL_WAIT_S if expects_mysql else _GREETING_WAIT_S)
        greeting, failure = b"", None
        try:
            if pattern:
                greeting = yield from _read_greeting(peer, pattern, deadline_s)
            elif (yield peer.fileno(), select.POLLIN, until_s):
                greeting = peer.recv(4096)
        except OSError as error:
            failure = error
        if is_mysql_greeting(greeting):
            self._mysql_servers.add(address)
            yield from _complete_mysql_handshake(peer, time.monotonic() + _MYSQL_WAIT_S)
        elif expects_mysql and not greeting:
            yield from _complete_mysql_handshake(peer, 0)
        if pattern and failure:
            raise failure
        _require_pattern(pattern, greeting)

    def _call[Value](
        self,
        function: Callable[..., Value],
        arguments: tuple[Hashable, ...],
        what: str,
        limit_s: float,
        cache_s: float = CACHE_S,
    ) -> _Steps[Value]:
        """Wait for a blocking call. Equal calls share one thread, so those that hang do not accumulate."""
        began_s, key = time.monotonic(), (function, arguments)
        call = self._calls.get(key)
        if call is None or (call.expires_s is not None and call.expires_s <= began_s):
            self._calls = {
                k: c for k, c in self._calls.items() if c.expires_s is None or c.expires_s > began_s
            }
            try:
                call = self._calls[key] = _BackgroundCall(partial(function, *arguments), cache_s)
            except RuntimeError as error:
                raise ProbeError(CheckOutcome.UNKNOWN, str(error)) from error
        while call.expires_s is None:
            if (now_s := time.monotonic()) >= began_s + limit_s:
                raise ProbeError(CheckOutcome.UNKNOWN, f"{what} timed out")
            yield -1, 0, now_s + _THREAD_POLL_S - now_s % _THREAD_POLL_S
        if call.error:
            raise call.error
        return cast(Value, call.value)


def _convert_os_error(error: OSError, outcome: CheckOutcome) -> ProbeError:
    import ssl

    if isinstance(error, ssl.SSLCertVerificationError):
        text = f"{INVALID_CERTIFICATE}: {error.verify_message.rstrip('.')}"
        return ProbeError(outcome, text, has_replied=True)
    if isinstance(error, ssl.SSLError):
        text = f"TLS error: {str(error.reason or 'connection closed').lower().replace('_', ' ')}"
        return ProbeError(outcome, text, has_replied=True)
    text = (error.strerror or str(error)).lower()
    if isinstance(error, ConnectionResetError | BrokenPipeError):  # as from nginx at its connection limit
        return ProbeError(outcome, text, has_replied=True)
    return ProbeError(CheckOutcome.UNKNOWN if error.errno in _LOCAL_SHORTAGES else outcome, text)


@lru_cache(maxsize=4096)
def _is_ip_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def _resolve_name(host: str) -> list[str]:
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise ProbeError(CheckOutcome.UNKNOWN, f"the name {host} cannot be resolved") from error
    return list(dict.fromkeys(str(answer[4][0]) for answer in found))


def _create_tls_context(ca_file: str | None) -> Any:
    """Return an SSLContext that trusts a file's certificates, the system's for "", or any certificate for None."""
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # a trusted certificate need not be a root
    try:
        if ca_file is None:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        elif ca_file:
            context.load_verify_locations(ca_file)
        else:
            context.load_default_certs()
    except OSError as error:
        raise ProbeError(CheckOutcome.UNKNOWN, f"{ca_file} is missing or has no certificate") from error
    return context


def _connect(stack: ExitStack, hosts: list[str], port: int, deadline_s: float) -> _Steps[socket.socket]:
    """Return a connection to the first address that accepts one. Each address gets a share of the remaining time."""
    code = 0
    for index, host in enumerate(hosts):
        family, now_s = socket.AF_INET6 if ":" in host else socket.AF_INET, time.monotonic()
        try:
            peer = stack.enter_context(socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
            code = peer.connect_ex((host, port))
        except OSError as error:
            code = error.errno or errno.EIO
            continue
        if code == errno.EINPROGRESS:
            is_ready = yield (
                peer.fileno(),
                select.POLLOUT,
                now_s + (deadline_s - now_s) / (len(hosts) - index),
            )
            code = peer.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) if is_ready else errno.ETIMEDOUT
        if not code:
            return peer
    raise _convert_os_error(OSError(code, os.strerror(code)), CheckOutcome.UNREACHABLE)


def _retry_when_ready[Value](
    peer: socket.socket, call: Callable[[], Value], events: int, deadline_s: float
) -> _Steps[Value]:
    """Repeat a socket call until it would not block. Raises TimeoutError."""
    import ssl

    while True:
        try:
            return call()
        except BlockingIOError:
            awaited = events
        except ssl.SSLWantReadError:
            awaited = select.POLLIN
        except ssl.SSLWantWriteError:
            awaited = select.POLLOUT
        if time.monotonic() >= deadline_s or not (yield peer.fileno(), awaited, deadline_s):
            raise TimeoutError("the reply timed out")


def _receive_more(peer: socket.socket, reply: bytearray, deadline_s: float) -> _Steps[bool]:
    """Append the next bytes to the reply. Return False at its end, or once REPLY_BYTES_MAX have been read."""
    if len(reply) >= REPLY_BYTES_MAX:
        return False
    piece = yield from _retry_when_ready(peer, partial(peer.recv, 65536), select.POLLIN, deadline_s)
    reply += piece
    return bool(piece)


def _read_greeting(peer: socket.socket, pattern: str, deadline_s: float) -> _Steps[bytes]:
    """Return what the server sends unasked, up to the pattern. Raises OSError if it sends nothing."""
    reply = bytearray()
    try:
        while (yield from _receive_more(peer, reply, deadline_s)):
            if matches_pattern(pattern, bytes(reply)) or is_mysql_greeting(bytes(reply)):
                break
    except TimeoutError:
        if not reply:
            raise
    return bytes(reply)


def _complete_mysql_handshake(peer: socket.socket, deadline_s: float) -> _Steps[None]:
    """Attempt a login, whose result does not matter. A stalled server reads it when it resumes."""
    with suppress(OSError):
        peer.send(build_login_packet())
        if (yield peer.fileno(), select.POLLIN, deadline_s):
            peer.send(build_final_packet(peer.recv(4096)))


def _request_page(
    peer: socket.socket, endpoint: Endpoint, address: Address, deadline_s: float
) -> _Steps[None]:
    request, reply = _build_request(address, endpoint.server_name), bytearray()
    while request:
        sent = yield from _retry_when_ready(peer, partial(peer.send, request), select.POLLOUT, deadline_s)
        request = request[sent:]
    interruption = None
    try:
        while (yield from _receive_more(peer, reply, deadline_s)):
            pass
    except OSError as error:  # some servers reset the connection, or keep it open, after a complete reply
        interruption = error
    check_http_reply(endpoint, bytes(reply), interruption)


def check_http_reply(endpoint: Endpoint, reply: bytes, interruption: OSError | None = None) -> None:
    """Raise ProbeError unless the reply is as expected. If `interruption` has cut it short, raise that instead."""
    from http.client import HTTPException, HTTPResponse, IncompleteRead

    data = _INTERIM_RESPONSES.sub(b"", reply, count=1)
    response = HTTPResponse(cast(Any, _ReceivedReply(data)))
    try:
        response.begin()
        if isinstance(interruption, TimeoutError) and response.length is None and not response.chunked:
            raise interruption
        if not any(low <= response.status <= high for low, high in endpoint.statuses):
            raise ProbeError(CheckOutcome.FAILED, f"HTTP status {response.status}", has_replied=True)
        if len(reply) < REPLY_BYTES_MAX:
            _require_pattern(endpoint.pattern, response.read())
            return
        body = bytearray()
        with suppress(IncompleteRead):  # the probe has stopped reading
            while piece := response.read1(REPLY_BYTES_MAX):
                body += piece
        _require_pattern(endpoint.pattern, bytes(body), "the first 1 MiB of the reply")
    except (HTTPException, ValueError, OverflowError) as error:
        text = "the reply is incomplete or not HTTP" if reply else "the connection was closed without a reply"
        raise interruption or ProbeError(CheckOutcome.FAILED, text, has_replied=True) from error


def _build_request(address: Address, server_name: str) -> bytes:
    head = f"GET {address.path} HTTP/1.1\r\nHost: {server_name or address.authority}\r\n"
    if address.credentials:
        user, _, password = address.credentials.partition(":")
        head += f"Authorization: Basic {b64encode(unquote_to_bytes(f'{user}:{password}')).decode()}\r\n"
    return f"{head}User-Agent: Standfast\r\nAccept: */*\r\nConnection: close\r\n\r\n".encode()


def _require_pattern(pattern: str, reply: bytes, what: str = "the reply") -> None:
    if pattern and not matches_pattern(pattern, reply):
        raise ProbeError(CheckOutcome.FAILED, f"{what} does not contain the pattern", has_replied=True)


def _check_server(endpoint: Endpoint) -> None:
    """Run the built-in replication check of an endpoint's server."""
    try:
        check_replication(endpoint.agent, dict(endpoint.agent_parameters))
    except ReplicationError as error:
        raise ProbeError(CheckOutcome.FAILED, str(error)) from error
    except OSError as error:
        raise _convert_os_error(error, CheckOutcome.UNKNOWN) from error


def _run_command(endpoint: Endpoint) -> None:
    """Run the command of an endpoint. Its process group is killed at the timeout, and when this process ends."""
    program = endpoint.command[0]
    if not os.access(program, os.X_OK):
        raise ProbeError(CheckOutcome.UNKNOWN, f"{program} is missing or not executable")
    try:
        account = pwd.getpwnam(endpoint.user) if endpoint.user else pwd.getpwuid(os.geteuid())
        options = RunOptions(
            env={"PATH": FULL_PATH, "HOME": account.pw_dir},
            cwd="/",
            bytes_max=REPLY_BYTES_MAX,
            kills_group=True,
        )
        if account.pw_uid != os.geteuid():
            options["account"] = account
        done = run_binary_program(endpoint.command, timeout_s=endpoint.timeout_s, **options)
    except subprocess.TimeoutExpired as error:
        raise ProbeError(CheckOutcome.FAILED, "the command timed out") from error
    except KeyError as error:
        raise ProbeError(CheckOutcome.UNKNOWN, f"the user {endpoint.user} does not exist") from error
    except OutputLimitError as error:
        raise ProbeError(
            CheckOutcome.FAILED, "the command printed more than 1 MiB", has_replied=True
        ) from error
    except OSError as error:
        raise _convert_os_error(error, CheckOutcome.UNKNOWN) from error
    if done.returncode:
        redact = make_redactor(find_embedded_secrets(shlex.join(endpoint.command)))
        line = (
            (done.stderr.strip() or done.stdout.strip()).rpartition(b"\n")[2][:1000].decode(errors="replace")
        )
        outcome = (
            CheckOutcome.UNKNOWN if done.returncode in {126, 127} else CheckOutcome.FAILED
        )  # not executed
        raise ProbeError(outcome, f"exit status {done.returncode}{line and ': '}{redact(line)}")
    _require_pattern(endpoint.pattern, done.stdout)
