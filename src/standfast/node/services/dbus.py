"""Connects to the system D-Bus and receives messages from it."""

import asyncio

from jeepney import Message
from jeepney.io.asyncio import DBusConnection, open_dbus_connection
from jeepney.wrappers import DBusErrorResponse

from standfast.errors import EngineError

BUS_VARIABLE = "DBUS_SYSTEM_BUS_ADDRESS"
BUS_DEFAULT = "unix:path=/run/dbus/system_bus_socket"
OPEN_S_MAX = 10.0  # connection timeout
BUS_FAILURES = (OSError, EOFError, ValueError, RuntimeError, DBusErrorResponse)  # what jeepney raises
HUNG_UP = "D-Bus closed the connection"


async def open_bus(address: str) -> DBusConnection:
    """Connect to the bus at a D-Bus address. Raises EngineError on failure."""
    try:
        async with asyncio.timeout(OPEN_S_MAX):
            return await open_dbus_connection(address)
    except TimeoutError as failure:
        text = f"D-Bus did not answer within {OPEN_S_MAX:g} s"
        raise EngineError(text, code="bus-unusable") from failure
    except BUS_FAILURES as failure:
        raise EngineError(str(failure), code="bus-unusable") from failure


async def receive_bus_message(connection: DBusConnection) -> Message | None:
    """Return the next D-Bus message, or None if the bus has closed the connection."""
    try:
        return await connection.receive()
    except OSError, EOFError:
        return None
