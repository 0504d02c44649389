"""Controls one lab machine: its power, network link, files and the connection to its init process."""

import asyncio
import contextlib
import os
import shutil
import signal
import socket
import sys
import uuid
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import NoReturn

from msgspec import Struct
from msgspec.structs import replace

from standfast.errors import StandfastError
from standfast.lab import (
    channel,
    client_protocol,
    isolation,
    machine_protocol,
    network,
    processes,
)
from standfast.lab.address_history import AddressWatch
from standfast.lab.client_protocol import PowerState
from standfast.lab.filesystem import PRIVATE
from standfast.lab.httpd import INIT_SCRIPT
from standfast.lab.layout import LabLayout, LabPaths, MachineLayout
from standfast.lab.logbook import LogCollector
from standfast.lab.processes import Reaper
from standfast.lab.shared_disk import SharedDisk
from standfast.lab.watchdog import SimulatedWatchdog
from standfast.linux import kernel_calls
from standfast.linux.process_table import list_process_tree

BOOT_S_MAX = 20.0  # boot timeout
DEATH_S_MAX = 10.0  # timeout for all processes to exit after SIGKILL
OPERATE_S_MAX = 40.0  # timeout for starting or stopping the daemon
_UNPLUG_AFTER_S = 0.05  # removing an interface is slow, so reply to the power-off first
_PID_BYTES = 4
CONNECTION = 3  # the descriptor of init's connection to the supervisor


class LabContext(Struct, frozen=True, kw_only=True):
    """The state that all machine controllers of a lab share."""

    layout: LabLayout
    reaper: Reaper
    logbook: LogCollector
    watch: AddressWatch
    numbers: Iterator[int]
    tasks: asyncio.TaskGroup
    kill_strays: Callable[[], Coroutine[None, None, None]]
    disks: tuple[SharedDisk, ...] = ()


