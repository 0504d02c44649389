"""The lab's power controller, which serves one request at a time on a Unix socket.

A request is the line `list` or `ACTION NODE` (off, on, reboot, status). The reply is `ok on`, `ok off`, `ok
a,b,c` or `error TEXT`. A queued request is dropped if its client has disconnected, so a node that was just
fenced cannot fence its peer.
"""

import asyncio
import select
import socket
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.lab import channel

REQUEST_S_MAX = 5.0  # timeout for reading a request
_LINE_BYTES_MAX = 1024


class Outlet(Struct, frozen=True, kw_only=True):
    """The power operations of one machine. Each may raise StandfastError."""

    switch_off: Callable[[], Awaitable[None]]
    switch_on: Callable[[], Awaitable[None]]
    is_on: Callable[[], bool]


class PowerController:
    """Serves power requests for a set of outlets."""

    def __init__(self, outlets: Mapping[str, Outlet], note: Callable[[str], None]) -> None:
        self._outlets = outlets
        self._note = note
        self._turn = asyncio.Lock()

    async def serve(self, path: Path) -> None:
        """Serve requests on the socket at `path` until cancelled."""
        channel.check_socket_path(path)
        server = await asyncio.start_unix_server(self._serve_client, path, limit=_LINE_BYTES_MAX)
        async with server:
            await server.serve_forever()

    async def listen_on_network(self, address: str, port: int) -> asyncio.Server:
        """Also accept requests over TCP, from emulated machines."""
        return await asyncio.start_server(self._serve_client, address, port, limit=_LINE_BYTES_MAX)

    async def _serve_client(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(REQUEST_S_MAX):
                line = (await reader.readline()).decode(errors="replace")
            async with self._turn:
                if not _is_disconnected(writer.get_extra_info("socket")):
                    writer.write(f"{await self._handle_request(line.split())}\n".encode())
            await writer.drain()
        except TimeoutError, ConnectionError, ValueError:
            return
        finally:
            writer.close()

    async def _handle_request(self, words: list[str]) -> str:
        if words == ["list"]:
            return f"ok {','.join(self._outlets)}"
        if len(words) != 2 or words[0] not in ("off", "on", "reboot", "status"):
            return "error invalid request; expected list, or off, on, reboot or status followed by a node"
        action, node = words
        outlet = self._outlets.get(node)
        if outlet is None:
            return f'error unknown node "{node}"; choose one of {", ".join(self._outlets)}'
        try:
            await self._switch_outlet(outlet, action, node)
        except StandfastError as failure:
            return f"error {' '.join(str(failure).split())}"
        return "ok on" if outlet.is_on() else "ok off"

    async def _switch_outlet(self, outlet: Outlet, action: str, node: str) -> None:
        if action in ("off", "reboot"):
            self._note(f"powering off {node}")
            await outlet.switch_off()
        if action in ("on", "reboot"):
            self._note(f"powering on {node}")
            await outlet.switch_on()


def _is_disconnected(connection: socket.socket) -> bool:
    """Whether the peer has fully closed the connection."""
    if connection.fileno() < 0:
        return True
    poll = select.poll()
    poll.register(connection.fileno(), 0)  # a hang-up is always reported
    return bool(poll.poll(0))
