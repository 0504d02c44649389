"""Event subscriptions on a real control socket."""

import asyncio
import tempfile
from pathlib import Path

import pytest

from standfast.client import Client, DaemonUnavailableError
from standfast.node.control.control_socket import ControlServer, open_control_socket
from standfast.node.control.tests.test_call_gate import Gate
from standfast.node.daemon.locks.application_api import ApplicationApi
from standfast.node.descriptor_reserve import DescriptorReserve
from standfast.node.files.event_history import NodeHistory

EVENTS = 3_000


def test_subscriber_that_never_reads_is_disconnected_without_affecting_another() -> None:
    async def run(directory: Path) -> None:
        history, path = NodeHistory(directory / "history"), directory / "socket"
        api = ApplicationApi(None, None, history)  # no other call is made
        server = ControlServer(
            path,
            open_control_socket(path),
            Gate().gate,
            handle_call=None,
            reserve=DescriptorReserve(),
            handle_application_call=api.handle_call,
        )
        await server.start()
        with (
            await asyncio.to_thread(Client(path).events) as idle,
            await asyncio.to_thread(Client(path).events) as reader,
        ):
            for number in range(EVENTS):
                history.add("test.event", str(number), "x" * 900)
                assert reader.read(60).subject == str(number)
            await asyncio.sleep(0)
            assert server.client_count == 1
            with pytest.raises(DaemonUnavailableError):
                list(idle)
        await server.close(0)

    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        asyncio.run(run(Path(directory)))
