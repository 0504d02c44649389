"""Hearing from systemd that a unit has stopped or failed, instead of at the next check.

Source: org.freedesktop.systemd1(5).
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Any

from jeepney import DBusAddress, HeaderFields, MatchRule, Message, MessageType, Properties, new_method_call
from jeepney.bus_messages import message_bus
from jeepney.io.asyncio import DBusConnection

from standfast.errors import EngineError
from standfast.node.services.dbus import HUNG_UP, next_message, open_bus
from standfast.resources.resource import ResourceNode, resources_below
from standfast.wire.agent_calls import UNIT_UP, unit_name

RETRY_S = 5.0  # pause before a bus that is away is tried again

_SYSTEMD = "org.freedesktop.systemd1"
_CHANGED = "sa{sv}as"  # the form of PropertiesChanged: interface, new values, names without a value
_PROPERTIES = "org.freedesktop.DBus.Properties"
_MANAGER = DBusAddress("/org/freedesktop/systemd1", _SYSTEMD, f"{_SYSTEMD}.Manager")

logger = logging.getLogger(__name__)


class UnitWatch:
    """Calls `fell` with the name of a watched unit that is not active; begins to listen with the first unit."""

    def __init__(self, address: str, tasks: asyncio.TaskGroup, fell: Callable[[str], None]) -> None:
        """`address`: of the system's bus, as D-Bus writes it."""
        self._address = address
        self._tasks = tasks
        self._fell = fell
        self._units: set[str] = set()
        self._is_told = False
        self._connection: DBusConnection | None = None
        self._replies: dict[int, Callable[[tuple[Any, ...]], None]] = {}
        self._objects: dict[str, set[str]] = {}  # a unit may have several names

    def begin(self, root: ResourceNode) -> None:
        """Watch the units of a service that has just started, beginning with what they are now."""
        for node in resources_below(root):
            unit = unit_of(node)
            if unit is None:
                continue
            if not self._units:
                self._tasks.create_task(self._run())
            self._units.add(unit)
            if self._connection is not None:
                self._find(unit)

    async def _run(self) -> None:
        while True:
            reason = await self._listen()
            if not self._is_told:
                logger.warning("units.not-watched", extra={"bus": self._address, "reason": reason})
                self._is_told = True
            await asyncio.sleep(RETRY_S)

    async def _listen(self) -> str:
        """Hear of all units until the bus is gone; return why it is."""
        try:
            connection = await open_bus(self._address)
        except EngineError as failure:
            return str(failure)
        self._connection, self._replies, self._objects = connection, {}, {}
        self._is_told = False
        try:
            self._call(new_method_call(_MANAGER, "Subscribe"), lambda _: None)
            for unit in sorted(self._units):
                self._find(unit)
            while (message := await next_message(connection)) is not None:
                self._take(message)
        finally:
            self._connection = None
            connection.writer.close()
        return HUNG_UP

    def _find(self, unit: str) -> None:
        self._call(
            new_method_call(_MANAGER, "LoadUnit", "s", (unit,)), lambda body: self._found(unit, body[0])
        )

    def _found(self, unit: str, path: str) -> None:
        if path not in self._objects:
            signals = MatchRule(
                type="signal", sender=_SYSTEMD, path=path, interface=_PROPERTIES, member="PropertiesChanged"
            )
            self._call(message_bus.AddMatch(signals), lambda _: None)
        self._objects.setdefault(path, set()).add(unit)
        now = Properties(DBusAddress(path, _SYSTEMD, f"{_SYSTEMD}.Unit")).get("ActiveState")
        self._call(now, lambda body: self._judge(path, body[0][1]))

    def _call(self, message: Message, answered: Callable[[tuple[Any, ...]], None]) -> None:
        assert self._connection is not None
        serial = next(self._connection.outgoing_serial)
        self._replies[serial] = answered
        self._connection.writer.write(message.serialise(serial))

    def _take(self, message: Message) -> None:
        fields = message.header.fields
        answered = self._replies.pop(fields.get(HeaderFields.reply_serial, 0), None)
        if message.header.message_type is MessageType.error:
            reason = f"{fields[HeaderFields.error_name]}: {' '.join(map(str, message.body))}"
            logger.warning("unit.not-watched", extra={"reason": reason})
        elif answered is not None:
            answered(message.body)
        elif fields.get(HeaderFields.signature) == _CHANGED:  # any user of the machine may send us a signal
            kind, state = message.body[1].get("ActiveState", ("", ""))
            if kind == "s":
                self._judge(fields[HeaderFields.path], state)

    def _judge(self, path: str, state: str) -> None:
        if state not in UNIT_UP:
            for unit in sorted(self._objects.get(path, ())):
                self._fell(unit)


def unit_of(node: ResourceNode) -> str | None:
    """Return the systemd unit that a resource stands for, None where it is of another kind."""
    unit = node.get("unit") if node.type.lower() == "systemd" else None
    return None if unit is None else unit_name(unit)
