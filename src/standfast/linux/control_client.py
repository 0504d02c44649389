"""The client of the local daemon's control socket: sends one request and reads the responses."""

import errno
import os
import socket
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress

from standfast.decoding import UnreadableError
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.process_table import read_start_time
from standfast.linux.waiting import pause
from standfast.wire.control.protocol import (
    LINE_BYTES_MAX,
    PROTOCOL_VERSION,
    Answer,
    Call,
    Failure,
    Progress,
    Status,
    decode_answer,
    encode_call,
    read_protocol_version,
)
from standfast.wire.paths import BOOT_SETTINGS_PATH, paths_under

_ADDRESS_BYTES_MAX = 107  # of a Unix socket on Linux
START_NODE_REMEDY = "start this node with: standfast node start"
_CHUNK_BYTES = 65536
_CONNECT_RETRY_S = 0.01  # while the daemon's listen queue is full
_IDLE_S = 1.0


class BootServerError(UnreachableError):
    """There is no daemon because this machine is a boot server of diskless nodes."""


def send_daemon_request(
    call: Call,
    *,
    socket_path: str,
    timeout_s: float | None = None,
    progress: Callable[[str], None] | None = None,
    on_idle: Callable[[], None] = lambda: None,
) -> Answer:
    """Send a request, pass progress messages to `progress`, and return the final response.

    See `stream_answer_lines` for the other parameters and for errors.
    """
    lines = stream_answer_lines(
        encode_call(call), socket_path=socket_path, timeout_s=timeout_s, on_idle=on_idle
    )
    while isinstance(answer := parse_answer(next(lines), socket_path), Progress):
        if progress is not None:
            progress(answer.text)
    return answer


def stream_answer_lines(
    line: bytes,
    *,
    socket_path: str,
    timeout_s: float | None = None,
    on_idle: Callable[[], None] = lambda: None,
) -> Iterator[bytes]:
    """Send an encoded request and yield the response lines, without newlines, until the caller stops reading.

    `timeout_s` limits the whole exchange. `on_idle` is called after each second without data. Raises
    UnreachableError, whose `__cause__` is the OSError if there is one.
    """
    if len(line) > LINE_BYTES_MAX:
        raise UnreachableError(
            f"{socket_path}: the request is {len(line)} bytes long, and the limit is {LINE_BYTES_MAX}; "
            "check the size of cluster.conf",
            code="call-too-long",
        )
    deadline = None if timeout_s is None else time.monotonic() + timeout_s
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connect_to_daemon(connection, socket_path, deadline)
            # A daemon that rejects the request may close early, but its response is still readable.
            with suppress(BrokenPipeError, ConnectionResetError):
                connection.sendall(line)
            yield from _receive_lines(connection, socket_path, deadline, on_idle)
    except TimeoutError as error:
        raise UnreachableError(
            f"{socket_path}: the daemon did not answer within {timeout_s:g} s",
            remedy="it is suspended or overloaded, check its log",
            code="daemon-timeout",
        ) from error
    except OSError as error:
        raise _make_connection_error(error, socket_path) from error


def connect_to_daemon(connection: socket.socket, path: str, deadline: float | None) -> None:
    """Connect a socket, retrying until the monotonic `deadline` while the listen queue is full. Raises OSError."""
    with ExitStack() as stack:
        if len(os.fsencode(path)) > _ADDRESS_BYTES_MAX:
            directory, name = os.path.split(path)
            descriptor = os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
            stack.callback(os.close, descriptor)
            path = f"/proc/self/fd/{descriptor}/{name}"
        while True:
            connection.settimeout(_compute_remaining_s(deadline))
            with suppress(BlockingIOError):
                connection.connect(path)
                return
            pause(_CONNECT_RETRY_S)


def parse_answer(line: bytes, source: str = "control socket") -> Answer:
    """Decode a response line. Raises UnreachableError, naming `source`, if it is invalid."""
    try:
        if (version := read_protocol_version(line)) == PROTOCOL_VERSION:
            return decode_answer(line)
    except UnreadableError as error:
        raise make_protocol_error(str(error), source) from error
    raise make_protocol_error(f"protocol version {version} instead of {PROTOCOL_VERSION}", source)


