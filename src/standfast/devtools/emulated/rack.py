"""The rack process on `core`, which runs the emulated machines, their network, BMCs and power controller.

`python -m standfast.devtools.emulated.rack FILE` prints "ready" once the machines in FILE can be powered on.
"""

import asyncio
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from standfast.devtools.emulated import bmc, container, disk_server, monitor, qemu
from standfast.devtools.emulated.hardware import POWER_PORT, Firmware, Hardware, Rack, read_rack
from standfast.errors import StandfastError
from standfast.lab import network, processes
from standfast.lab.layout import ISOLATED_NETWORK, build_client_layout, derive_mac_address
from standfast.lab.power import Outlet, PowerController
from standfast.lab.processes import Reaper

DEATH_S_MAX = 10.0  # timeout for QEMU to exit after SIGKILL
READY_S_MAX = 30.0  # timeout for QEMU to start
_POLL_S = 0.01


class MachinePowerControl(Struct, eq=False):
    """The power control of one emulated machine, which is initially off."""

    _rack: Rack
    _machine: Hardware
    _reaper: Reaper
    _tasks: asyncio.TaskGroup
    _pid: int = 0
    _end: asyncio.Future[int] | None = None

    def is_on(self) -> bool:
        """Whether the machine is powered on, even if it is hung."""
        return self._end is not None and not self._end.done()

    async def switch_on(self) -> None:
        """Power on the machine, unless it is on. Raises StandfastError."""
        if self.is_on():
            return
        name = self._machine.name
        settings = Path(self._rack.directory) / f"{name}.firmware"
        if self._machine.firmware is Firmware.UEFI and not settings.exists():
            shutil.copyfile(qemu.FIRMWARE_SETTINGS, settings)
        self._rack.get_qmp_socket(name).unlink(missing_ok=True)
        if self._rack.containers:
            command = container.build_command(self._rack, self._machine)
        else:
            command = qemu.build_command(self._rack, self._machine, str(settings))
        with self._rack.get_qemu_log_path(name).open("wb") as log:
            try:
                # A separate session gets its own share of CPU time; see autogroup in sched(7).
                emulator = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )
            except FileNotFoundError:
                text = f"{qemu.PROGRAM}: command not found; install it with: apt-get install qemu-system-x86"
                raise StandfastError(text, code="lab-no-command") from None
        self._pid = emulator.pid
        end = self._end = self._reaper.watch_exit(emulator.pid)
        end.add_done_callback(lambda done: setattr(emulator, "returncode", done.result()))
        (Path(self._rack.directory) / f"{name}.pid").write_text(str(emulator.pid))
        if not self._rack.containers:
            await self._wait_until_ready(end)
        if self._machine.system is not None:
            self._tasks.create_task(self._restart_after_reset())

    async def _restart_after_reset(self) -> None:
        if cause := await monitor.wait_for_reset(self._rack.get_event_socket(self._machine.name)):
            _log(f"{self._machine.name} was reset by its {cause}")
            await self.switch_off()
            await self.switch_on()

    async def switch_off(self) -> None:
        """Power off the machine and wait until QEMU has exited. Raises StandfastError."""
        if self._end is None or self._end.done():
            return
        if self._rack.containers:
            container.disconnect(self._machine)
        processes.signal_one(self._pid, signal.SIGKILL)
        try:
            async with asyncio.timeout(DEATH_S_MAX):
                await asyncio.shield(self._end)
        except TimeoutError:
            text = f"{self._machine.name}: still running {DEATH_S_MAX:.0f} s after SIGKILL"
            raise StandfastError(text, code="lab-undead") from None
        if self._rack.containers:
            container.kill_processes(self._rack, self._machine.name)
            container.disconnect(self._machine)  # it may have been creating its card

    async def _wait_until_ready(self, end: asyncio.Future[int]) -> None:
        """Wait until QEMU responds on its monitor socket."""
        name = self._machine.name
        try:
            async with asyncio.timeout(READY_S_MAX):
                while not end.done() and not await asyncio.to_thread(
                    monitor.is_ready, self._rack.get_qmp_socket(name)
                ):
                    await asyncio.sleep(_POLL_S)
        except (TimeoutError, StandfastError) as failure:
            if not end.done():
                raise StandfastError(
                    f"{name}: could not start: {failure}", code="lab-no-machine"
                ) from failure
        if end.done():
            said = " ".join(self._rack.get_qemu_log_path(name).read_text(errors="replace").split())
            raise StandfastError(f"{name}: QEMU exited: {said}", code="lab-no-machine")


