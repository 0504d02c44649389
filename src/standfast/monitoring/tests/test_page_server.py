"""Prometheus gets its page, whatever other clients do."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

import pytest

from standfast.monitoring.page_server import CLIENTS_MAX, HEAD_BYTES_MAX, PageServer

GET = b"GET /metrics HTTP/1.1\r\nHost: vapp1\r\n\r\n"


def with_server(page: Callable[[], str], visit: Callable[[int], Awaitable[object]]) -> object:
    async def run() -> object:
        pages = PageServer(page)
        server = await asyncio.start_server(pages.serve_connection, "127.0.0.1", 0, limit=HEAD_BYTES_MAX)
        async with asyncio.TaskGroup() as tasks:
            making = tasks.create_task(pages.run())
            found = await visit(server.sockets[0].getsockname()[1])
            making.cancel()
        server.close()
        return found

    return asyncio.run(run())


async def asked(port: int, request: bytes = GET) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(request)
    answer = await reader.read()
    writer.close()
    return answer


@pytest.mark.parametrize(
    ("request_", "status", "ends"),
    [
        (GET, b"200", b"\r\n\r\npage\n"),
        (b"GET /metrics?name=x HTTP/1.0\r\n\r\n", b"200", b"page\n"),
        (b"HEAD /metrics HTTP/1.1\r\n\r\n", b"200", b"close\r\n\r\n"),
        (b"GET / HTTP/1.1\r\n\r\n", b"404", b"GET /metrics\n"),
        (b"POST /metrics HTTP/1.1\r\n\r\n", b"405", b"GET /metrics\n"),
        (b"\x16\x03\x01\r\n\r\n", b"400", b"GET /metrics\n"),
        (GET[:-2] + b"x" * HEAD_BYTES_MAX, b"400", b"GET /metrics\n"),
    ],
    ids=range(7),
)
def test_request_is_answered(request_: bytes, status: bytes, ends: bytes) -> None:
    answer = with_server(lambda: "page\n", lambda port: asked(port, request_))
    assert (answer.split()[1], answer[-len(ends) :]) == (status, ends)


def test_long_page_arrives_whole() -> None:
    assert with_server(lambda: "x" * 9_000_000 + "end", asked).endswith(b"\r\n" + b"x" * 9_000_000 + b"end")


def test_many_clients_share_a_few_looks_at_the_daemon() -> None:
    looks: list[None] = []
    answers = with_server(
        lambda: looks.append(None) or "page\n", lambda port: asyncio.gather(*(asked(port) for _ in range(50)))
    )
    assert [answer[-5:] for answer in answers] == [b"page\n"] * 50
    assert len(looks) < 25


@pytest.mark.system
def test_client_that_says_nothing_is_sent_away() -> None:
    assert with_server(str, lambda port: asked(port, b"GET /met")) == b""


def test_crowd_that_takes_no_answer_loses_its_own_places_and_not_that_of_another_address() -> None:
    page = "x" * 8_000_000  # more than the kernel holds for a connection

    async def visit(port: int) -> list[bool]:
        clients = []
        for source in ("127.0.0.2", *["127.0.0.1"] * CLIENTS_MAX):
            reader, writer = await asyncio.open_connection("127.0.0.1", port, local_addr=(source, 0))
            writer.write(GET)
            await reader.readuntil(b"\r\n\r\n")
            clients.append((reader, writer))
        whole = []
        for reader, _ in (*clients[:2], clients[-1]):
            body = b""
            with suppress(ConnectionError):
                body = await reader.read()
            whole.append(len(body) == len(page))
        for _, writer in clients:
            writer.transport.abort()
        return whole

    assert with_server(lambda: page, visit) == [True, False, True]