def parse_status(line: bytes) -> Status:
    """Decode the response to GetStatus. Raises StandfastError for a refusal, or UnreachableError."""
    answer = parse_answer(line)
    if isinstance(answer, Failure):
        raise StandfastError(answer.text, code=answer.code)
    if not isinstance(answer, Status):
        raise make_protocol_error("expected a status")
    return answer


def make_protocol_error(detail: str, source: str = "control socket") -> UnreachableError:
    """Return the error for a response that this release cannot interpret."""
    return UnreachableError(
        f"{source}: invalid response ({detail})",
        remedy="the daemon may be running a different release, restart it",
        code="not-our-protocol",
    )


def get_os_error_text(error: UnreachableError) -> str | None:
    """Return the operating system's error text, such as "No such file or directory", or None."""
    cause = error.__cause__
    if isinstance(cause, OSError) and not isinstance(cause, TimeoutError):
        return cause.strerror or str(cause)
    return None


def _make_connection_error(error: OSError, socket_path: str) -> UnreachableError:
    where = f"{socket_path}: {error.strerror or error}"
    if isinstance(error, PermissionError):
        return UnreachableError(
            f"{where}: access to the daemon is restricted",
            remedy="become root or a member of the group standfast",
            code="daemon-denied",
        )
    if isinstance(error, ConnectionError) and not isinstance(error, ConnectionRefusedError):
        return UnreachableError(
            f"{where}: the daemon closed the connection before responding",
            remedy="check its log",
            code="daemon-died",
        )
    pid = _find_daemon_pid(socket_path)
    if pid is None and _is_boot_server(socket_path):
        return _make_boot_server_error()
    what, remedy = (
        ("the daemon is not running", START_NODE_REMEDY)
        if pid is None
        else (
            f"the daemon, process {pid}, is still starting or is shutting down",
            "its log shows what it is waiting for",
        )
    )
    return UnreachableError(f"{where}: {what}", remedy=remedy, code="daemon-down", brief=f"{what}; {remedy}")


def refuse_on_boot_server(socket_path: str) -> None:
    """Raise BootServerError if the machine with this control socket is a boot server, and not a cluster node."""
    if _is_boot_server(socket_path):
        raise _make_boot_server_error()


def _make_boot_server_error() -> BootServerError:
    program = os.path.basename(sys.argv[0])  # noqa: PTH119 - pathlib would slow down clustat
    remedy = f"run the command on a node: standfast boot node login NODE -- {program} ..."
    return BootServerError(
        "this machine is a boot server, not a cluster node", remedy=remedy, code="daemon-down"
    )


def _is_boot_server(socket_path: str) -> bool:
    """Whether the machine with this control socket has boot settings, and has never been a cluster node itself."""
    prefix = socket_path.removesuffix(paths_under("").control_socket)
    has_settings = os.access(f"{prefix}/{BOOT_SETTINGS_PATH}", os.F_OK)
    return has_settings and not os.access(paths_under(prefix).versions, os.F_OK)


def _find_daemon_pid(socket_path: str) -> str | None:
    """Return the PID in the daemon's lock file, or None if that process has exited."""
    directory, _ = os.path.split(socket_path)
    with suppress(OSError, ValueError), open(f"{directory}/daemon.lock", encoding="ascii") as lock:  # noqa: PTH123
        pid, start_time = lock.read(_CHUNK_BYTES).split()
        if read_start_time(int(pid)) == start_time:
            return pid
    return None


def _receive_lines(
    connection: socket.socket, socket_path: str, deadline: float | None, on_idle: Callable[[], None]
) -> Iterator[bytes]:
    buffer = bytearray()
    while True:
        end = buffer.find(b"\n")
        if (len(buffer) if end < 0 else end) >= LINE_BYTES_MAX:
            raise make_protocol_error(f"a line is longer than {LINE_BYTES_MAX} bytes", socket_path)
        if end >= 0:
            yield bytes(buffer[:end])
            del buffer[: end + 1]
            continue
        connection.settimeout(min(_compute_remaining_s(deadline) or _IDLE_S, _IDLE_S))
        try:
            chunk = connection.recv(_CHUNK_BYTES)
        except TimeoutError:
            on_idle()
            continue
        if not chunk:
            raise ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))
        buffer += chunk


def _compute_remaining_s(deadline: float | None) -> float | None:
    if deadline is None:
        return None
    remaining_s = deadline - time.monotonic()
    if remaining_s <= 0:
        raise TimeoutError
    return remaining_s
