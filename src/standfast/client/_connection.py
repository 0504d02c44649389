"""A connection to the control socket, and the errors of the client API."""

from __future__ import annotations

import json
import select
import socket
import time
from contextlib import suppress
from typing import Any

ANSWER_S_MAX = 30.0
LINE_BYTES_MAX = 32 * 1024 * 1024
_POLL_S_MAX = 3600.0


class ClientError(Exception):
    """A request failed. `code` is listed in docs/reference/errors.md."""

    def __init__(self, text: str, code: str = "") -> None:
        super().__init__(text)
        self.code = code


class DaemonUnavailableError(ClientError):
    """The daemon is not running, does not respond, or has closed the connection."""


class LockTimeoutError(ClientError):
    """The lock was not granted in time."""


class LockLostError(ClientError):
    """The lock was lost while it was held."""


class Connection:
    """Exchanges JSON lines with the daemon. One thread may send while another receives."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._buffer = bytearray()
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(ANSWER_S_MAX)
        try:
            self._socket.connect(path)
        except OSError as error:
            self.close()
            text = f"{path}: {error.strerror or error}; if the daemon is not running, start it with: standfast node start"
            raise DaemonUnavailableError(text, code="daemon-down") from error
        self._poll = select.poll()
        self._poll.register(self._socket, select.POLLIN)

    def send(self, kind: str, **fields: object) -> None:
        """Send a call. If the connection has ended, `receive` reports that."""
        line = json.dumps({"v": 1, "call": {"type": kind, **fields}}).encode() + b"\n"
        with suppress(OSError):
            self._socket.sendall(line, socket.MSG_NOSIGNAL)

    def receive(self, timeout_s: float | None) -> dict[str, Any] | None:
        """Return the next answer, or None after the timeout. Raises ClientError, also for a failure answer."""
        deadline = time.monotonic() + (float("inf") if timeout_s is None else timeout_s)
        while (end := self._buffer.find(b"\n")) < 0 and len(self._buffer) <= LINE_BYTES_MAX:
            if self._poll.poll(1000 * min(max(deadline - time.monotonic(), 0), _POLL_S_MAX)):
                self._buffer += self._read_chunk()
            elif time.monotonic() >= deadline:
                return None
        line, self._buffer = self._buffer[: end + 1], self._buffer[end + 1 :]
        return parse_answer(bytes(line))

    def call(self, kind: str) -> dict[str, Any]:
        """Send a call without fields and return its answer."""
        self.send(kind)
        if (answer := self.receive(ANSWER_S_MAX)) is None:
            raise DaemonUnavailableError(f"{self._path}: the daemon does not respond", code="daemon-timeout")
        return answer

    def close(self) -> None:
        """Close the connection, which releases its lock."""
        self._socket.close()

    def _read_chunk(self) -> bytes:
        with suppress(OSError):
            if chunk := self._socket.recv(65536):
                return chunk
        raise DaemonUnavailableError(f"{self._path}: the daemon closed the connection", code="daemon-died")


def parse_answer(line: bytes) -> dict[str, Any]:
    """Return the fields of an answer. Raises ClientError if it is invalid or reports a failure."""
    try:
        answer: dict[str, Any] = json.loads(line)["answer"]
        if answer["type"] != "failure":
            return answer
        text, code = str(answer["text"]), str(answer["code"])
    except (ValueError, LookupError, TypeError, RecursionError) as error:
        raise ClientError("the daemon's answer is invalid; restart it", code="not-our-protocol") from error
    if code == "call-unreadable" and "$.call.type" in text:
        text = (
            "the daemon runs an earlier release; upgrade all nodes, then run: standfast node restart-daemon"
        )
        raise ClientError(text, code="upgrade-needed")
    kinds = {"lock-timeout": LockTimeoutError, "daemon-busy": DaemonUnavailableError}
    raise kinds.get(code, ClientError)(text, code)