class MachineController:
    """The supervisor's controller for one machine, which is initially off."""

    def __init__(self, machine: MachineLayout, context: LabContext) -> None:
        self.machine = machine
        self.name = machine.name
        self.daemon_pid: int | None = None
        self.power = PowerState.OFF
        self._context = context
        self._place = LabPaths(directory=Path(context.layout.directory))
        self.pid = 0  # of the init process; 0 while the machine is off
        self._connection: socket.socket | None = None
        self._gone: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._booted: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._operated: asyncio.Future[str] | None = None
        self._plugged = False
        self._disks = [disk for disk in context.disks if self.name in disk.devices]
        self._dies_by_order = False

    async def switch_on(self) -> None:
        """Power on the machine, unless it is on. Raises StandfastError."""
        if self.power is not PowerState.OFF:
            return
        self._remove_network_port()
        boot_id = str(uuid.uuid4())
        self._prepare_files(boot_id)
        ours, theirs = channel.create_socket_pair()
        output = self._context.logbook.open_pipe(self.name)
        isolated = self._context.layout.isolated
        try:
            self.pid = start_machine(
                isolation=isolation.MACHINE if isolated else 0, connection=theirs.fileno(), output=output
            )
        except OSError as failure:
            ours.close()
            raise StandfastError(f"{self.name}: {failure.strerror}", code="lab-no-machine") from failure
        finally:
            theirs.close()
            os.close(output)
        loop = asyncio.get_running_loop()
        self.power = PowerState.ON
        self._dies_by_order = False
        self._gone, self._booted = loop.create_future(), loop.create_future()
        self._context.reaper.watch_exit(self.pid).add_done_callback(self._handle_init_exit)
        number = next(self._context.numbers)
        ours.setblocking(False)
        self._connection = ours
        self._context.watch.follow(
            self.name, number, self._place.get_machine_root(self.name) / "run/standfast/addresses"
        )
        if isolated:
            network.connect_to_switch(self.machine, self.pid, number)
            self._plugged = True
        # cluster.conf is already on the machine's disk, and may be too large for a message.
        layout = replace(self._context.layout, cluster_conf=None)
        disks = tuple(Path(disk.devices[self.name]).stat().st_rdev for disk in self._disks)
        channel.send(
            ours, machine_protocol.Boot(layout=layout, machine=self.machine, boot_id=boot_id, disks=disks)
        )
        self._context.tasks.create_task(self._receive_messages(ours, self._booted))
        if layout.watchdogs:
            defect_marker = self._place.get_watchdog_defect_marker(self.name)
            watchdog = SimulatedWatchdog(self._reset, self._context.tasks, defect_marker)
            self._gone.add_done_callback(lambda _: watchdog.close())
            await watchdog.listen(self._place.get_watchdog_socket(self.machine.index))

    async def wait_until_booted(self) -> None:
        """Wait until the machine is up; raises StandfastError when it does not come up."""
        try:
            async with asyncio.timeout(BOOT_S_MAX):
                failure = await asyncio.shield(self._booted)
        except TimeoutError:
            failure = f"did not boot within {BOOT_S_MAX:.0f} s"
        if failure:
            raise StandfastError(f"{self.name}: {failure}", code="lab-no-machine")

    async def switch_off(self) -> None:
        """Power off the machine. On return, it has no processes and sends no traffic. Raises StandfastError."""
        if self.power is PowerState.OFF:
            return
        gone = self._gone
        self._dies_by_order = True
        try:
            if self._context.layout.isolated:
                if self._plugged:
                    network.block_traffic(self.machine)
                processes.signal_one(self.pid, signal.SIGKILL)
            else:
                await processes.kill_process_tree(self.pid)
            with contextlib.ExitStack() as disconnected:
                for disk in self._disks:  # a process cannot exit while its I/O hangs
                    disconnected.enter_context(disk.disconnect(self.name))
                async with asyncio.timeout(DEATH_S_MAX):
                    await asyncio.shield(gone)
        except TimeoutError:
            raise StandfastError(
                f"{self.name}: still running {DEATH_S_MAX:.0f} s after SIGKILL", code="lab-undead"
            ) from None

    async def freeze(self) -> None:
        """Suspend all processes of the machine. Raises StandfastError."""
        self._require_power()
        if self.power is PowerState.FROZEN:
            return
        try:
            await processes.suspend_all(self._find_processes)
        except TimeoutError:
            raise StandfastError(
                f"{self.name}: some processes cannot be stopped", code="lab-undead"
            ) from None
        if self.power is PowerState.ON:
            self.power = PowerState.FROZEN

    async def thaw(self) -> None:
        """Resume all processes of the machine. Raises StandfastError."""
        self._require_power()
        processes.resume_all(self._find_processes)
        self.power = PowerState.ON

    async def execute(self, call: client_protocol.Execute, descriptors: list[int]) -> None:
        """Start a command on the machine; its status goes to the last descriptor. Raises StandfastError."""
        await self._require_running()
        self._send_request(call, descriptors)

    async def operate_daemon(self, call: client_protocol.OperateDaemon) -> None:
        """Start, stop or kill the daemon. Raises StandfastError."""
        await self._require_running()
        if self._operated is not None:
            raise StandfastError(f"{self.name}: another daemon operation is in progress", code="lab-busy")
        self._operated = asyncio.get_running_loop().create_future()
        try:
            self._send_request(call)
            async with asyncio.timeout(OPERATE_S_MAX):
                refusal = await self._operated
        except TimeoutError:
            refusal = f"no response within {OPERATE_S_MAX:.0f} s"
        finally:
            self._operated = None
        if refusal:
            raise StandfastError(f"{self.name}: {refusal}", code="lab-daemon")

    async def _reset(self, cause: str, reboots: bool) -> None:
        if self._dies_by_order:
            return
        self._context.logbook.write_line(self.name, f"lab: {self.name} is reset: {cause}")
        await self.switch_off()
        if reboots:
            await self.switch_on()

    def _send_request(
        self, order: machine_protocol.SupervisorMessage, descriptors: list[int] | None = None
    ) -> None:
        assert self._connection is not None
        try:
            channel.send(self._connection, order, descriptors or ())
        except OSError as failure:
            raise StandfastError(
                f"{self.name}: could not send the request: {failure.strerror}", code="lab-off"
            ) from failure

    def _require_power(self) -> None:
        if self.power is PowerState.OFF:
            raise StandfastError(
                f"{self.name} is off; switch it on with: standfast lab power-on {self.name}", code="lab-off"
            )

    async def _require_running(self) -> None:
        self._require_power()
        if self.power is PowerState.FROZEN:
            raise StandfastError(
                f"{self.name} is frozen; thaw it with: standfast lab thaw {self.name}", code="lab-frozen"
            )
        await self.wait_until_booted()

    def _find_processes(self) -> tuple[int, ...]:
        find: Callable[[int], tuple[int, ...]] = (
            processes.list_namespace_pids if self._context.layout.isolated else list_process_tree
        )
        return find(self.pid) if self.pid else ()

    def _prepare_files(self, boot_id: str) -> None:
        """Prepare the machine's files for a boot: keep its disk and clear /run."""
        root = self._place.get_machine_root(self.name)
        shutil.rmtree(root / "run", ignore_errors=True)
        for directory in (
            *PRIVATE,
            *self._context.layout.private,
            "run/standfast/addresses",
            "var/www/html",
        ):
            (root / directory).mkdir(parents=True, exist_ok=True)
        if self._context.layout.has_key:
            key = root / "etc/cluster/authkey"
            if not key.exists():
                shutil.copy2(self._place.corosync_authkey, key)
        (root / "boot_id").write_text(f"{boot_id}\n")
        script, page = root / "etc/init.d/httpd", root / "var/www/html/index.html"
        if not script.exists():
            script.write_text(INIT_SCRIPT)
            script.chmod(0o755)
        if not page.exists():
            page.write_text(f"Hello from {self.name}\n")

    async def _receive_messages(self, connection: socket.socket, booted: asyncio.Future[str]) -> None:
        """Handle the machine's messages until it disconnects."""
        while True:
            data, _ = await channel.receive_async(connection)
            if not data:
                connection.close()
                return
            match machine_protocol.decode_machine_message(data):
                case machine_protocol.Booted():
                    _resolve_future(booted, "")
                case machine_protocol.BootFailed(text):
                    _resolve_future(booted, text)
                case machine_protocol.DaemonActionResult(refusal):
                    _resolve_future(self._operated, refusal)
                case machine_protocol.DaemonPidChanged(pid):
                    self.daemon_pid = pid

    def _handle_init_exit(self, end: asyncio.Future[int]) -> None:
        """Clean up after the machine's init process has exited."""
        _resolve_future(self._booted, "went down while booting")
        _resolve_future(self._operated, "went down during the operation")
        _resolve_future(self._gone, end.result())
        self.power = PowerState.OFF
        self.pid = 0
        self.daemon_pid = None
        self._connection = None
        if self._plugged:
            with contextlib.suppress(OSError):  # the port may have vanished with the namespace
                network.block_traffic(self.machine)
            asyncio.get_running_loop().call_later(_UNPLUG_AFTER_S, self._remove_network_port)
        if not self._context.layout.isolated and not self._dies_by_order:
            self._context.tasks.create_task(self._context.kill_strays())
        self._context.watch.forget(self.name)
        shutil.rmtree(self._place.get_machine_root(self.name) / "run", ignore_errors=True)
        self._context.logbook.write_line(self.name, f"lab: {self.name} is off")

    def _remove_network_port(self) -> None:
        if self._plugged and self.power is PowerState.OFF:
            self._plugged = False
            network.remove_switch_port(self.machine)


