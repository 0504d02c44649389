"""Power for machines that systemd boots: fence_lab switches them off and on through a socket that they see."""

import asyncio
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Thread

from tests.corosync.booted import MEMORY, BootedMachine
from tests.support.waiting import eventually

from standfast.lab.power import Outlet, PowerController


@contextmanager
def power_strip(machines: Sequence[BootedMachine], log: Callable[[str], None] = print) -> Iterator[Path]:
    """Connect machines that are switched off; gives the socket."""
    with tempfile.TemporaryDirectory(prefix="sf-power-", dir=MEMORY) as folder:
        yield from _serve(Path(folder), machines, log)


def _serve(folder: Path, machines: Sequence[BootedMachine], log: Callable[[str], None]) -> Iterator[Path]:
    path = folder / "power.sock"
    for machine in machines:
        machine.shown = (folder,)
    controller = PowerController({machine.name: _outlet(machine) for machine in machines}, log)
    loop = asyncio.new_event_loop()
    serving = loop.create_task(controller.serve(path))

    def serve() -> None:
        with suppress(asyncio.CancelledError):
            loop.run_until_complete(serving)

    thread = Thread(target=serve)
    thread.start()
    try:
        eventually(path.exists, what="there is power")
        yield path
    finally:
        loop.call_soon_threadsafe(serving.cancel)
        thread.join()  # with it, the machines end that it has switched on
        loop.close()


def _outlet(machine: BootedMachine) -> Outlet:
    async def switch_off() -> None:
        machine.close()

    async def switch_on() -> None:
        if not machine.is_on:
            machine.power_on()

    return Outlet(switch_off=switch_off, switch_on=switch_on, is_on=lambda: machine.is_on)
