"""The daemon's connection to the watcher, which takes the place of the watchdog device that the watcher owns."""

import errno
import logging
import os
import socket
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import json

from standfast.decoding import UnreadableError
from standfast.errors import RefusedError
from standfast.fencing.keepalive_rule import WatcherState
from standfast.linux.dlm import list_kernel_lockspaces
from standfast.linux.file_replacement import remove_file
from standfast.linux.waiting import poll
from standfast.linux.watchdog import TIMEOUT_S, DeviceWatchdog, open_watchdog_device, reset_without_watchdog
from standfast.node.fencing import watcher
from standfast.wire.fence_mailbox import SlotOwner

RELEASE_S_MAX = 20.0
_POLL_S = 0.02
_PEER_GONE = frozenset({errno.ECONNREFUSED, errno.ENOTCONN})  # for the first datagram, and for later ones

logger = logging.getLogger(__name__)


class WatcherClient:
    """Implements `Watchdog` through a running watcher, which resets the node if the daemon's keepalives cease."""

    timeout_ms = TIMEOUT_S * 1000

    def __init__(self, path: Path, name: str, device: DeviceWatchdog | None = None) -> None:
        """Connect to the socket at `path`. If the watcher has died, reset the node and raise RefusedError.

        While a new watcher starts, which can be slow, the daemon keeps the shared `device` alive itself. That ends with the
        watcher's first answer, before any other node can rely on it.
        """
        self.name = name
        self._device = device
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._path = path
        self._has_tried_reset = False
        try:
            self.socket.bind("")
            self.socket.connect(str(path))
        except (
            ConnectionRefusedError
        ):  # opening the device now would postpone a reset that other nodes rely on
            self.socket.close()
            self._reset_node()
            raise RefusedError(
                f"{path}: the watcher has died, so the watchdog will reset this node; if it does not, reboot the node",
                code="watchdog-overdue",
            ) from None

    def send(self, order: watcher.Order) -> None:
        """Send an order. It is dropped if the watcher is stalled. If the watcher has died, the node is reset."""
        try:
            self.socket.send(json.encode(order))
        except OSError as failure:
            if failure.errno in _PEER_GONE and not isinstance(order, watcher.Release):
                self._reset_node()

    def receive(self) -> WatcherState | None:
        """Return the watcher's next answer, or None if there is none."""
        try:
            state = watcher.decode_state(self.socket.recv(watcher.MESSAGE_BYTES_MAX))
        except OSError, UnreadableError:
            return None
        self._close_device()
        return state

    def pet(self) -> None:
        """Tell the watcher that the daemon is healthy. Raises OSError if the watcher has died."""
        if self._device is not None:
            self._device.pet()
        with suppress(BlockingIOError):
            self.socket.send(json.encode(watcher.Keepalive()))

    def disarm(self) -> None:
        """Stop the watcher and wait for it, unless a DLM lockspace remains: then the node must remain fenceable."""
        self._close_device()
        if list_kernel_lockspaces():
            logger.warning("watchdog.left-armed", extra={"because": "this node is still in a DLM lockspace"})
            self.send(watcher.Keepalive(is_last=True))
        else:
            for _ in poll(RELEASE_S_MAX, _POLL_S):
                if is_watchdog_orphaned(self._path):
                    disarm_orphaned_watchdog(self._path, self.name)
                if not self._path.exists():
                    break
                self.send(watcher.Release())
        self.socket.close()

    def abandon(self) -> None:
        """Disconnect, and leave the watcher running for the next daemon."""
        self._close_device()
        self.socket.close()

    def _reset_node(self) -> None:
        """Reset the node now, because systemd may take the released watchdog and keep it alive (RuntimeWatchdogSec).

        Other nodes do not rely on a watcher that has never answered or is provisional.
        """
        if (
            self._device is not None
            or self._has_tried_reset
            or watcher.get_provisional_marker(self._path).exists()
        ):
            return
        self._has_tried_reset = True
        logger.error("watchdog.watcher-died", extra={"device": self.name, "text": "resetting this node"})
        try:
            reset_without_watchdog(Path(self.name))
        except OSError as failure:
            logger.error("watchdog.not-reset", extra={"device": self.name, "reason": failure.strerror})

    def _close_device(self) -> None:
        if self._device is not None:
            self._device.abandon()
            self._device = None


def is_watchdog_orphaned(path: Path) -> bool:
    """Return True if a provisional watchdog may be open, but no watcher has the socket at `path`."""
    marker = watcher.get_provisional_marker(path)
    if not marker.exists():
        return False
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
        # The watcher may have armed a plan just before it died.
        return probe.connect_ex(str(path)) in (errno.ENOENT, errno.ECONNREFUSED) and marker.exists()
    return False


def disarm_orphaned_watchdog(path: Path, device: str) -> None:
    """Disarm a watchdog for which `is_watchdog_orphaned` holds, and remove the watcher's files."""
    with suppress(RefusedError):  # it was never opened, or another program feeds it
        open_watchdog_device(Path(device)).disarm()
    remove_file(path)
    remove_file(watcher.get_provisional_marker(path))


def start_watcher(
    path: Path, device: DeviceWatchdog, owner: SlotOwner, environment: Mapping[str, str]
) -> WatcherClient:
    """Start a watcher and pass the open device to it. Raises OSError, and the caller then keeps the device."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as orders:
        os.fchmod(orders.fileno(), 0o600)  # bind gives this mode to the socket file
        orders.bind(str(path))
        descriptors = (device.descriptor, orders.fileno())
        arguments = (device.name, *descriptors, owner.cluster, owner.name, owner.nodeid, owner.boot_id)
        try:
            # The shell exits at once, so that init reaps the watcher, whichever daemon releases it.
            status = subprocess.Popen(
                (
                    "/bin/sh",
                    "-c",
                    '"$@" &',
                    "sh",
                    sys.executable,
                    "-m",
                    watcher.__name__,
                    *map(str, arguments),
                ),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                pass_fds=descriptors,
                env=environment,
                cwd="/",
                start_new_session=True,
            ).wait()
            if status:
                raise OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))
        except OSError:
            path.unlink()
            raise
        return WatcherClient(path, device.name, device)
