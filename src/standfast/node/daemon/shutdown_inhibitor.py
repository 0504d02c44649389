"""Delays system shutdown until this node has left the cluster.

systemd stops all units in parallel, including those that the cluster started, so a service could lose its dependencies
before it stops. The daemon therefore takes a logind inhibitor lock and listens for the shutdown announcement. Unit
ordering covers shutdowns that bypass logind (standfast.node.daemon.systemd_ordering).

Source: org.freedesktop.login1(5), "Inhibition"; logind.conf(5), InhibitDelayMaxSec=.
"""

import asyncio
import logging
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from jeepney import DBusAddress, HeaderFields, MatchRule, Message, MessageType, Properties, new_method_call
from jeepney.bus_messages import message_bus
from jeepney.fds import FileDescriptor
from jeepney.io.asyncio import DBusConnection
from jeepney.io.blocking import open_dbus_connection
from jeepney.wrappers import unwrap_msg

from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import EngineError
from standfast.linux.systemd import START_S_MAX, find_systemd
from standfast.node.daemon.systemd_ordering import install_stop_ordering
from standfast.node.services.dbus import BUS_FAILURES, HUNG_UP, OPEN_S_MAX, open_bus, receive_bus_message

RETRY_S = 60.0  # retry interval while D-Bus or logind is unavailable

_LOGIND = "org.freedesktop.login1"
_MANAGER = DBusAddress("/org/freedesktop/login1", _LOGIND, f"{_LOGIND}.Manager")
_SIGNAL_NAME = "PrepareForShutdown"
_SIGNAL = MatchRule(
    type="signal",
    sender=_LOGIND,
    path=_MANAGER.object_path,
    interface=_MANAGER.interface,
    member=_SIGNAL_NAME,
)
_INHIBIT_REASON = "moving cluster services off this node"

logger = logging.getLogger(__name__)


class ShutdownInhibitor:
    """Holds a logind inhibitor lock that delays system shutdown."""

    def __init__(self, address: str) -> None:
        """`address` is the D-Bus address of the system bus."""
        self._address = address
        self._lock: FileDescriptor | None = None
        self._reason = ""
        # The maximum shutdown delay: 0 without a lock, None if no lock was requested.
        self.wait_s: float | None = None

    async def run(self, on_shutdown: Callable[[], None]) -> None:
        """Take the inhibitor lock and call `on_shutdown` when a shutdown is announced. Runs until cancelled."""
        self.wait_s = 0.0
        manager = find_systemd()
        if manager is not None:
            with suppress(TimeoutError):
                await call_in_thread_with_timeout(partial(install_stop_ordering, manager), START_S_MAX)
        while True:
            try:
                await self._listen_for_shutdown(on_shutdown)
                reason = HUNG_UP
            except (EngineError, *BUS_FAILURES) as failure:
                reason = str(failure) or f"logind did not answer within {OPEN_S_MAX:g} s"
            if self._lock is None and reason != self._reason:
                self._reason = reason
                logger.info("shutdown.not-awaited", extra={"reason": reason})
            await asyncio.sleep(RETRY_S)

    def release(self) -> None:
        """Release the lock, so that the shutdown proceeds although this node has not left the cluster."""
        if self._lock is not None:
            self._lock.close()
            self._lock, self.wait_s = None, 0.0

    async def _listen_for_shutdown(self, on_shutdown: Callable[[], None]) -> None:
        connection = await open_bus(self._address)
        try:
            await connection.send(message_bus.AddMatch(_SIGNAL))
            if self._lock is None:
                self._lock, wait_s = await call_in_thread_with_timeout(
                    partial(_take_lock, self._address), 2 * OPEN_S_MAX
                )
                self.wait_s = wait_s
                logger.info("shutdown.awaited", extra={"seconds": int(wait_s)})
            asked = await _query_shutdown_pending(connection)
            while (message := await receive_bus_message(connection)) is not None:
                fields = message.header.fields
                if fields.get(HeaderFields.reply_serial) == asked:
                    if _is_dbus_reply_true(message):
                        on_shutdown()
                elif fields.get(HeaderFields.member) == _SIGNAL_NAME:
                    asked = await _query_shutdown_pending(connection)  # any local user can send this signal
        finally:
            connection.writer.close()


async def _query_shutdown_pending(connection: DBusConnection) -> int:
    """Ask logind whether a shutdown is pending, and return the serial number of the call."""
    serial: int = next(connection.outgoing_serial)
    await connection.send(Properties(_MANAGER).get("PreparingForShutdown"), serial=serial)
    return serial


def _is_dbus_reply_true(reply: Message) -> bool:
    return reply.header.message_type is MessageType.method_return and reply.body[:1] == (("b", True),)


def _take_lock(address: str) -> tuple[FileDescriptor, float]:
    """Return the inhibitor lock, held until it is closed, and logind's maximum delay in seconds. May block."""
    with open_dbus_connection(address, enable_fds=True, auth_timeout=OPEN_S_MAX) as connection:
        limit = Properties(_MANAGER).get("InhibitDelayMaxUSec")
        ((_, limit_us),) = unwrap_msg(connection.send_and_get_reply(limit, timeout=OPEN_S_MAX))
        call = new_method_call(
            _MANAGER, "Inhibit", "ssss", ("shutdown", "standfastd", _INHIBIT_REASON, "delay")
        )
        (lock,) = unwrap_msg(connection.send_and_get_reply(call, timeout=OPEN_S_MAX))
    os.set_inheritable(lock.fileno(), False)  # an agent that outlives the daemon would hold it
    return lock, limit_us / 1e6