def _resolve_future[T](future: asyncio.Future[T] | None, result: T) -> None:
    if future is not None and not future.done():
        future.set_result(result)


def start_machine(*, isolation: int, connection: int, output: int) -> int:
    """Start a machine's init process in the namespaces in `isolation`, and return its PID. Raises OSError."""
    command = (sys.executable, "-m", "standfast.lab.machine_init", str(CONNECTION))
    if isolation == 0:
        pid = os.fork()
        if pid == 0:
            _exec_init(command, connection, output)
        return pid
    readable, writable = os.pipe()
    # Only children of the process that calls unshare(2) enter the new PID namespace, so fork twice.
    middle = os.fork()
    if middle == 0:
        _fork_in_namespaces(command, isolation, connection, output, writable)
    os.close(writable)
    with os.fdopen(readable, "rb") as answer:
        packed = answer.read()
    os.waitpid(middle, 0)
    number = int.from_bytes(packed, "little", signed=True)
    if len(packed) != _PID_BYTES or number <= 0:
        raise OSError(-number, f"could not create the machine's namespaces: {os.strerror(-number)}")
    return number


def _fork_in_namespaces(
    command: tuple[str, ...], isolation: int, connection: int, output: int, writable: int
) -> NoReturn:
    number = -1
    try:
        signal.set_wakeup_fd(-1)
        kernel_calls.unshare(isolation)
        number = os.fork()
        if number == 0:
            _exec_init(command, connection, output)
    except OSError as failure:
        number = -(failure.errno or 1)
    finally:
        os.write(writable, number.to_bytes(_PID_BYTES, "little", signed=True))
        os._exit(0)


def _exec_init(command: tuple[str, ...], connection: int, output: int) -> NoReturn:
    try:
        signal.set_wakeup_fd(-1)
        for number in (signal.SIGINT, signal.SIGPIPE):
            signal.signal(number, signal.SIG_DFL)
        os.setsid()
        # Duplicate both first, because either may occupy the other's target descriptor.
        connection, output = os.dup(connection), os.dup(output)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(output, 1)
        os.dup2(output, 2)
        os.dup2(connection, CONNECTION)
        os.execv(command[0], command)
    except OSError as failure:
        os.write(2, f"{command[0]}: {failure.strerror}\n".encode())
    finally:
        os._exit(127)
