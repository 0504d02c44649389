"""The watcher: the process that owns the watchdog of a self-fencing node and polls its fence disks.

It outlives daemon restarts and upgrades, so it imports everything at startup and its messages must stay compatible. Its main
loop performs no disk I/O. If it dies, the watchdog resets the node.

Other nodes rely on a reset one timeout after the last keepalive, but some devices never cause one. From that moment on, the
watchdog is *overdue*: the watcher sends no more keepalives, cannot be released, and resets the machine itself. Only a drill
postpones this fallback, because the drill has to show whether the device works without it.

A watchdog that is opened for a proposed configuration is *provisional* until the watcher arms its first plan. No other node
can rely on it before that, so the death of the daemon or the watcher disarms it instead.
"""

import _thread
import os
import select
import signal
import socket
import sys
import threading
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue
from typing import NoReturn

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.conf.fencing.self_fencing import FenceDisk
from standfast.decoding import UnreadableError, from_json
from standfast.fencing import keepalive_rule as rule
from standfast.linux.fence_disk_io import run_procedure
from standfast.linux.kernel_calls import set_process_name
from standfast.linux.waiting import pause
from standfast.linux.watchdog import TIMEOUT_S, DeviceWatchdog, open_watchdog_device
from standfast.node.agents.memory_privilege import protect_from_swap_and_oom
from standfast.node.stall_detection import read_boottime_ms
from standfast.wire.fence_disk_format import OFF
from standfast.wire.fence_mailbox import POLL_MS, MailboxMonitor, SlotOwner

MESSAGE_BYTES_MAX = 65536
CHECK_S = 0.5
_DAEMON_SILENCE_MS_MIN = 10_000  # longer than the interval of the daemon's keepalives
_LOG_FLUSH_S = 0.1
FALLBACK_DELAY_MS = 1_000  # lets a working device reset the machine first; less than the shortest timeout


class Keepalive(Struct, frozen=True, tag=True):
    """The daemon is healthy. With `is_last`, it exits without leaving services, and its silence is harmless."""

    is_last: bool = False


class Release(Struct, frozen=True, tag=True):
    """Nothing is left to protect: disarm the watchdog and exit."""


Order = rule.Enforce | Keepalive | Release
_decoder: json.Decoder[Order] = json.Decoder(Order)


def decode_order(data: bytes) -> Order:
    """Decode a message from the daemon. Raises UnreadableError."""
    return from_json(data, _decoder, bytes_max=MESSAGE_BYTES_MAX)


def decode_state(data: bytes) -> rule.WatcherState:
    """Decode the watcher's answer to `Enforce`. Raises UnreadableError."""
    return from_json(data, rule.WatcherState, bytes_max=MESSAGE_BYTES_MAX)


def get_provisional_marker(socket_path: Path) -> Path:
    """Return the file that exists while the watchdog of the watcher at this socket is provisional."""
    return socket_path.with_suffix(".provisional")


