"""Serves a single page over HTTP, one request per connection.

A client that is slow, idle or over the limits is disconnected without affecting Prometheus or the daemon. Source:
RFC 9112.
"""

import asyncio
import re
import socket
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus

from standfast.alerting.prometheus_format import MEDIA_TYPE

PATH = "/metrics"
HEAD_BYTES_MAX = 8 * 1024  # size limit for the request line and headers
REQUEST_S_MAX = 5.0  # timeout for reading the request
CONNECTION_S_MAX = 30.0  # timeout for the whole connection
CLIENTS_MAX = 64  # above this, the address with the most connections loses its oldest
FRESH_S = 1.0  # how long the page is cached
_PIECE_BYTES = 64 * 1024
_REQUEST = re.compile(rb"([A-Z]+) (/[^ ?\r\n]*)(?:\?[^ \r\n]*)? HTTP/1\.[01]\r\n")
_TEXT = "text/plain; charset=utf-8"


def choose_http_status(head: bytes) -> HTTPStatus:
    """Return the HTTP status with which to answer a request."""
    request = _REQUEST.match(head) if len(head) <= HEAD_BYTES_MAX else None
    if request is None:
        return HTTPStatus.BAD_REQUEST
    if request[1] not in {b"GET", b"HEAD"}:
        return HTTPStatus.METHOD_NOT_ALLOWED
    return HTTPStatus.OK if request[2] == PATH.encode() else HTTPStatus.NOT_FOUND


class PageServer:
    """An HTTP server that tracks its clients and caches the most recently generated page."""

    def __init__(self, make_page: Callable[[], str]) -> None:
        """`make_page` may block; it is called in a thread, and never twice at once."""
        self._make_page = make_page
        self._clients: dict[asyncio.Timeout, str] = {}  # client addresses, oldest connection first
        self._page = b""
        self._fresh_until_s = 0.0
        self._is_wanted = asyncio.Event()
        self._made = asyncio.Condition()

    async def run(self) -> None:
        """Regenerate the page whenever a client is waiting for a fresh one. Never returns."""
        while True:
            await self._is_wanted.wait()
            self._page = (await asyncio.to_thread(self._make_page)).encode(errors="replace")
            self._fresh_until_s = asyncio.get_running_loop().time() + FRESH_S
            async with self._made:
                self._is_wanted.clear()
                self._made.notify_all()

    async def serve_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection and close it."""
        limit = asyncio.timeout(CONNECTION_S_MAX)
        try:
            with suppress(OSError, asyncio.IncompleteReadError):
                async with limit:
                    self._admit_and_limit_clients(limit, (writer.get_extra_info("peername") or ("",))[0])
                    await self._answer(reader, writer)
        finally:
            self._clients.pop(limit, None)
            writer.transport.abort()

    def _admit_and_limit_clients(self, limit: asyncio.Timeout, address: str) -> None:
        self._clients[limit] = address
        if len(self._clients) > CLIENTS_MAX:
            ((greediest, _),) = Counter(self._clients.values()).most_common(1)
            oldest = next(other for other, where in self._clients.items() if where == greediest)
            del self._clients[oldest]
            if not oldest.expired():
                oldest.reschedule(0)

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = b""
        with suppress(asyncio.LimitOverrunError):
            async with asyncio.timeout(REQUEST_S_MAX):
                head = await reader.readuntil(b"\r\n\r\n")
        status = choose_http_status(head)
        kind, body = _TEXT, f"{status.phrase}; use GET {PATH}\n".encode()
        if status is HTTPStatus.OK:
            kind, body = MEDIA_TYPE, await self._fresh_page()
        # Otherwise the kernel buffers megabytes for each client that does not read.
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _PIECE_BYTES)
        writer.transport.set_write_buffer_limits(0)  # make drain() flush everything to the kernel
        writer.write(
            f"HTTP/1.1 {status.value} {status.phrase}\r\nContent-Type: {kind}\r\nContent-Length: {len(body)}\r\n"
            "Allow: GET, HEAD\r\nConnection: close\r\n\r\n".encode()
        )
        await writer.drain()
        for begin in range(0, 0 if head.startswith(b"HEAD ") else len(body), _PIECE_BYTES):
            writer.write(body[begin : begin + _PIECE_BYTES])
            await writer.drain()

    async def _fresh_page(self) -> bytes:
        if asyncio.get_running_loop().time() >= self._fresh_until_s:
            async with self._made:
                self._is_wanted.set()
                await self._made.wait()
        return self._page