def _log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def create_network_bridge(rack: Rack) -> None:
    """Replace core's interface with a bridge that connects all machines. Raises StandfastError."""
    card, layout = network.INTERFACE, ISOLATED_NETWORK
    own_address = derive_mac_address(build_client_layout())  # otherwise it changes with the bridge's ports
    addresses = [layout.address(build_client_layout()), *(machine.board.address for machine in rack.machines)]
    network.run_ip(
        [
            f"link delete {card}",
            f"link add {card} address {own_address} type bridge stp_state 0 forward_delay 0 mcast_snooping 0",
            *(f"addr add {address}/{layout.prefix_length} brd + dev {card}" for address in addresses),
        ]
    )
    settings = Path("/proc/sys/net/ipv6/conf") / card
    if settings.exists():
        (settings / "accept_ra").write_text("0")
        network.run_ip([f"addr add {layout.address6(build_client_layout())}/64 dev {card} nodad"])
    if rack.containers:
        network.run_ip([f"link set {card} up"])
        container.mount_control_groups(rack)
        for machine in rack.machines:
            container.create_switch_port(machine, card)
        return
    bridges = {
        qemu.get_tap_name(machine, index): bridge
        for machine in rack.machines
        for index, bridge in enumerate((card, *machine.extra_networks))
    }
    network.run_ip(
        [
            f"link set {card} up",
            *(f"link add name {bridge} up type bridge" for bridge in sorted(set(bridges.values()) - {card})),
            *(f"tuntap add {tap} mode tap" for tap in bridges),
            *(f"link set {tap} up master {bridge}" for tap, bridge in bridges.items()),
        ]
    )


async def serve(rack: Rack) -> None:
    """Run the rack until this process is terminated. Raises StandfastError."""
    reaper = Reaper(asyncio.get_running_loop())
    create_network_bridge(rack)
    switch = bmc.write_power_script(rack)
    boards = [(machine, reaper.watch_exit(bmc.start(rack, machine, switch).pid)) for machine in rack.machines]
    outlets, tasks = {}, asyncio.TaskGroup()
    for machine in rack.machines:
        for index, disk in enumerate(machine.disks):
            await disk_server.start(rack.get_disk_socket(machine.name, index), Path(disk.file))
        chassis = MachinePowerControl(rack, machine, reaper, tasks)
        outlets[machine.name] = Outlet(
            switch_off=chassis.switch_off, switch_on=chassis.switch_on, is_on=chassis.is_on
        )
    controller = PowerController(outlets, _log)
    if any(machine.system for machine in rack.machines):
        await controller.listen_on_network(ISOLATED_NETWORK.address(build_client_layout()), POWER_PORT)
    async with tasks:
        tasks.create_task(controller.serve(rack.power_socket))
        for machine, end in boards:
            await bmc.wait_until_ready(rack, machine, end)
        while not rack.power_socket.exists():
            await asyncio.sleep(0)
        print("ready", flush=True)


def main(arguments: Sequence[str]) -> int:
    """Run the rack that the one argument describes."""
    status = 0
    try:
        asyncio.run(serve(read_rack(Path(arguments[0]))))
    except* (StandfastError, OSError) as failures:
        print(*failures.exceptions, sep="\n", file=sys.stderr)
        status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
