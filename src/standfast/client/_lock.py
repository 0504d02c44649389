"""A held lock, and the thread that keeps it across daemon restarts and detects its loss."""

from __future__ import annotations

import os
import signal
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from standfast.client._connection import (
    ClientError,
    Connection,
    DaemonUnavailableError,
    LockLostError,
    LockTimeoutError,
)

NAME_BYTES_MAX = 255
TIMEOUT_S_MAX = 10**9
SILENCE_S_MAX = 15.0  # the cluster's 10 s of grace for a daemon restart, and time to rejoin
RELEASE_S_MAX = 5.0  # after this, the release continues in the background
RETRY_S = 0.1
_ALL_SIGNALS = [number for number in signal.Signals if number < signal.SIGRTMIN]


class Lock:
    """A lock that this process holds, as returned by `Client.lock`. It is not reentrant.

    `token` is greater than that of every earlier grant. `lost` is set if the work under the lock must stop.
    Leaving a `with` block releases the lock, and raises LockLostError if it was lost.
    """

    def __init__(
        self,
        socket_path: str,
        name: str,
        *,
        shared: bool = False,
        timeout: float | None = None,
        descendants: bool = False,
        on_lost: Callable[[str], object] | None = None,
        on_wait: Callable[[str], object] | None = None,
    ) -> None:
        if not name.isprintable() or not 0 < len(name.encode()) <= NAME_BYTES_MAX:
            raise ClientError(
                f"a lock name must be 1 to {NAME_BYTES_MAX} bytes of printable text", code="lock-name"
            )
        if timeout is not None and not 0 <= timeout <= TIMEOUT_S_MAX:
            raise ClientError(f"the timeout must be 0 to {TIMEOUT_S_MAX} seconds", code="value-refused")
        self.name, self.shared = name, shared
        self.id = os.urandom(16).hex()
        self.lost = threading.Event()
        self.lost_reason = ""
        self._path, self._on_lost, self._pid = socket_path, on_lost, os.getpid()
        self._mutex = threading.Lock()  # orders a release and a reconnection
        self._is_released = False
        self._connection: Connection | None = Connection(socket_path)
        self._thread = threading.Thread(target=self._watch, name="standfast-lock", daemon=True)
        try:
            self.token = self._acquire(timeout, descendants, on_wait)
        except BaseException:
            self._send_release()  # the daemon may have granted it without this process knowing
            raise
        finally:
            self._confirmed_s = time.monotonic()
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, _ALL_SIGNALS)
            try:
                self._thread.start()  # it inherits the mask, and so takes no signals from the application
            finally:
                signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def check(self) -> None:
        """Raise LockLostError if the lock was lost or released."""
        if self.lost.is_set() or self._is_released:
            text = f'lock "{self.name}" was lost: {self.lost_reason or "it has been released"}'
            raise LockLostError(text, code="lock-lost")

    def release(self) -> None:
        """Release the lock. A repeated call, or one in a forked child, does nothing."""
        if os.getpid() == self._pid and self._send_release():
            self._thread.join(RELEASE_S_MAX)

    def __enter__(self) -> Lock:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.release()
        if kind is None and self.lost.is_set():
            self.check()

    def _acquire(
        self, timeout: float | None, descendants: bool, on_wait: Callable[[str], object] | None
    ) -> int:
        """Wait for the grant and return its token. The request is repeated if the daemon restarts."""
        began_s = connected_s = time.monotonic()
        while True:
            left_s = None if timeout is None else max(began_s + timeout - time.monotonic(), 0)
            try:
                self._connection = connection = self._connection or Connection(self._path)
                connection.send(
                    "lock-acquire",
                    id=self.id,
                    name=self.name,
                    shared=bool(self.shared),
                    timeout_s=left_s,
                    descendants=descendants,
                )
                return _await_grant(connection, left_s, on_wait)
            except DaemonUnavailableError as error:
                if error.code == "daemon-died":
                    connected_s = time.monotonic()
                self._disconnect()
                if left_s == 0 or time.monotonic() > connected_s + SILENCE_S_MAX:
                    raise
            time.sleep(RETRY_S)  # noqa: TID251 - the client imports only the standard library

    def _send_release(self) -> bool:
        """Begin the release, and return True if a daemon is connected that can confirm it."""
        with self._mutex:
            was_released, self._is_released = self._is_released, True
            if was_released or self._connection is None:
                return False
            self._connection.send("lock-release", id=self.id)
            return True

    def _watch(self) -> None:
        """Follow the daemon until it confirms the release. A silent connection stays open: closing it would release."""
        while True:
            try:
                answer = self._receive()
            except DaemonUnavailableError:
                self._disconnect()
                time.sleep(RETRY_S)  # noqa: TID251 - the client imports only the standard library
                answer = None
            except ClientError as error:
                answer = {"type": "failure", "text": str(error)}
            if answer is None:
                if time.monotonic() > self._confirmed_s + SILENCE_S_MAX:
                    self._lose(f"the daemon has not confirmed it for {SILENCE_S_MAX:g} s")
            elif answer["type"] == "lock-held":
                self._confirmed_s = time.monotonic()
            elif self._is_released and answer["type"] in ("acknowledged", "failure"):
                self._disconnect()
                return
            elif answer["type"] in ("lock-lost", "failure"):
                self._lose(answer["text"])

    def _receive(self) -> dict[str, Any] | None:
        with self._mutex:
            if self._connection is None:
                self._connection = Connection(self._path)
                self._connection.send("lock-release" if self._is_released else "lock-resume", id=self.id)
        return self._connection.receive(1.0)

    def _disconnect(self) -> None:
        with self._mutex:
            if self._connection is not None:
                self._connection.close()
            self._connection = None

    def _lose(self, reason: str) -> None:
        if not self._is_released and not self.lost.is_set():
            self.lost_reason = reason
            self.lost.set()
            if self._on_lost is not None:
                with suppress(RuntimeError):  # the interpreter is exiting
                    threading.Thread(target=self._on_lost, args=(reason,), daemon=True).start()


def _await_grant(
    connection: Connection, timeout_s: float | None, on_wait: Callable[[str], object] | None
) -> int:
    """Return the token. The daemon enforces the timeout; the deadline here covers a daemon that hangs."""
    deadline = float("inf") if timeout_s is None else time.monotonic() + timeout_s + SILENCE_S_MAX
    while answer := connection.receive(deadline - time.monotonic()):
        if answer["type"] == "lock-held":
            return int(answer["token"])
        if answer["type"] == "lock-lost":
            raise LockLostError(answer["text"], code="lock-lost")
        if answer["type"] == "progress" and on_wait is not None:
            on_wait(answer["text"])
    raise LockTimeoutError("the daemon does not respond", code="lock-timeout")