class Watcher:
    """Sends keepalives to the watchdog while the keepalive rule and the daemon permit them."""

    def __init__(self, watchdog: DeviceWatchdog, orders: socket.socket, owner: SlotOwner) -> None:
        self._watchdog = watchdog
        self._orders = orders
        self._owner = owner
        self._marker = get_provisional_marker(Path(orders.getsockname()))
        self._is_provisional = self._marker.exists()
        self._state = rule.WatcherState(watchdog_ms=watchdog.timeout_ms)
        self._monitors: dict[FenceDisk, MailboxMonitor] = {}
        self._unpolled: list[FenceDisk] = []  # new disks that have no thread yet
        self._requested_ms = 0
        self._daemon_ms: int | None = read_boottime_ms()
        self._due_ms = read_boottime_ms() + watchdog.timeout_ms  # when the device must reset the machine
        self._drill_until_ms = 0
        self._objection = ""
        self._log: SimpleQueue[str] = SimpleQueue()

    def run(self) -> NoReturn:
        """Watch until released."""
        threading.Thread(target=self._write_log, daemon=True).start()
        threading.Thread(target=self._reset_when_overdue, daemon=True).start()
        while True:
            self._check()
            if select.select([self._orders], [], [], CHECK_S)[0]:
                with suppress(OSError, UnreadableError):  # the daemon may be gone, or of a later release
                    data, daemon = self._orders.recvfrom(MESSAGE_BYTES_MAX)
                    self._handle_order(decode_order(data), daemon)

    def _handle_order(self, order: Order, daemon: bytes) -> None:
        if isinstance(order, Keepalive):
            self._daemon_ms = None if order.is_last else read_boottime_ms()
        elif isinstance(order, rule.Enforce):
            self._state = rule.apply_order(self._state, order)
            self._drill_until_ms = read_boottime_ms() + self._state.watchdog_ms if order.is_in_drill else 0
            self._check()
            self._orders.sendto(json.encode(self._state), daemon)
        elif self._state.message is None and not self._is_overdue(read_boottime_ms()):
            self._watchdog.disarm()
            try:
                self._marker.unlink(missing_ok=True)
                Path(self._orders.getsockname()).unlink()
            finally:
                os._exit(0)

    def _check(self) -> None:
        for disk in {
            disk for known in self._state.plans for disk in known.plan.disks
        } - self._monitors.keys():
            self._monitors[disk] = MailboxMonitor(self._owner, disk.uuid, read_boottime_ms)
            self._unpolled.append(disk)
        self._start_polling()
        mailboxes = {disk: monitor.state for disk, monitor in self._monitors.items()}
        self._state = rule.apply_mailboxes(self._state, mailboxes, read_boottime_ms())
        checked_ms = read_boottime_ms()
        objection = self._find_objection(checked_ms)
        if self._is_provisional and self._state.armed_plans:
            self._marker.unlink(missing_ok=True)  # before any answer reports the plan as armed
            self._is_provisional = False
        if self._is_provisional and objection:
            self._watchdog.disarm()
            os._exit(0)
        if objection != self._objection:
            self._objection = objection
            self._log.put(f"this node will be reset: {objection}" if objection else "keepalives have resumed")
        with suppress(OSError):  # without keepalives, the watchdog resets the node
            if self._state.message is not None:
                pause(_LOG_FLUSH_S)
                self._watchdog.reset_machine(power_off=self._state.message.command == OFF)
            elif not objection:
                self._send_keepalive()
                # Counting from the check ensures that a stall before the keepalive cannot postpone the reset.
                self._due_ms = checked_ms + self._state.watchdog_ms

    def _is_overdue(self, now_ms: int) -> bool:
        """Return True if other nodes may assume by now that the device has reset this machine."""
        return now_ms >= self._due_ms and not self._is_provisional

    def _reset_when_overdue(self) -> NoReturn:
        """Reset the machine if the device has not. This has its own thread, because a call to the device can block."""
        while True:
            pause(CHECK_S)
            now_ms = read_boottime_ms() - FALLBACK_DELAY_MS
            with suppress(OSError, MemoryError):  # the next round tries again
                if self._is_overdue(now_ms) and now_ms >= self._drill_until_ms:
                    self._watchdog.reset_machine(power_off=False)

    def _start_polling(self) -> None:
        """Start a thread for each new disk. During a shortage, the disk counts as unreadable until a later check."""
        try:
            while self._unpolled:
                # Thread.start can hang without memory.
                _thread.start_new_thread(self._poll_disk, (self._unpolled[-1],))
                self._unpolled.pop()
        except RuntimeError, MemoryError:
            for disk in self._unpolled:
                self._monitors[disk].record_error("the node is out of processes or memory")

    def _find_objection(self, now_ms: int) -> str:
        if self._state.message is not None:
            return f"{self._state.message.sender} has fenced it"
        if self._is_overdue(now_ms - FALLBACK_DELAY_MS // 2):
            return "its watchdog has expired without resetting it"
        if self._is_overdue(now_ms):
            return "its watchdog has expired"
        if not rule.may_send_keepalive(self._state, now_ms):
            return "neither fence disks nor other nodes confirm that it is still a member"
        silence_ms = max(_DAEMON_SILENCE_MS_MIN, TIMEOUT_S * 1000 - self._state.watchdog_ms)
        if self._daemon_ms is not None and now_ms > self._daemon_ms + silence_ms:
            return "its daemon is not running, is stalled, or cannot stop its services"
        return ""

    def _send_keepalive(self) -> None:
        """Restart the watchdog's timer. Changing its timeout does that too, so it must happen only here."""
        wanted_ms = min((known.plan.watchdog_ms for known in self._state.plans), default=TIMEOUT_S * 1000)
        if wanted_ms == self._requested_ms:
            self._watchdog.pet()
        else:
            self._state = replace(
                self._state, watchdog_ms=self._watchdog.set_timeout_s(wanted_ms // 1000) * 1000
            )
            self._requested_ms = wanted_ms

    def _poll_disk(self, disk: FenceDisk) -> NoReturn:
        """Poll a disk while a plan uses it, and afterwards until the announcement is withdrawn."""
        monitor = self._monitors[disk]
        while True:
            plans = rule.list_announcements(self._state, disk)
            if not plans and not monitor.state.announced:
                monitor.record_error("")
            elif error := run_procedure(disk.path, monitor.poll(plans)):
                monitor.record_error(error)
            pause(POLL_MS / 1000)

    def _write_log(self) -> NoReturn:
        while True:
            with suppress(OSError):
                os.write(2, f"standfast watcher: {self._log.get()}\n".encode())


def main(device: str, descriptor: str, orders_descriptor: str, *identity: str) -> NoReturn:
    """Take over the open watchdog and the bound socket from the daemon."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    set_process_name("standfast-watch")
    protect_from_swap_and_oom()
    with suppress(OSError):  # only after the imports, which would otherwise starve the daemon on a single CPU
        os.setpriority(os.PRIO_PROCESS, 0, -20)
    orders = socket.socket(fileno=int(orders_descriptor))
    orders.setblocking(False)
    watchdog = open_watchdog_device(Path(device), int(descriptor))
    cluster, name, nodeid, boot_id = identity
    Watcher(
        watchdog, orders, SlotOwner(cluster=cluster, name=name, nodeid=int(nodeid), boot_id=boot_id)
    ).run()


if __name__ == "__main__":
    main(*sys.argv[1:])
