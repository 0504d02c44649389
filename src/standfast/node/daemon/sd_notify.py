"""Sends readiness, status and keep-alive notifications to systemd, if it has asked for them.

Source: sd_notify(3), systemd.service(5); the protocol is one datagram of NAME=VALUE lines on a Unix socket.
"""

import asyncio
import logging
import os
import socket
from collections import deque
from collections.abc import Mapping

from msgspec import Struct

ADDRESS_VARIABLE = "NOTIFY_SOCKET"
WATCHDOG_VARIABLE = "WATCHDOG_USEC"
WATCHDOG_PID_VARIABLE = "WATCHDOG_PID"
STATUS_CHARACTERS_MAX = 500  # a longer status is truncated
UNSENT_MAX = 64  # notifications queued while systemd does not read; the oldest is dropped first
FINAL_S_MAX = 2.0  # how long the last notification waits for a full queue
RETRY_S = 0.1  # delay before queued notifications are retried

logger = logging.getLogger(__name__)


class NotifySettings(Struct, frozen=True, kw_only=True):
    """systemd's notification socket (`address`, "" if none) and keep-alive timeout (`alive_ms`, None if disabled)."""

    address: str = ""
    alive_ms: int | None = None


def read_notify_settings(environ: Mapping[str, str], pid: int) -> NotifySettings:
    """Return the notification settings that the environment defines for process `pid`."""
    address = environ.get(ADDRESS_VARIABLE, "")
    meant_for = environ.get(WATCHDOG_PID_VARIABLE, str(pid))
    limit = environ.get(WATCHDOG_VARIABLE, "")
    is_limited = address and meant_for == str(pid) and limit.isascii() and limit.isdigit() and int(limit) > 0
    return NotifySettings(address=address, alive_ms=int(limit) // 1000 if is_limited else None)


def send_final_status(environ: Mapping[str, str], text: str) -> None:
    """Set the status that the unit keeps after the daemon has exited. This needs no event loop."""
    notifier = SystemdNotifier(environ.get(ADDRESS_VARIABLE, ""), is_blocking=True)
    notifier.send_status(text)
    notifier.close()


class SystemdNotifier:
    """Sends notifications in order, by default without blocking. A failed socket is logged once and closed."""

    def __init__(self, address: str, *, is_blocking: bool = False) -> None:
        """`address` is a path, an abstract socket name that starts with "@", or "" to disable notifications."""
        self._address = f"\0{address[1:]}" if address.startswith("@") else address
        self._socket: socket.socket | None = None
        self._status = ""
        self._unsent: deque[bytes] = deque(maxlen=UNSENT_MAX)
        self._timer: asyncio.TimerHandle | None = None
        if address:
            self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            self._socket.settimeout(FINAL_S_MAX if is_blocking else 0)

    @property
    def is_enabled(self) -> bool:
        """Whether notifications are enabled and the socket is open."""
        return self._socket is not None

    def send_ready(self) -> None:
        """Report that startup is complete."""
        self._send("READY=1", f"MAINPID={os.getpid()}")

    def send_status(self, text: str) -> None:
        """Send a one-line status if it differs from the previous one."""
        line = " ".join(text.split())[:STATUS_CHARACTERS_MAX]
        if line != self._status:
            self._status = line
            self._send(f"STATUS={line}")

    def send_keepalive(self) -> None:
        """Send a keep-alive to systemd's service watchdog."""
        self._send("WATCHDOG=1")

    def set_keepalive_timeout(self, ms: int) -> None:
        """Replace the unit's WatchdogSec= until systemd starts the unit again. An exec of the daemon keeps the value."""
        self._send(f"{WATCHDOG_VARIABLE}={ms * 1000}")

    def send_stopping(self) -> None:
        """Report that the daemon is shutting down."""
        self._send("STOPPING=1")

    def extend_timeout(self, ms: int) -> None:
        """Ask systemd to extend its current timeout to `ms` from now."""
        self._send(f"EXTEND_TIMEOUT_USEC={ms * 1000}")

    def close(self) -> None:
        """Close the socket and stop sending notifications."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def _send(self, *lines: str) -> None:
        if self._socket is not None:
            self._unsent.append("\n".join(lines).encode(errors="replace"))
            self._flush()

    def _flush(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        try:
            while self._unsent and self._socket is not None:
                self._socket.sendto(self._unsent[0], self._address)
                self._unsent.popleft()
        except BlockingIOError:  # the receiver's queue is full
            self._timer = asyncio.get_running_loop().call_later(RETRY_S, self._flush)
        except OSError as failure:
            fields = {"socket": self._address.replace("\0", "@"), "reason": failure.strerror or str(failure)}
            logger.warning("notify.lost", extra=fields)
            self.close()
