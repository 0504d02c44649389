"""The copier's program. The daemon starts it with the node's prefix, and it ends when its standard input does."""

import asyncio
import os
import socket
import sys
from contextlib import closing, suppress
from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.decoding import UnreadableError
from standfast.linux.kernel_calls import set_process_name
from standfast.node.directories.channel import (
    BUFFER_BYTES,
    CONNECT_S_MAX,
    Channel,
    Hello,
    Reply,
    Restore,
    connect,
    create_tls_context,
)
from standfast.node.directories.confinement import CopyError
from standfast.node.directories.directory_worker import DirectoryWorker
from standfast.node.directories.local_copy import FAILURES, describe_failure
from standfast.node.directories.versions import Identity
from standfast.wire.directories import (
    LINE_BYTES_MAX,
    CopierAction,
    CopierAnswer,
    CopierCall,
    Orders,
    decode_line,
    locate_copier_socket,
)
from standfast.wire.paths import PREFIX_VARIABLE

HEARTBEAT_S = 5.0  # the daemon replaces a copier that is silent for much longer
ORDER_WAIT_S = 5.0  # how long a call waits for the first order about its directory


class Copier:
    """Routes orders, calls and connections to the workers of the directories."""

    def __init__(self, prefix: str, orders: Orders, tasks: asyncio.TaskGroup) -> None:
        self._prefix, self._orders, self._tasks = prefix, orders, tasks
        self._workers: dict[str, tuple[DirectoryWorker, asyncio.Task[None]]] = {}
        self._client_context = create_tls_context(lambda: self._orders.key_file, is_server=False)
        self._is_outdated, self._has_orders = asyncio.Event(), asyncio.Event()
        self._listen_problem = ""

    def set_orders(self, orders: Orders) -> None:
        """Start and end workers, and pass their orders on."""
        self._orders = orders
        for path in self._workers.keys() - {order.path for order in orders.directories}:
            self._workers.pop(path)[1].cancel()
        for order in orders.directories:
            if order.path not in self._workers:
                blank = Identity(cluster=orders.cluster, node=orders.node, path=order.path)
                worker = DirectoryWorker(self._prefix, blank, self._connect, self._is_outdated.set)
                self._workers[order.path] = worker, self._tasks.create_task(worker.run())
            self._workers[order.path][0].set_order(order)
        self._has_orders.set()
        self._has_orders = asyncio.Event()

    async def listen(self) -> None:
        """Serve the local socket and the other nodes."""
        path = Path(locate_copier_socket(self._prefix))
        path.parent.mkdir(0o700, parents=True, exist_ok=True)
        context, is_dual = (
            create_tls_context(lambda: self._orders.key_file, is_server=True),
            socket.has_dualstack_ipv6(),
        )
        family = socket.AF_INET6 if is_dual else socket.AF_INET
        async with await asyncio.start_unix_server(self._serve_caller, path):
            while True:
                try:
                    listener = socket.create_server(
                        ("", self._orders.port), family=family, dualstack_ipv6=is_dual
                    )
                except OSError as error:
                    self._listen_problem = (
                        f"TCP port {self._orders.port} cannot be used: {os.strerror(error.errno or 0)}"
                    )
                    await asyncio.sleep(1)
                    continue
                self._listen_problem = ""
                server = await asyncio.start_server(
                    self._serve_peer,
                    sock=listener,
                    ssl=context,
                    ssl_handshake_timeout=CONNECT_S_MAX,
                    limit=BUFFER_BYTES,
                )
                await server.serve_forever()

    async def publish_status(self) -> None:
        """Write the status after each change, and as a heartbeat."""
        loop, last, written_s = asyncio.get_running_loop(), b"", 0.0
        while True:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_outdated.wait(), HEARTBEAT_S)
            self._is_outdated.clear()
            found = filter(None, (worker.build_status() for worker, _ in self._workers.values()))
            line = json.encode(
                [replace(status, problem=status.problem or self._listen_problem) for status in found]
            )
            if line != last or loop.time() - written_s >= HEARTBEAT_S:
                last, written_s = line, loop.time()
                with suppress(BrokenPipeError):  # the daemon has ended, and so do the orders
                    sys.stdout.buffer.write(line + b"\n")
                    sys.stdout.buffer.flush()

    async def _connect(self, node: str) -> Channel:
        orders = self._orders
        return await connect(node, orders.addresses.get(node, ()), orders.port, self._client_context)

    async def _find_worker(self, path: str) -> DirectoryWorker:
        with suppress(TimeoutError):
            async with asyncio.timeout(ORDER_WAIT_S):
                while path not in self._workers:
                    await self._has_orders.wait()
        if path not in self._workers:
            raise CopyError(f"{self._orders.node} keeps no copy of {path}")
        return self._workers[path][0]

    async def _answer(self, call: CopierCall) -> CopierAnswer:
        try:
            if call.node not in ("", self._orders.node):
                with closing(await self._connect(call.node)) as channel:
                    await channel.send(call)
                    return await channel.expect(CopierAnswer)
            if call.action is CopierAction.STOP and call.path not in self._workers:
                return CopierAnswer()  # it is no longer configured
            return await (await self._find_worker(call.path)).answer(call)
        except FAILURES as error:
            return CopierAnswer(error=describe_failure(error))

    async def _serve_caller(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, UnreadableError, ValueError):
            answer = await self._answer(decode_line(await reader.readline(), CopierCall))
            writer.write(json.encode(answer) + b"\n")
            await writer.drain()

    async def _serve_peer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(*FAILURES):
            channel = Channel(reader, writer)
            try:
                match message := await channel.receive():
                    case Hello():
                        await (await self._find_worker(message.path)).accept(channel, message)
                    case Restore():
                        await (await self._find_worker(message.path)).accept_restore(channel, message)
                    case CopierCall() if message.action not in (CopierAction.START, CopierAction.STOP):
                        await channel.send(await self._answer(replace(message, node="")))
                    case _:
                        pass
            except CopyError as error:
                await channel.send(Reply(error=describe_failure(error)))


async def run_copier(prefix: str) -> None:
    """Follow the orders on standard input, and exit at its end."""
    reader = asyncio.StreamReader(limit=LINE_BYTES_MAX)
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), sys.stdin
    )
    async with asyncio.TaskGroup() as tasks:
        copier = None
        while line := await reader.readline():
            orders = decode_line(line, Orders)
            if copier is None:
                copier = Copier(prefix, orders, tasks)
                tasks.create_task(copier.listen())
                tasks.create_task(copier.publish_status())
            copier.set_orders(orders)
        os._exit(0)  # every step can be interrupted, and a thread may hang with its disk


if __name__ == "__main__":
    set_process_name("standfast-copy")
    asyncio.run(run_copier(os.environ.get(PREFIX_VARIABLE, "")))
